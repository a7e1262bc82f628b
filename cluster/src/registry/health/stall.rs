//! The health of a node's actors while its application makes no progress.

use crate::protocol::{Checkup, Health};

use super::{CHECKS_PER_ROUND, EntryKey, SLOW_PEER_WAIT_MAX};
use crate::context::NodeContext;

impl NodeContext {
    /// Publishes all healthy actors as busy while the application has stalled for `silence_max`.
    ///
    /// The node still answers pings, and its health checks do not run. So its peers would go on choosing these actors.
    pub(crate) async fn publish_stalls(&self) {
        let mut lateness = self.lateness.subscribe();
        let limit = self.config.peers.silence_max;
        for is_stalled in [true, false].into_iter().cycle() {
            // This context has the sender, so the wait cannot fail.
            let _ = lateness
                .wait_for(|it| {
                    it.as_ref().is_some_and(|it| it.is_hung || it.stalled >= limit) == is_stalled
                })
                .await;
            let keys: Vec<_> = self.checked_actors.state.lock().actors.keys().cloned().collect();
            for keys in keys.chunks(CHECKS_PER_ROUND) {
                self.publish_stall(keys, is_stalled);
                tokio::task::yield_now().await;
                self.wait_for_slow_peers(SLOW_PEER_WAIT_MAX).await;
            }
        }
    }

    fn publish_stall(&self, keys: &[EntryKey], is_stalled: bool) {
        let state = self.checked_actors.state.lock();
        for key in keys {
            if let Some(checked) = state.actors.get(key)
                && checked.checkup.as_ref().map_or(checked.unchecked, Checkup::health)
                    == Health::Healthy
            {
                let _ = if is_stalled {
                    self.publish_busy(key)
                } else {
                    self.publish_health(key, Health::Healthy)
                };
            }
        }
    }
}
