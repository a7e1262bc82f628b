//! The wait of a shard for work that runs outside its entities, as the turns of durable actors do.
//!
//! The shard keeps its grant meanwhile. `docs/internals/durable-moves.md` has the argument.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::time::{Instant, sleep_until, timeout_at};
use umbel_actors::__private::{FAR_OFF, after};

use crate::grants::{Defect, Name};
use crate::holding::shared::Shared;
use crate::holding::{Holding, Order};

pub(crate) const CANCELLED: &str = "turns were cancelled, because they did not end in time";

/// The work on this node that the shards of some entities stand for.
pub trait Jobs: Send + Sync + 'static {
    /// Starts no further job, from this call on. The future waits for the running ones.
    fn drain(&self) -> BoxFuture<'static, ()>;

    /// Ends the work of a shard, and cancels it at the earliest `until` of all calls. Returns `false` if it has cancelled any.
    fn release(&self, shard: u16, until: Instant) -> BoxFuture<'_, bool>;

    /// Answers an encoded request to a shard that moves. It must refuse one for a shard that has ended here.
    fn answer(&self, request: &[u8], within: Duration) -> BoxFuture<'static, Option<Vec<u8>>>;
}

impl Shared {
    pub(crate) fn jobs(&self, name: &Name) -> Option<Arc<dyn Jobs>> {
        self.state.lock().runners.jobs.get(name.as_str()).cloned()
    }

    /// Starts no further job on this node, from this call on. The future waits for the running ones.
    pub(crate) fn drain_jobs(&self) -> impl Future<Output = Vec<()>> + use<> {
        let all: Vec<_> = self.state.lock().runners.jobs.values().cloned().collect();
        join_all(all.iter().map(|it| it.drain()).collect::<Vec<_>>())
    }

    /// Ends the jobs of all shards of a name, if the system shuts down.
    pub(crate) async fn stop_jobs(&self, name: &Name, shards: u16) -> Result<(), &'static str> {
        let Some((jobs, until)) = self.jobs(name).zip(self.node.system().jobs_end()) else {
            return Ok(());
        };
        let _ = timeout_at(until, self.drain_jobs()).await;
        let finished = join_all((0..shards).map(|shard| jobs.release(shard, until))).await;
        if finished.contains(&false) { Err(CANCELLED) } else { Ok(()) }
    }
}

impl Holding {
    /// Ends the jobs of a shard that has its order to move or to stop.
    pub(crate) async fn finish_jobs(&self, jobs: &dyn Jobs) {
        let shared = &self.shared;
        let shard = self.key.shard.unwrap_or_default();
        let order = self.next_order().await;
        let unlimited = async {
            if order == Order::Close {
                // A job may call any other shard, and no other node takes this one.
                shared.drain_jobs().await;
            }
            jobs.release(shard, after(FAR_OFF)).await
        };
        let in_leave = async {
            let (usual, until) = shared.until(|it| it.leave_until.zip(it.jobs_until)).await;
            sleep_until(usual).await;
            shared.state.lock().has_long_jobs = true;
            sleep_until(until).await;
            jobs.release(shard, until).await
        };
        let without_store = async {
            // No job can commit here, and all keys of the shard would fail until the last one has ended.
            let defect = Defect::Store(self.row.created);
            shared.until(|state| state.verdict().find(|it| *it == defect)).await;
            jobs.release(shard, Instant::now()).await
        };
        let has_finished = tokio::select! {
            biased;
            it = in_leave => it,
            it = without_store => it,
            it = unlimited => it,
        };
        if !has_finished {
            self.report_loss(CANCELLED);
        }
    }
}
