//! The wait of a node with an empty disk, before it may form a group.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use umbel_cluster::Node;

const SEED_INTERVAL: Duration = Duration::from_millis(250);

/// The time for which a node listens for an existing group.
#[derive(Clone, Copy)]
pub(crate) struct Listening {
    pub(crate) min: Duration,
    /// The time if a seed stays silent. That seed could lead to the group.
    pub(crate) max: Duration,
}

impl Listening {
    pub(crate) fn exactly(time: Duration) -> Self {
        Self { min: time, max: time }
    }

    pub(crate) async fn wait(self, node: &Node) {
        if self.max.is_zero() {
            return;
        }
        let seeds = async {
            // A seed that names the node itself is dropped from the view.
            while node.peers().await.is_ok_and(|it| it.seeds.iter().any(|seed| seed.name.is_none()))
            {
                sleep(SEED_INTERVAL).await;
            }
            // The last seed reports its peers, and they announce their groups.
            sleep(self.min / 2).await;
        };
        let _ = tokio::join!(sleep(self.min), timeout(self.max, seeds));
    }
}
