use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::sending::Destination;
use super::{Address, Target};
use crate::error::AskError;
use crate::lifecycle::hooks;
use crate::message::Message;
use crate::message::ask::reply::{Repeatable, Reply, ReplyCell};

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
    /// The cell that receives the answer.
    cell: Option<Arc<ReplyCell<T>>>,
    /// The remaining steps, if there is more to do than to wait for the answer. Boxed to keep the
    /// usual ask small.
    rest: Option<Rest<'a>>,
}

/// The steps before the caller takes the outcome from the cell, or gets this error instead.
type Rest<'a> = BoxFuture<'a, Result<(), AskError>>;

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

    /// Sends the request. Is ready if the caller has to poll the remaining steps now.
    #[inline]
    fn put(&mut self, request: Q, cx: &mut Context<'_>) -> Poll<()> {
        let cell = &*self.cell.insert(ReplyCell::new(self.within, cx));
        let mut message = request.compose(Reply::local(cell.clone()));
        if let Target::Local(slot) = &self.address.target
            && !hooks::is_fenced()
        {
            message = match slot.offer(message, Some(cell.clone())) {
                Ok(()) if cell.is_settled() => return after_budget(&mut self.rest, Ok(())),
                // The cell already has the waker of this poll.
                Ok(()) => return Poll::Pending,
                Err(why) => why.into_message(),
            };
        }
        begin(&mut self.rest, Box::pin(self.address.send_request(message, cell.clone())), cx)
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
            ready!(self.put(request, cx));
        }
        if self.rest.is_some()
            && let Err(why) = ready!(proceed(&mut self.rest, cx))
        {
            self.abandon();
            return Poll::Ready(Err(why));
        }
        let cell = self.cell.as_ref().expect("an ask is not polled after it has completed");
        let (ask, outcome) = (Arc::as_ptr(cell).addr(), ready!(cell.poll(cx)));
        self.cell = None;
        Poll::Ready(match outcome {
            Ok(answer) => Ok(answer),
            Err(why) => Err(name_cause(self.address.destination(), ask, *why)),
        })
    }
}

impl<M: Message, T, Q> Ask<'_, M, T, Q> {
    #[inline]
    fn abandon(&mut self) {
        if let Some(cell) = self.cell.take() {
            cell.abandon();
        }
    }
}

impl<M: Message, T, Q> Drop for Ask<'_, M, T, Q> {
    #[inline]
    fn drop(&mut self) {
        self.abandon();
    }
}

impl<M: Message> Address<M> {
    /// Sends a request, and waits until its ask has an outcome. An answer stays for the caller.
    pub(crate) fn send_request(
        &self,
        request: M,
        ask: Arc<dyn Repeatable>,
    ) -> impl Future<Output = Result<(), AskError>> {
        // An `async fn` would have room for the request twice.
        let mut request = Some(request);
        async move { self.destination().ask(&mut request, &ask).await }
    }
}

fn begin<'a>(rest: &mut Option<Rest<'a>>, steps: Rest<'a>, cx: &mut Context<'_>) -> Poll<()> {
    *rest = Some(steps);
    let outcome = ready!(proceed(rest, cx));
    after_budget(rest, outcome)
}

fn proceed(rest: &mut Option<Rest<'_>>, cx: &mut Context<'_>) -> Poll<Result<(), AskError>> {
    let Some(steps) = rest else { return Poll::Ready(Ok(())) };
    let outcome = ready!(steps.as_mut().poll(cx));
    *rest = None;
    Poll::Ready(outcome)
}

/// Makes an ask that did not have to wait take a unit of the task's cooperative budget, so that a
/// loop of asks that fail at once cannot block its thread.
#[cold]
fn after_budget(rest: &mut Option<Rest<'_>>, outcome: Result<(), AskError>) -> Poll<()> {
    *rest = Some(Box::pin(async {
        tokio::task::coop::consume_budget().await;
        outcome
    }));
    Poll::Ready(())
}

/// Replaces a timeout by a more precise error if the actor asked itself.
#[cold]
fn name_cause(to: Destination<'_>, ask: usize, why: AskError) -> AskError {
    to.audit_error(ask, &why);
    match why {
        AskError::TimedOut(_) if to.is_own() => AskError::AskedItself,
        why => why,
    }
}
