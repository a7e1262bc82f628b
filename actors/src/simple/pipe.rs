//! Work that runs beside an actor, and sends its result to it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::time::{Sleep, sleep_until};

use crate::lifecycle::{AnyIncarnation, Lifecycle, Work, WorkGuard};
use crate::mailbox::envelope::Admission;
use crate::message::Message;
use crate::slot::{Incarnation, Position};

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
        let limit = self.0.get_or_insert_with(|| Box::pin(sleep_until(grace.work_deadline())));
        limit.as_mut().poll(cx).map(|()| false)
    }
}

/// Counts `work` from now on, and returns the future that runs it and sends its result.
pub(super) fn pipe<M: Message, W: Future>(
    to: Arc<Incarnation<M>>,
    kind: Work,
    work: W,
    message: impl FnOnce(W::Output) -> M,
) -> impl Future<Output = ()> {
    let counted = WorkGuard::new(to.clone(), kind);
    async move {
        let _counted = counted;
        let message = message(work.await);
        send_result(&to, kind, message).await;
    }
}

/// Sends the result of piped work. It passes a closed mailbox if the drain waits for it.
async fn send_result<M: Message>(to: &Incarnation<M>, kind: Work, message: M) {
    let mut envelope = to.envelope(message, Admission::Beyond);
    if kind == Work::Background {
        envelope.meta.rare().is_background = true;
    }
    let Err(mut envelope) = to.send_beyond(envelope) else { return };
    if to.slot().and_then(|slot| slot.head().grace()).is_none() {
        return;
    }
    if kind == Work::Background {
        to.lifecycle.until(Lifecycle::awaits_background).await;
    }
    if let Some(receipt) = to.receipt(&mut envelope.meta, Position::Any) {
        receipt.report();
    }
    to.lifecycle.gate.readmit(Admission::Beyond);
    to.backlog.push_late(envelope);
}
