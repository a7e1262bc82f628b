//! The actor's end of its mailbox.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Sleep, sleep_until};

use super::pipe::WorkWait;
use super::stash::Stash;
use crate::address::slot::{Incarnation, Turn};
use crate::error::TellError;
use crate::lifecycle::Work;
use crate::mailbox::backlog::Refill;
use crate::mailbox::coop_budget::Pace;
use crate::mailbox::envelope::Envelope;
use crate::message::Message;
use crate::runtime::clock::after;

/// The reader of a mailbox, which decides on the next message. Dropping it gives back all messages
/// that the actor has not handled.
pub(crate) struct Inbox<M: Message> {
    pub(super) incarnation: Arc<Incarnation<M>>,
    /// The kind of the work that the running hook pipes.
    pub(super) work: Work,
    work_wait: WorkWait,
    /// In a mutex only so that a context is `Sync` although its messages are not. It is never locked.
    held: Mutex<Held<M>>,
    pub(super) pace: Pace,
}

struct Held<M> {
    batch: VecDeque<Envelope<M>>,
    stash: Option<Box<Stash<M>>>,
    /// True if the current message is the request of an ask.
    is_asked: bool,
    idle: Option<Box<IdleTimeout<M>>>,
}

struct IdleTimeout<M> {
    period: Duration,
    message: Box<dyn FnMut() -> M + Send>,
    timer: Pin<Box<Sleep>>,
    /// True if the timer was set since the last message.
    is_set: bool,
}

impl<M: Message> Inbox<M> {
    pub(super) fn new(incarnation: Arc<Incarnation<M>>) -> Self {
        incarnation.set_work(Work::Background);
        let held = Held { batch: VecDeque::new(), stash: None, is_asked: false, idle: None };
        Self {
            incarnation,
            work: Work::Background,
            work_wait: WorkWait::default(),
            held: Mutex::new(held),
            pace: Pace::default(),
        }
    }

    /// Returns the next message, or `None` if the actor has to stop.
    #[inline]
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<(M, Turn)>> {
        let (incarnation, Held { batch, idle, is_asked, stash }) =
            (&*self.incarnation, self.held.get_mut());
        loop {
            ready!(self.pace.poll(cx, batch.is_empty()));
            if !incarnation.lifecycle.state().takes_next() {
                return Poll::Ready(None);
            }
            let next = match incarnation.pop_urgent().or_else(|| batch.pop_front()) {
                Some(next) => next,
                None => match incarnation.backlog.pop_and_refill(batch, Some(cx.waker())) {
                    Ok(next) if incarnation.lifecycle.state().takes_next() => next,
                    // The message may have been sent after the request to stop.
                    Ok(unread) => {
                        batch.push_front(unread);
                        return Poll::Ready(None);
                    }
                    Err(Refill::Filled) => continue,
                    Err(Refill::Closed) => {
                        let is_done = ready!(self.work_wait.poll(cx, incarnation, stash.is_some()));
                        // The last result may have just arrived.
                        if is_done && incarnation.backlog.refill(batch, None) == Refill::Filled {
                            continue;
                        }
                        return Poll::Ready(None);
                    }
                    Err(Refill::Idle) => {
                        self.pace.reset();
                        let Some(idle) = idle else { return Poll::Pending };
                        *is_asked = false;
                        self.work = Work::Job;
                        incarnation.set_work(Work::Job);
                        return idle.poll(cx).map(|message| Some((message, Turn::default())));
                    }
                },
            };
            self.pace.record(next.meta.ask.is_some());
            let work = next.meta.rare.as_ref().map_or(Work::Job, |rare| rare.work);
            if std::mem::replace(&mut self.work, work) != work {
                incarnation.set_work(work);
            }
            if let Some(idle) = idle {
                idle.is_set = false;
            }
            *is_asked = next.meta.is_request();
            if let Some(taken) = incarnation.take(next) {
                return Poll::Ready(Some(taken));
            }
        }
    }

    pub(super) fn stash(&mut self, message: M) -> Result<(), TellError<M>> {
        let Held { stash, is_asked, .. } = self.held.get_mut();
        // A told message is never skipped, even if it passes a reply on.
        let caller = M::caller_of_reply(&message).filter(|_| *is_asked);
        stash.get_or_insert_default().push(message, caller, &self.incarnation)
    }

    pub(super) fn unstash(&mut self) {
        let Held { batch, stash, .. } = self.held.get_mut();
        let Some(mut stash) = stash.take() else { return };
        while let Some(envelope) = stash.pop(&self.incarnation) {
            batch.push_front(envelope);
        }
    }

    pub(super) fn set_idle_timeout(
        &mut self,
        timeout: Option<(Duration, Box<dyn FnMut() -> M + Send>)>,
    ) {
        self.held.get_mut().idle = timeout.map(|(period, message)| {
            // With zero, an idle actor would never let other tasks run.
            let period = period.max(Duration::from_millis(1));
            let timer = Box::pin(sleep_until(after(period)));
            Box::new(IdleTimeout { period, message, timer, is_set: false })
        });
    }

    /// Takes all unread messages, except requests whose callers have got an error.
    pub(super) fn take_unread(&mut self) -> Vec<M> {
        self.give_back();
        let (incarnation, batch) = (&*self.incarnation, &mut self.held.get_mut().batch);
        let mut unread = Vec::new();
        for next in incarnation.backlog.take_all() {
            if next.meta.ask.as_ref().is_some_and(|ask| ask.is_settled()) {
                batch.push_back(next);
            } else {
                unread.extend(incarnation.take(next).map(|(message, _)| message));
            }
        }
        unread
    }

    fn give_back(&mut self) {
        self.unstash();
        self.incarnation.backlog.give_back(std::mem::take(&mut self.held.get_mut().batch));
    }
}

impl<M> IdleTimeout<M> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<M> {
        if !std::mem::replace(&mut self.is_set, true) {
            self.timer.as_mut().reset(after(self.period));
        }
        ready!(self.timer.as_mut().poll(cx));
        self.is_set = false;
        Poll::Ready((self.message)())
    }
}

impl<M: Message> Drop for Inbox<M> {
    fn drop(&mut self) {
        self.give_back();
    }
}
