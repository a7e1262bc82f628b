use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep_until};

use super::{Address, RemoteActor, Target, Turn};
use crate::ask::reply::{Reply, ReplyCell};
use crate::error::{AskError, TellError};
use crate::hooks;
use crate::mailbox::envelope::Refused;
use crate::mailbox::outgoing::Outgoing;
use crate::message::Message;
use crate::owned::Whereabouts;
use crate::slot::{Offer, Slot};

/// The future of an ask. It sends the request at the first poll, and then waits for the answer.
/// Dropping it notifies the actor that the caller no longer waits.
///
/// It is written by hand: an `async` block would move all its data once more before it waits, which
/// takes a tenth of the time of a local ask.
pub(super) struct Ask<'a, M: Message, T, Q> {
    address: &'a Address<M>,
    within: Duration,
    /// The function that creates the request. Taken at the first poll.
    request: Option<Q>,
    /// The cell that receives the answer. `None` once the ask has its outcome.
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
    Q: FnOnce(Reply<T>) -> M,
{
    #[inline]
    pub(super) fn new(address: &'a Address<M>, within: Duration, request: Q) -> Self {
        Self { address, within, request: Some(request), cell: None, rest: None }
    }

    #[inline]
    fn put(&mut self, request: Q, cx: &mut Context<'_>) -> Poll<Result<T, AskError>> {
        if hooks::is_fenced() {
            return Poll::Ready(Err(AskError::Fenced));
        }
        let cell = &*self.cell.insert(ReplyCell::new(self.within, cx));
        let mut message = Outgoing::new(request(Reply::local(cell.clone())));
        match &self.address.target {
            Target::Local(slot) => match slot.offer(&mut message, cell) {
                // The cell already has the waker of this poll.
                Offer::Accepted if !cell.is_settled() => Poll::Pending,
                Offer::Accepted => self.look(cx),
                Offer::Gone => Poll::Ready(Err(AskError::Closed)),
                Offer::Full | Offer::Restarting if slot.is_in_own_hook() => {
                    Poll::Ready(Err(AskError::AskedItself))
                }
                Offer::Full | Offer::Restarting => {
                    let rest = push(slot, message.back(), cell.clone());
                    self.go_on(Box::pin(rest), cx)
                }
            },
            Target::Owned(owned) => {
                let rest = follow(owned, message.back(), cell.clone());
                self.go_on(Box::pin(rest), cx)
            }
            Target::Remote(remote) => {
                let rest = tell(remote, message.back(), cell.clone());
                self.go_on(Box::pin(rest), cx)
            }
        }
    }

    fn go_on(
        &mut self,
        rest: BoxFuture<'a, Result<T, AskError>>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<T, AskError>> {
        let outcome = self.rest.insert(rest).as_mut().poll(cx);
        if outcome.is_ready() {
            self.give_up();
        }
        outcome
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
        let outcome = ready!(cell.poll(cx));
        self.cell = None;
        Poll::Ready(outcome.map_err(|why| self.name_cause(*why)))
    }

    /// Replaces a timeout by a more precise error if the actor asked itself.
    #[cold]
    fn name_cause(&self, why: AskError) -> AskError {
        match (why, &self.address.target) {
            (AskError::TimedOut(_), Target::Local(slot)) if slot.is_in_own_hook() => {
                AskError::AskedItself
            }
            (why, _) => why,
        }
    }
}

impl<M, T, Q> Future for Ask<'_, M, T, Q>
where
    M: Message,
    T: Send + 'static,
    Q: FnOnce(Reply<T>) -> M,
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

impl<M: Message, T, Q> Ask<'_, M, T, Q> {
    /// Stops waiting for the answer.
    #[inline]
    fn give_up(&mut self) {
        if let Some(cell) = self.cell.take()
            && cell.abandon()
            && let Target::Local(slot) = &self.address.target
        {
            slot.mark_abandoned();
        }
    }
}

impl<M: Message, T, Q> Drop for Ask<'_, M, T, Q> {
    #[inline]
    fn drop(&mut self) {
        self.give_up();
    }
}

/// Returns a timer of the current runtime, or of `runtime` on a thread without one.
pub(super) fn time_out(until: Instant, runtime: Option<&Handle>) -> Sleep {
    let lent = runtime.filter(|_| Handle::try_current().is_err());
    let _entered = lent.map(Handle::enter);
    sleep_until(until)
}

/// Waits for room in an actor's mailbox, and then for the answer. After the request was sent, the
/// pending asks of the incarnation end the wait at the deadline, or when the actor ends.
async fn push<M: Message, T: Send + 'static>(
    slot: &Slot<M>,
    message: M,
    cell: Arc<ReplyCell<T>>,
) -> Result<T, AskError> {
    let mut message = Outgoing::new(message);
    let time_out = time_out(cell.until(), slot.runtime());
    tokio::select! {
        biased;
        pushed = slot.push(&mut message, &cell) => match pushed {
            Ok(()) => {}
            Err(Refused) => return Err(AskError::Closed),
        },
        () = time_out => return Err(AskError::NoRoom(cell.within())),
    }
    outcome_of(&cell).await
}

/// Sends a request over a link and waits for the answer. The timer here is the only one that ends
/// the wait.
async fn tell<M: Message, T: Send + 'static>(
    remote: &RemoteActor,
    message: M,
    cell: Arc<ReplyCell<T>>,
) -> Result<T, AskError> {
    let within = cell.within();
    let mut time_out = pin!(time_out(cell.until(), remote.runtime.as_ref()));
    tokio::select! {
        biased;
        sent = remote.tell(message) => sent?,
        () = time_out.as_mut() => return Err(AskError::NoRoom(within)),
    }
    tokio::select! {
        biased;
        outcome = outcome_of(&cell) => outcome,
        () = time_out => Err(AskError::TimedOut(within)),
    }
}

/// Sends a request to the holder of an owned actor and waits for the answer.
async fn follow<M: Message, T: Send + 'static>(
    owned: &Arc<Whereabouts>,
    message: M,
    cell: Arc<ReplyCell<T>>,
) -> Result<T, AskError> {
    let within = cell.within();
    let mut time_out = pin!(time_out(cell.until(), Some(&owned.runtime)));
    tokio::select! {
        biased;
        sent = owned.send(message, &cell, Turn::Ask) => sent.map_err(|why| match why {
            TellError::Restarting(_) => AskError::Restarting,
            TellError::Full(_) => AskError::AskedItself,
            why => why.into(),
        })?,
        () = time_out.as_mut() => return Err(AskError::NoRoom(within)),
    }
    tokio::select! {
        biased;
        outcome = outcome_of(&cell) => outcome,
        () = time_out => Err(AskError::TimedOut(within)),
    }
}

fn outcome_of<T>(cell: &ReplyCell<T>) -> impl Future<Output = Result<T, AskError>> {
    poll_fn(|cx| cell.poll(cx).map_err(|why| *why))
}
