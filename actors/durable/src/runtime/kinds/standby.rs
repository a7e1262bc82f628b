//! Leaves the shards of a kind to other nodes while its module is down on this one.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::after;
use umbel_actors::__private::task;
use umbel_actors::SupervisorRef;

use crate::node::shared::Shared;
use crate::options::Failover;

/// The time in which a module can restart without a move of its shards.
const KEEP_FOR: Duration = Duration::from_secs(5);

/// The time that a handover has beyond the limit of a turn.
const MOVE_WITHIN: Duration = Duration::from_secs(30);

/// The pause between two looks at the holders, or two attempts to take shards again.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The task that withdraws a hosted kind and offers it again. No restart of the module waits for it.
pub(super) struct Standby {
    /// The time limit of a turn, while the module is down.
    down: watch::Sender<Option<Duration>>,
    task: AbortOnDropHandle<()>,
}

impl Standby {
    pub(super) fn new(
        shared: Arc<Shared>,
        kind: &'static str,
        failover: Failover,
        tree: SupervisorRef,
    ) -> Self {
        let (down, changes) = watch::channel(None);
        let task = task::spawn(Box::pin(async move {
            tokio::select! {
                biased;
                _ = tree.ended() => {}
                _ = follow(&shared, kind, failover, changes) => {}
            }
        }));
        Self { down, task: AbortOnDropHandle::new(task) }
    }

    pub(super) fn set_down(&self, turn_within: Duration) {
        self.down.send_replace(Some(turn_within));
    }

    pub(super) fn set_up(&self) {
        self.down.send_replace(None);
    }

    /// Returns when the task can no longer change what the node offers.
    pub(super) async fn stop(self) {
        self.task.abort();
        let _ = self.task.await;
    }
}

async fn follow(
    shared: &Shared,
    kind: &'static str,
    failover: Failover,
    mut down: watch::Receiver<Option<Duration>>,
) -> Option<()> {
    let (cluster, inbox) = (shared.cluster.as_ref()?, shared.inbox(kind));
    while !shared.system.is_ending() {
        let turn_within = (*down.wait_for(Option::is_some).await.ok()?)?;
        let is_up = timeout(KEEP_FOR, down.wait_for(Option::is_none)).await.is_ok();
        if is_up {
            continue;
        }
        // An unload also waits for these jobs, and must be the one that reports their loss.
        inbox.jobs_ended().await;
        // The last holder stays, because it answers calls, also those of `on_startup`.
        let is_spare = || down.borrow().is_some() && cluster.has_other_holder(kind);
        if shared.system.is_ending() || !is_spare() {
            continue;
        }
        tracing::warn!(target: "umbel", kind, "other nodes take the shards of a module that is down");
        for loss in cluster.unhost(kind, after(turn_within.saturating_add(MOVE_WITHIN))).await {
            tracing::warn!(target: "umbel", kind, loss, "the handover of the shards was not clean");
        }
        while !shared.system.is_ending() {
            if !is_spare() {
                let hosted = cluster.host(kind, inbox.clone(), shared.store.clone(), failover);
                let Err(why) = hosted.await else { break };
                tracing::warn!(target: "umbel", kind, %why, "this node takes no shards yet");
            }
            sleep(LOOK_INTERVAL).await;
        }
    }
    None
}
