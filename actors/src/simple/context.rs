use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use tokio::task::AbortHandle;

use super::Actor;
use super::inbox::Inbox;
use super::pipe::pipe;
use super::stream::feed;
use crate::address::slot::{Incarnation, Slot, SlotHead};
use crate::address::{Address, AddressKey};
use crate::error::TellError;
use crate::error::exit::Exit;
use crate::lifecycle::timer::{Schedule, Timer};
use crate::lifecycle::{AnyIncarnation, Request, TaskGuard, Work};
use crate::mailbox::envelope::Admission;
use crate::message::Message;
use crate::system::System;

/// An actor's access to itself and its system, in its hooks.
///
/// Timers, watches, pending work, streams and children that are started here end with this incarnation of the actor.
pub struct Context<A: Actor> {
    address: Address<A::Message>,
    system: System,
    pub(crate) inbox: Inbox<A::Message>,
}

impl<A: Actor> Context<A> {
    pub(crate) fn new(
        system: System,
        slot: Arc<Slot<A::Message>>,
        incarnation: Arc<Incarnation<A::Message>>,
    ) -> Self {
        Self { address: Address::local_uncounted(slot), system, inbox: Inbox::new(incarnation) }
    }

    /// Returns the actor's own address.
    #[must_use]
    pub fn address(&self) -> &Address<A::Message> {
        &self.address
    }

    /// Returns the system that the actor runs in.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.system
    }

    /// Returns the epoch of an actor that the cluster owns, such as a singleton, and of its
    /// children. Returns `None` for all other actors.
    ///
    /// Each later holder of the name has a higher epoch. Pass it to other systems, so that they can
    /// reject the writes of a former holder.
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        self.address.epoch()
    }

    /// Stops the actor when the current hook has returned. It handles no further message.
    ///
    /// A supervisor restarts a permanent child after this, and counts the restart.
    pub fn stop(&self) {
        self.inbox.incarnation.request(Request::Stop);
    }

    /// Fails the actor when the current method or hook has returned, as an error of a hook does. It handles
    /// no further message, and its supervisor restarts it.
    pub fn fail(&self, why: impl fmt::Display) {
        let incarnation: Arc<dyn AnyIncarnation> = self.inbox.incarnation.clone();
        incarnation.fail(why.to_string());
    }

    /// Sends `message` to the actor itself, behind the waiting ones, even if the mailbox is full.
    ///
    /// Nothing limits such messages, so send one for each step of a long task, and not all at once.
    /// If the actor drains or stops, the message becomes a [dead letter](crate::DeadLetter).
    pub fn send_to_self(&self, message: A::Message) {
        self.inbox.incarnation.send_or_lose(message);
    }

    /// Sends `message` to the actor itself after `delay`, even if the mailbox is full.
    /// [`System::send_after`] sends to any actor.
    pub fn send_after(&self, delay: Duration, message: A::Message) -> Timer {
        self.schedule().once(delay, message)
    }

    /// Sends a message to the actor itself every `period`, the first one after one period, even if
    /// the mailbox is full. The next one is sent only when the actor has taken the last one.
    pub fn send_interval(
        &self,
        period: Duration,
        message: impl FnMut() -> A::Message + Send + 'static,
    ) -> Timer {
        self.schedule().every(period, message)
    }

    /// Makes the actor handle `message` whenever it has had no message for `period`. Replaces an
    /// earlier idle timeout. The messages of timers count like all others.
    pub fn set_idle_timeout(
        &mut self,
        period: Duration,
        message: impl FnMut() -> A::Message + Send + 'static,
    ) {
        self.inbox.set_idle_timeout(Some((period, Box::new(message))));
    }

    /// Removes the idle timeout.
    pub fn clear_idle_timeout(&mut self) {
        self.inbox.set_idle_timeout(None);
    }

    /// Sends a message to the actor itself when the current incarnation of `other` has ended, or the
    /// next one if it has none. The message arrives after those that `other` has sent to this actor.
    pub fn watch<M: Message>(
        &self,
        other: &Address<M>,
        message: impl FnOnce(Exit) -> A::Message + Send + 'static,
    ) {
        let (myself, end) = (self.inbox.incarnation.clone(), other.watch());
        let work = self.inbox.work;
        self.task(Some(other.key())).spawn(async move {
            let message = message(end.await);
            let mut envelope = myself.envelope(message, Admission::Beyond);
            envelope.meta.set_work(work);
            // The actor refuses it only if it is ending, which would have cancelled the watch.
            drop(myself.send_beyond(envelope));
        });
    }

    /// Ends all watches of `other`. A message that one of them has already sent still arrives.
    pub fn unwatch<M: Message>(&self, other: &Address<M>) {
        self.inbox.incarnation.lifecycle.unwatch(other.key());
    }

    /// Runs `work` beside the actor, and sends its result to the actor as a message, even if the
    /// mailbox is full.
    ///
    /// The actor handles other messages meanwhile. If `work` panics, the actor fails. `work` is
    /// cancelled when the actor ends.
    ///
    /// A shutdown or a planned move first waits for `work`, and reports the actor if that takes too
    /// long. No other drain waits. Work that `started` pipes is
    /// [background work](Self::pipe_in_background), because no accepted message has caused it. So is
    /// the work for its result, and for other messages that `started` sends to its own actor.
    pub fn pipe_to_self<W>(
        &self,
        work: W,
        message: impl FnOnce(W::Output) -> A::Message + Send + 'static,
    ) where
        W: Future + Send + 'static,
        W::Output: Send,
    {
        let kind = self.inbox.work;
        self.task(None).spawn(pipe(self.inbox.incarnation.clone(), kind, kind, work, message));
    }

    /// Runs `work` as [`Context::pipe_to_self`] does, but a shutdown or a move cancels it without a
    /// report. Use it for work that may never end, such as the wait for a connection to close.
    ///
    /// The result is a message like any other, so the work that it causes is finished. A shutdown or a
    /// move waits for `work` itself only while the actor has stashed messages.
    pub fn pipe_in_background<W>(
        &self,
        work: W,
        message: impl FnOnce(W::Output) -> A::Message + Send + 'static,
    ) where
        W: Future + Send + 'static,
        W::Output: Send,
    {
        let myself = self.inbox.incarnation.clone();
        self.task(None).spawn(pipe(myself, Work::Background, Work::Job, work, message));
    }

    /// Sends each item of `stream` to the actor itself, and `None` after the last one.
    ///
    /// The stream is read at most 16 items ahead of the actor, or as many as the capacity of a smaller
    /// mailbox. They have their own places, so a busy stream leaves the capacity to other senders.
    ///
    /// The stream is no longer read when the actor drains or moves. It is dropped when the actor ends, or when
    /// the returned handle aborts it. An item that was read and not handled is a
    /// [dead letter](crate::DeadLetter). If the stream panics, the actor fails.
    pub fn attach<S>(
        &self,
        stream: S,
        message: impl FnMut(Option<S::Item>) -> A::Message + Send + 'static,
    ) -> AbortHandle
    where
        S: Stream + Send + 'static,
    {
        self.task(None).spawn(feed(self.inbox.incarnation.clone(), stream, message))
    }

    /// Puts a message aside until [`Context::unstash`], because the actor cannot handle it yet. When
    /// the actor ends, stashed messages are treated as unread ones.
    ///
    /// As in the mailbox, a request is skipped if its caller no longer waits, and it then takes no room. For that, its
    /// [`Reply`](crate::Reply) must be a parameter of the method, or a field of the message itself.
    ///
    /// # Errors
    /// [`TellError::Full`] returns the message if the stash holds as many as the mailbox can.
    pub fn stash(&mut self, message: A::Message) -> Result<(), TellError<A::Message>> {
        self.inbox.stash(message)
    }

    /// Makes the actor handle all stashed messages next, in the order in which they were stashed.
    pub fn unstash(&mut self) {
        self.inbox.unstash();
    }

    /// Takes the stashed and the unread messages, so that [`Actor::failed`] or [`Actor::stopped`] can
    /// pass them on. They then count as handled.
    ///
    /// Unread requests from this node are not among them: their callers have got
    /// [`AskError::Closed`](crate::AskError::Closed), and can ask again.
    pub fn take_unread(&mut self) -> Vec<A::Message> {
        self.inbox.take_unread()
    }

    pub(super) fn head(&self) -> &SlotHead {
        &self.address.slot().expect("an actor's own address is local").head
    }

    /// Adds a task or a thread to this incarnation.
    pub(super) fn task(&self, watched: Option<AddressKey>) -> TaskGuard {
        TaskGuard::new(self.inbox.incarnation.clone(), watched)
    }

    fn schedule(&self) -> Schedule<A::Message> {
        Schedule::to_owner(&self.system, &self.address, self.inbox.incarnation.clone())
    }
}

impl<A: Actor> fmt::Debug for Context<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Context").field(&self.address).finish()
    }
}
