//! Work that runs beside an actor, and sends its result to it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::time::{Instant, Sleep, sleep_until};

use crate::address::slot::{Incarnation, Position};
use crate::lifecycle::{AnyIncarnation, Lifecycle, Work, WorkGuard};
use crate::mailbox::envelope::Admission;
use crate::message::Message;

/// The wait of a drain for piped work. Only a shutdown and a move wait, because they have a deadline.
#[derive(Default)]
pub(super) struct WorkWait(Option<Pin<Box<Sleep>>>);

impl WorkWait {
    /// Returns whether all results have reached the mailbox in time.
    #[cold]
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        of: &dyn AnyIncarnation,
        has_stash: bool,
    ) -> Poll<bool> {
        if of.lifecycle().poll_piped(cx, has_stash).is_ready() {
            return Poll::Ready(true);
        }
        let Some(grace) = of.slot().and_then(|slot| slot.head().grace()) else {
            return Poll::Ready(false);
        };
        let limit = self
            .0
            .get_or_insert_with(|| Box::pin(sleep_until(of.lifecycle().work_deadline(grace))));
        limit.as_mut().poll(cx).map(|()| false)
    }
}

/// Counts `work` from now on, and returns the future that runs it and sends its result.
/// `next` is the kind of the work that the actor pipes for that result.
pub(super) fn pipe<M: Message, W: Future>(
    to: Arc<Incarnation<M>>,
    kind: Work,
    next: Work,
    work: W,
    message: impl FnOnce(W::Output) -> M,
) -> impl Future<Output = ()> {
    let counted = WorkGuard::new(to.clone(), kind);
    async move {
        let _counted = counted;
        let message = message(work.await);
        send_result(&to, kind, next, message).await;
    }
}

/// Sends the result of piped work. It passes a closed mailbox if the drain waits for it.
async fn send_result<M: Message>(to: &Incarnation<M>, kind: Work, next: Work, message: M) {
    let mut envelope = to.envelope(message, Admission::Beyond);
    envelope.meta.set_work(next);
    let Err(mut envelope) = to.send_beyond(envelope) else { return };
    let Some(grace) = to.slot().and_then(|slot| slot.head().grace()) else { return };
    if kind == Work::Background {
        to.lifecycle.until(Lifecycle::awaits_background).await;
    }
    if Instant::now() >= to.lifecycle.work_deadline(grace) {
        // Otherwise results could keep the drain busy for ever. The work still counts, so it is reported.
        return std::future::pending().await;
    }
    if let Some(receipt) = to.receipt(&mut envelope.meta, Position::Any) {
        receipt.report();
    }
    to.lifecycle.gate.readmit(Admission::Beyond);
    to.backlog.push_late(envelope);
}
