use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::{Address, Target, Turn, not_local};
use crate::ask::reply::{Answer, Repeatable, Reply, ReplyCell};
use crate::clock::time_out;
use crate::error::{AskError, TellError};
use crate::hooks;
use crate::mailbox::envelope::PendingAsk;
use crate::message::Message;

/// A function that creates a request from its reply: a closure, or a variant whose only field is the reply.
#[diagnostic::on_unimplemented(
    message = "`ask` takes a function that creates the message from its reply, not a `{Self}`",
    note = "give the message a field `Reply<T>`, and write `ask(|reply| Counter::Add(1, reply))`",
    note = "with `#[umbel::actor]`, a call is `counter.add(1).await`"
)]
pub trait MakeRequest<T, M>: FnOnce(Reply<T>) -> M {}

#[diagnostic::do_not_recommend]
impl<T, M, F: FnOnce(Reply<T>) -> M> MakeRequest<T, M> for F {}

/// A value that creates a request from its reply. Unlike `FnOnce`, a struct can implement it.
pub(crate) trait Compose<T, M> {
    fn compose(self, reply: Reply<T>) -> M;
}

impl<T, M, F: FnOnce(Reply<T>) -> M> Compose<T, M> for F {
    #[inline]
    fn compose(self, reply: Reply<T>) -> M {
        self(reply)
    }
}

/// The future of an ask. It sends the request at the first poll, and then waits for the answer.
/// Dropping it notifies the actor that the caller no longer waits.
///
/// It is written by hand: an `async` block would move all its data once more before it waits, which
/// takes a tenth of the time of a local ask.
pub(crate) struct Ask<'a, M: Message, T, Q> {
    address: &'a Address<M>,
    within: Duration,
    /// The function that creates the request. Taken at the first poll.
    request: Option<Q>,
    /// The cell that receives the answer, while the request is with a local actor that had room.
    cell: Option<Arc<ReplyCell<T>>>,
    /// The remaining steps, if there is more to do than to wait for the answer. Boxed to keep the
    /// usual ask small.
    rest: Option<BoxFuture<'a, Result<T, AskError>>>,
}

// Its fields are moved only before the first poll, or are boxed.
impl<M: Message, T, Q> Unpin for Ask<'_, M, T, Q> {}

impl<'a, M, T, Q> Ask<'a, M, T, Q>
where
    M: Message,
    T: Send + 'static,
    Q: Compose<T, M>,
{
    #[inline]
    pub(crate) fn new(address: &'a Address<M>, within: Duration, request: Q) -> Self {
        Self { address, within, request: Some(request), cell: None, rest: None }
    }

    #[inline]
    fn put(&mut self, request: Q, cx: &mut Context<'_>) -> Poll<Result<T, AskError>> {
        if hooks::is_fenced() {
            return Poll::Ready(Err(AskError::Fenced));
        }
        let (address, within, cell) = (self.address, self.within, ReplyCell::new(self.within, cx));
        let mut message = request.compose(Reply::local(cell.clone()));
        if let Target::Local(slot) = &address.target {
            let Err(why) = slot.offer(message, Some(cell.clone())) else {
                // The cell already has the waker of this poll.
                let is_settled = self.cell.insert(cell).is_settled();
                return if is_settled { self.look(cx) } else { Poll::Pending };
            };
            message = why.into_message();
        }
        self.go_on(address.finish_ask(message, cell, within), cx)
    }

    fn go_on(
        &mut self,
        rest: BoxFuture<'a, Result<T, AskError>>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<T, AskError>> {
        self.rest.insert(rest).as_mut().poll(cx)
    }

    /// Returns the outcome of an ask that did not have to wait. It takes a unit of the task's cooperative
    /// budget, so that a loop of asks that fail at once cannot block its thread.
    #[cold]
    fn after_budget(
        &mut self,
        outcome: Result<T, AskError>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<T, AskError>> {
        let rest = async {
            tokio::task::coop::consume_budget().await;
            outcome
        };
        self.go_on(Box::pin(rest), cx)
    }

    /// Checks whether the answer has arrived.
    #[inline(always)]
    fn look(&mut self, cx: &mut Context<'_>) -> Poll<Result<T, AskError>> {
        let cell = self.cell.as_ref().expect("an ask is not polled after it has completed");
        let (ask, outcome) = (Arc::as_ptr(cell).addr(), ready!(cell.poll(cx)));
        self.cell = None;
        Poll::Ready(outcome.map_err(|why| self.name_cause(ask, *why)))
    }

    /// Replaces a timeout by a more precise error if the actor asked itself.
    #[cold]
    fn name_cause(&self, ask: usize, why: AskError) -> AskError {
        self.address.audit_error(ask, &why);
        match why {
            AskError::TimedOut(_) if self.address.is_own() => AskError::AskedItself,
            why => why,
        }
    }
}

impl<M, T, Q> Future for Ask<'_, M, T, Q>
where
    M: Message,
    T: Send + 'static,
    Q: Compose<T, M>,
{
    type Output = Result<T, AskError>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(request) = self.request.take() {
            let outcome = ready!(self.put(request, cx));
            self.after_budget(outcome, cx)
        } else if let Some(rest) = self.rest.take() {
            self.go_on(rest, cx)
        } else {
            self.look(cx)
        }
    }
}

impl<M: Message, T, Q> Drop for Ask<'_, M, T, Q> {
    #[inline]
    fn drop(&mut self) {
        if let Some(cell) = self.cell.take() {
            cell.abandon();
        }
    }
}

impl<M: Message> Address<M> {
    fn audit_error(&self, ask: usize, why: &AskError) {
        self.slot().iter().for_each(|slot| slot.head.audit_error(ask, why));
    }

    /// Returns the steps of an ask whose request did not go into a local mailbox at once.
    fn finish_ask<T: Send + 'static>(
        &self,
        message: M,
        cell: Arc<ReplyCell<T>>,
        within: Duration,
    ) -> BoxFuture<'_, Result<T, AskError>> {
        let (id, answer) = (Arc::as_ptr(&cell).addr(), Answer::of(cell));
        if const { Self::IS_LOCAL } {
            Box::pin(async move {
                let (slot, ask) = (self.slot().unwrap_or_else(|| not_local()), answer.ask());
                let until = ask.deadline();
                let sent = slot.push(message, Some(ask), Some(until)).await;
                sent.map_err(|why| not_asked(why, self.is_own(), until, within))?;
                answer.wait(self.runtime()).await.inspect_err(|why| self.audit_error(id, why))
            })
        } else {
            Box::pin(async move {
                self.send_request(message, answer.ask(), within).await?;
                answer.wait(self.runtime()).await.inspect_err(|why| self.audit_error(id, why))
            })
        }
    }

    /// Sends the request of an ask, and waits for room until its deadline. `within` is its timeout.
    /// An address that follows a name also waits for the answer, because it may have to send again.
    pub(crate) async fn send_request(
        &self,
        message: M,
        ask: Arc<dyn Repeatable>,
        within: Duration,
    ) -> Result<(), AskError> {
        if hooks::is_fenced() {
            return Err(AskError::Fenced);
        }
        let until = ask.deadline();
        let sent = match &self.target {
            Target::Local(slot) => slot.push(message, Some(ask), Some(until)).await,
            Target::Remote(remote) => remote.tell(message, Some(until)).finish().await,
            Target::Named(named) => return Box::pin(named.ask(message, ask, within)).await,
            Target::Owned(owned) => {
                let ask: Arc<dyn PendingAsk> = ask;
                tokio::select! {
                    biased;
                    sent = Box::pin(owned.send(message, Some(&ask), Turn::Ask)) => sent,
                    () = time_out(Some(until), self.runtime()) => return Err(AskError::NoRoom(within)),
                }
            }
        };
        sent.map_err(|why| not_asked(why, self.is_own(), until, within))
    }
}

/// Returns the error of an ask whose request was not sent. `is_own` is true if the actor asked itself.
pub(super) fn not_asked<M>(
    why: TellError<M>,
    is_own: bool,
    until: Instant,
    within: Duration,
) -> AskError {
    match why {
        TellError::Full(_) | TellError::Restarting(_) if is_own => AskError::AskedItself,
        TellError::Full(_) | TellError::Restarting(_) if Instant::now() >= until => {
            AskError::NoRoom(within)
        }
        TellError::Restarting(_) => AskError::Restarting,
        why => why.into(),
    }
}
