//! The top of a system's tree in ractor.

use std::sync::atomic::{AtomicUsize, Ordering};

use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent};
use tokio::sync::{Mutex, oneshot};
use umbel_supervision::__private::{chain, contained};

/// Maximum number of ended actors whose events the root has not processed. Above it, the next spawn
/// waits.
const UNPROCESSED_MAX: usize = 1024;

/// The parent of a system's trees, and of its actors of ractor's trait without a supervisor. It keeps
/// running when a child fails.
pub(super) struct Root;

/// A message that the root answers once it has processed the end events so far.
pub(super) struct Sync(oneshot::Sender<()>);

impl ractor::Message for Sync {}

impl Actor for Root {
    type Msg = Sync;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Sync>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Sync>,
        Sync(all): Sync,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        // The caller may have stopped waiting.
        let _ = all.send(());
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<Sync>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        discard_event(event);
        Ok(())
    }
}

/// Drops an event about a child that its parent does not restart, and logs a failure.
fn discard_event(event: SupervisionEvent) {
    if let SupervisionEvent::ActorFailed(actor, why) = &event {
        let why = chain(&**why);
        tracing::warn!(target: "umbel", actor = %actor.get_id(), %why, "an actor failed");
    }
    // Contained, because the event holds the actor's error, whose `Drop` may panic.
    contained::discard(event);
}

/// The number of ended actors whose events the root may not have processed.
///
/// ractor puts these events into an unbounded queue, and an ended actor keeps its memory until its
/// parent has taken its event.
#[derive(Default)]
pub(super) struct EndEvents {
    unprocessed: AtomicUsize,
    /// Held by the task that waits for the root.
    waiting: Mutex<()>,
}

impl EndEvents {
    /// Records that an actor has ended.
    pub(super) fn record(&self) {
        self.unprocessed.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until the root has processed the events so far, if there are too many.
    pub(super) async fn wait_for(&self, root: &ActorCell) {
        if self.unprocessed.load(Ordering::Relaxed) < UNPROCESSED_MAX {
            return;
        }
        let _turn = self.waiting.lock().await;
        let ends = self.unprocessed.load(Ordering::Relaxed);
        if ends < UNPROCESSED_MAX {
            return;
        }
        // ractor handles a message only when no supervision event is waiting.
        let (processed, all) = oneshot::channel();
        if root.send_message(Sync(processed)).is_ok() {
            let _ = all.await;
        }
        self.unprocessed.fetch_sub(ends, Ordering::Relaxed);
    }
}
