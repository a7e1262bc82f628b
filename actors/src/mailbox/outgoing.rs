//! A message that is being sent.

use std::sync::Arc;

use crate::mailbox::envelope::{Admission, PendingAsk, Refused};
use crate::message::Message;
use crate::prefetch::Prefetch;
use crate::slot::Incarnation;

/// A message that is being sent. The mailbox takes it out when it admits it. Otherwise it stays
/// here.
///
/// It is passed by reference, so that the message is moved only once. Each move is a wide read
/// right after several narrow writes, for which the core has to wait. Passed by value, the message
/// was moved five times, which took 10 % of an ask.
pub(crate) struct Outgoing<M>(Option<M>);

impl<M> Outgoing<M> {
    #[inline]
    pub(crate) fn new(message: M) -> Self {
        Self(Some(message))
    }

    /// Returns the message, which no mailbox has taken.
    pub(crate) fn back(self) -> M {
        self.0.expect("a refused message is still here")
    }

    #[inline]
    pub(crate) fn take(&mut self) -> M {
        self.0.take().expect("a message is taken once")
    }
}

/// The kind of a message: a tell or an ask.
pub(crate) trait Sender {
    /// Puts a message into the mailbox of an incarnation. The caller has taken a permit for it.
    fn send<M: Message>(
        &self,
        to: &Incarnation<M>,
        message: &mut Outgoing<M>,
    ) -> Result<(), Refused>;
}

/// A message without an answer.
pub(crate) struct Tell;

impl Sender for Tell {
    #[inline]
    fn send<M: Message>(
        &self,
        to: &Incarnation<M>,
        message: &mut Outgoing<M>,
    ) -> Result<(), Refused> {
        if let Some(backlog) = &to.backlog {
            to.send_behind(backlog, to.meta(Admission::Permit), Prefetch::default(), message)
                .map(drop)
        } else {
            to.send(to.meta(Admission::Permit), None, message)
        }
    }
}

/// An ask, which is added to the pending asks of the incarnation.
impl<A: PendingAsk + 'static> Sender for Arc<A> {
    #[inline]
    fn send<M: Message>(
        &self,
        to: &Incarnation<M>,
        message: &mut Outgoing<M>,
    ) -> Result<(), Refused> {
        let (asks, meta) = (to.pending_asks().ok_or(Refused)?, to.meta(Admission::Ask));
        if let Some(backlog) = &to.backlog {
            // The counters of an `Arc` are the two words before its value.
            let cell = Arc::as_ptr(self).addr() - 2 * size_of::<usize>();
            let prefetch = Prefetch { cell, task: self.task() };
            asks.add_numbered(self, || to.send_behind(backlog, meta, prefetch, message))
        } else {
            asks.add(self, || to.send(meta, Some(self.clone()), message))
        }
    }
}
