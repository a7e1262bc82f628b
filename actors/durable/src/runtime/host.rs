//! The supervised actor that runs a kind on a node: its worker, and the deletion of expired rows.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout_at};
use umbel_actors::__private::after;
use umbel_actors::__private::task;
use umbel_actors::Message;
use umbel_actors::simple::{Actor, ActorResult, Context};

use crate::data::limits::millis;
use crate::requests::inbox::WorkerId;
use crate::runtime::stage::Inboxes;
use crate::runtime::worker::{Parts, work};
use crate::store::Sweep;

/// The time that the running turns have if the host stops without its system.
const STOP_WITHIN: Duration = Duration::from_secs(4);

const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The pause between two deletions while rows are left.
const SWEEP_PAUSE: Duration = Duration::from_millis(5);

pub(crate) const CANCELLED: &str = "turns were cancelled, because they did not end in time";

pub(crate) struct Host {
    parts: Parts,
    all: Arc<Inboxes>,
    worker: Option<WorkerId>,
    task: Option<tokio_util::task::AbortOnDropHandle<Infallible>>,
}

/// The end of the worker's task, which only a panic causes.
#[derive(Message)]
pub(crate) struct Crashed;

impl Host {
    pub(crate) fn new(parts: Parts, all: Arc<Inboxes>) -> Self {
        Self { parts, all, worker: None, task: None }
    }
}

impl Actor for Host {
    type Message = Crashed;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        let parts = self.parts.clone();
        let worker = *self.worker.insert(parts.inbox.open());
        // The context cancels its own tasks before `stopped`, which still needs the worker.
        let (alive, ended) = tokio::sync::oneshot::channel::<()>();
        let task = task::spawn(Box::pin(async move {
            let _alive = alive;
            tokio::select! {
                biased;
                never = work(parts.clone(), worker) => never,
                never = sweep(&parts) => never,
            }
        }));
        self.task = Some(tokio_util::task::AbortOnDropHandle::new(task));
        context.pipe_to_self(ended, |_| Crashed);
        Ok(())
    }

    async fn handle(&mut self, Crashed: Crashed, _: &mut Context<Self>) -> ActorResult {
        Err("the worker has panicked".into())
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        let Parts { shared, inbox, .. } = &self.parts;
        let end = shared.system.jobs_end();
        if let Some(end) = end {
            // The kinds stop one after the other, and a job may call any of them.
            let _ = timeout_at(end, self.all.drain()).await;
        }
        let until = end.unwrap_or_else(|| after(STOP_WITHIN));
        if !inbox.finish_all(until).await {
            return Err(CANCELLED.into());
        }
        Ok(())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(worker) = self.worker {
            self.parts.inbox.close(worker);
        }
    }
}

/// Deletes the expired rows of the kind, while this node has its first shard.
async fn sweep(Parts { shared, inbox, kind, options, .. }: &Parts) -> Infallible {
    let mut has_more = false;
    loop {
        sleep(if has_more { SWEEP_PAUSE } else { SWEEP_INTERVAL }).await;
        let now = millis(shared.system.clock().now());
        let events_before = options.lock().keep_events.map(|time| now - millis(time));
        let sweep = Sweep { kind, now, events_before };
        // The worker reports an outage, and the next sweep catches up.
        has_more = inbox.holds(0) && shared.store.sweep(&sweep).await.unwrap_or(false);
    }
}
