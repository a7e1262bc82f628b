//! The reply handle in a request.

mod answer;
mod cell;
mod encoding;
pub(crate) mod field;
mod repeatable;
mod scope;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use tokio::time::Instant;

pub(crate) use self::answer::Answer;
pub(crate) use self::cell::ReplyCell;
pub(crate) use self::repeatable::Repeatable;
use self::scope::AnswerReader;
pub(crate) use self::scope::{DecodedAsks, drop_with_reason, find_readers};
use crate::codec::{self, Limits, Reader};
use crate::error::AskError;
use crate::lifecycle::hooks;
use crate::mailbox::caller::Caller;
use crate::mailbox::claim::Claim;
use crate::mailbox::envelope::{RemoteAsk, Taker};
use crate::runtime::sync;
use crate::wire::{Answers, Encode, Pending, Unanswered};

/// A handle that answers an [`ask`](crate::Address::ask), once.
///
/// It is an ordinary field of a message, and can be sent to other nodes. There, it is encoded as a
/// correlation id, and the answer comes back over the same link. If it is dropped without an
/// answer, the caller gets an error at once.
///
/// ```
/// # use umbel::{Message, Reply};
/// #[derive(Message)]
/// enum Greet { Hello(String, Reply<String>) }
/// # fn handle(Greet::Hello(name, reply): Greet) {
/// reply.send(format!("hello {name}"));
/// # }
/// ```
pub struct Reply<T> {
    // Two words only, because messages are moved many times. `Serialize` has only `&self` but moves
    // the reply to the link. The flag for this is behind the pointer, which answering reads anyway,
    // so that no lock is needed here.
    right: Right<T>,
}

enum Right<T> {
    Local(Arc<ReplyCell<T>>),
    /// Behind an `Arc` to keep messages small: they are moved many times, and most replies are
    /// local. Shared with the mailbox, which checks whether the caller still waits.
    Remote(Arc<RemoteRight<T>>),
}

struct RemoteRight<T> {
    answers: Arc<dyn Answers>,
    correlation: u64,
    until: Option<Instant>,
    /// Set when the reply was used or sent over a link.
    spent: AtomicBool,
    claim: Claim,
    reader: AnswerReader,
    encode: EncodeAnswer<T>,
}

type EncodeAnswer<T> =
    fn(Option<Reader>, &T, &mut Vec<u8>, usize) -> Result<(), codec::EncodeError>;

impl<T> RemoteAsk for RemoteRight<T> {
    fn is_abandoned(&self) -> bool {
        self.until.is_some_and(|until| until <= Instant::now())
            || self.answers.is_cancelled(self.correlation)
    }

    fn take(&self, taker: Taker) -> bool {
        self.claim.take(taker) && !self.is_abandoned()
    }
}

impl<T> Reply<T> {
    pub(crate) fn local(cell: Arc<ReplyCell<T>>) -> Self {
        Self { right: Right::Local(cell) }
    }

    /// Sends the answer. If the caller no longer waits, the answer is dropped. If it cannot be
    /// encoded or is too large for the link, the caller gets an error with the reason.
    #[inline]
    pub fn send(self, answer: T) {
        match &self.right {
            Right::Local(cell) => cell.send(answer),
            Right::Remote(_) if self.is_spent() => {}
            Right::Remote(right) => {
                right.spent.store(true, Ordering::Release);
                let mut encode: Encode<'_> =
                    &mut |buffer, max| (right.encode)(right.reader.get(), &answer, buffer, max);
                right.answers.answer(right.correlation, &mut encode);
            }
        }
    }

    /// Creates a reply for which no caller waits. It has no deadline, and is never cancelled.
    pub(crate) fn unheard() -> Self {
        Self::local(ReplyCell::new(Duration::MAX, &Context::from_waker(Waker::noop())))
    }

    /// Notifies the caller that there will be no answer.
    pub(crate) fn refuse(self, why: Unanswered) {
        if !self.right.spent().swap(true, Ordering::AcqRel) {
            self.right.refuse(why);
        }
    }

    /// Returns whether the reply was used or sent over a link.
    fn is_spent(&self) -> bool {
        self.right.spent().load(Ordering::Acquire)
    }

    /// Returns whether the caller is known to have stopped waiting. A long computation can then be
    /// aborted.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        match &self.right {
            _ if self.is_spent() => true,
            Right::Local(cell) => cell.is_abandoned(),
            Right::Remote(right) => right.answers.is_cancelled(right.correlation),
        }
    }

    /// Returns the time at which the caller stops waiting: the deadline of its
    /// [`ask`](crate::Address::ask). Returns `None` if it is unknown, because the caller's node did
    /// not send it or the reply was sent on to another node.
    ///
    /// For a caller on another node, the request carries the remaining time. It is measured after
    /// any wait for credit, and this node counts it from when it reads the request. Time in buffers
    /// and on the network is not included, so the caller stops waiting first.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        match &self.right {
            _ if self.is_spent() => None,
            Right::Local(cell) => Some(cell.until()),
            Right::Remote(right) => right.until,
        }
    }

    /// Returns the time until the [deadline](Self::deadline), or zero if it has passed. Use it to
    /// limit requests that are made on the caller's behalf. Returns `None` if the deadline is
    /// unknown.
    ///
    /// ```
    /// # use umbel::actors::ASK_DEADLINE;
    /// # use umbel::{Address, AskError, Message, Reply};
    /// # #[derive(Message)]
    /// # enum Stock { Count(Reply<u64>) }
    /// # async fn handle(stock: Address<Stock>, reply: Reply<u64>) -> Result<(), AskError> {
    /// let within = reply.remaining().unwrap_or(ASK_DEADLINE);
    /// reply.send(stock.ask_within(within, Stock::Count).await?);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn remaining(&self) -> Option<Duration> {
        self.deadline().map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }
}

impl<T: Send + 'static> Reply<T> {
    /// Creates a reply without an ask, for a unit test that calls a handler itself. The future
    /// resolves as an [`ask`](crate::Address::ask) does.
    ///
    /// ```
    /// # use umbel::{Reply, tokio};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let (reply, answer) = Reply::channel();
    /// reply.send(42);
    /// assert_eq!(answer.await, Ok(42));
    /// # }
    /// ```
    pub fn channel() -> (Self, impl Future<Output = Result<T, AskError>> + Send) {
        let (reply, answer) = Answer::within(crate::ASK_DEADLINE);
        (reply, answer.wait(None))
    }

    /// Returns the caller, unless the reply was sent over a link.
    pub(crate) fn caller(&self) -> Option<Caller> {
        match &self.right {
            _ if self.is_spent() => None,
            Right::Local(cell) => Caller::of(Some(cell.clone()), &[]),
            Right::Remote(right) => Caller::of(None, &[right.clone() as _]),
        }
    }
}

impl<T: serde::de::DeserializeOwned + Send + 'static> Reply<T> {
    /// Wakes a task when the reply [is cancelled](Self::is_cancelled). The reply must stay on this node.
    #[doc(hidden)]
    pub fn wake_on_cancel(&self, waker: Waker) {
        let wake = Box::new(move || waker.wake());
        match &self.right {
            Right::Local(cell) => cell.on_cancel(wake),
            Right::Remote(right) => right.answers.on_cancel(right.correlation, wake),
        }
    }
}

impl<T> Right<T> {
    /// Returns the flag that is set when the reply is sent over a link.
    fn spent(&self) -> &AtomicBool {
        match self {
            Self::Local(cell) => cell.spent(),
            Self::Remote(right) => &right.spent,
        }
    }

    /// Notifies the caller that there will be no answer.
    #[cold]
    fn fail(&self) {
        let why = scope::drop_reason();
        let taker = match self {
            Self::Local(cell) => cell.claim.taker(),
            Self::Remote(right) => right.claim.taker(),
        };
        // Only the actor that took the request knows that it was not handled.
        let why = if taker.is_none() || taker == hooks::taker() { why } else { why.passed_on() };
        self.refuse(why);
    }

    fn refuse(&self, why: Unanswered) {
        match self {
            Self::Local(cell) => cell.resolve(|| Err(AskError::unanswered(why, cell.within()))),
            // serde drops a reply with each untagged variant that does not fit, and decodes it again.
            Self::Remote(_) if codec::pass::has_names() => {}
            Self::Remote(right) => right.answers.refuse(right.correlation, why),
        }
    }
}

impl<T> Drop for Reply<T> {
    #[inline]
    fn drop(&mut self) {
        let is_answered = matches!(&self.right, Right::Local(cell) if cell.is_settled());
        if !is_answered && !self.is_spent() {
            self.right.fail();
        }
    }
}

impl<T> fmt::Debug for Reply<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match &self.right {
            _ if self.is_spent() => "spent",
            Right::Local(_) => "local",
            Right::Remote(_) => "remote",
        };
        f.debug_tuple("Reply").field(&state).finish()
    }
}

/// A relay that passes an answer on to another node without decoding it.
struct Relay {
    answers: Arc<dyn Answers>,
    correlation: u64,
    until: Option<Instant>,
    done: AtomicBool,
}

impl Relay {
    fn new<T>(right: &RemoteRight<T>) -> Self {
        let RemoteRight { answers, correlation, until, .. } = right;
        Self {
            answers: answers.clone(),
            correlation: *correlation,
            until: *until,
            done: AtomicBool::new(false),
        }
    }
}

impl Pending for Relay {
    fn answer(&self, bytes: &[u8], _: Limits) {
        if !self.done.swap(true, Ordering::AcqRel) {
            let mut encode: Encode<'_> = &mut |buffer, max| {
                if bytes.len() > max {
                    return Err(codec::EncodeError::TooLarge { bytes_max: max });
                }
                buffer.extend_from_slice(bytes);
                Ok(())
            };
            self.answers.answer(self.correlation, &mut encode);
        }
    }

    fn fail(&self, why: Unanswered) {
        let why = why.passed_on();
        if !self.done.swap(true, Ordering::AcqRel) {
            self.answers.refuse(self.correlation, why);
        }
    }

    fn on_cancel(&self, cancel: Box<dyn FnOnce() + Send>) {
        self.answers.on_cancel(self.correlation, cancel);
    }

    fn until(&self) -> Option<Instant> {
        self.until
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if !*self.done.get_mut() {
            self.answers.refuse(self.correlation, Unanswered::Dropped);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reply_that_was_sent_on_does_not_fail_the_ask_when_it_is_dropped() {
        for is_handed_over in [false, true] {
            let cell =
                ReplyCell::<u8>::new(Duration::from_secs(1), &Context::from_waker(Waker::noop()));
            let reply = Reply::local(cell.clone());
            cell.spent().store(is_handed_over, Ordering::Release);
            assert_eq!(reply.deadline().is_none(), is_handed_over);
            drop(reply);
            assert_eq!(cell.is_settled(), !is_handed_over);
        }
    }

    #[tokio::test]
    async fn an_answer_is_kept_though_its_reply_is_dropped_after_it() {
        let cx = Context::from_waker(Waker::noop());
        let cell = ReplyCell::new(Duration::from_secs(1), &cx);
        Reply::local(cell.clone()).send(7);
        let outcome = cell.poll(&cx);
        assert!(matches!(outcome, std::task::Poll::Ready(Ok(7))), "{outcome:?}");
    }
}
