//! The local target of an address, which outlives the incarnations of its actor.

mod current;
mod deliver;
mod incarnation;
mod listeners;

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use ractor::ActorId;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use umbel_supervision::__private::contained::{self, Contained};

use self::current::Current;
pub(crate) use self::incarnation::Incarnation;
use self::listeners::Listeners;
use crate::ask::reply;
use crate::dead_letter::{DeadLetter, DeadLetterReason, Unread};
use crate::hooks;
use crate::inspect::NOT_LISTED;
use crate::mailbox::envelope::Refused;
use crate::mailbox::gate::EnterError;
use crate::mailbox::outgoing::{Outgoing, Sender};
use crate::mailbox::restart_buffer::RestartBuffer;
use crate::mailbox::retained_mailbox::RetainedMailbox;
use crate::message::Message;
use crate::owned::Grant;
use crate::system::{MAILBOX_CAPACITY, WeakSystem};
use crate::watch::Exit;
use crate::wire::Unanswered;

/// The local target of an address. It holds the current incarnation of an actor, and outlives it.
pub(crate) struct Slot<M: Message> {
    pub(crate) id: u64,
    /// The name of the actor in its system, or the name of its type.
    pub(crate) label: Arc<str>,
    pub(crate) system: WeakSystem,
    /// The position in the list of running actors. The lock of that list guards it.
    pub(crate) position: AtomicU32,
    /// The right to run, if the cluster owns the actor.
    pub(crate) grant: OnceLock<Arc<Grant>>,
    current: Current<Incarnation<M>>,
    /// The unread messages for the next incarnation, if the actor keeps them.
    retained: Option<Arc<RetainedMailbox<M>>>,
    /// Messages that came over links while the actor was restarting.
    restart_buffer: RestartBuffer<M>,
    gone: AtomicBool,
    /// Functions to call when the actor has ended for good.
    on_gone: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
    /// Functions to call when the result of [`Self::takes_messages`] may have changed.
    listeners: Listeners,
    /// Notified at each change of `current` and `gone`.
    changed: Notify,
}

/// The outcome of offering a message to a slot. The slot takes the message only if it accepts it.
pub(crate) enum Offer {
    Accepted,
    /// The mailbox is full.
    Full,
    /// The actor is between two incarnations.
    Restarting,
    /// The actor has ended and will not be restarted.
    Gone,
}

impl<M: Message> Slot<M> {
    pub(crate) fn new(
        id: u64,
        label: Arc<str>,
        system: WeakSystem,
        keep_unread: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            label,
            system,
            position: AtomicU32::new(NOT_LISTED),
            current: Current::empty(),
            grant: OnceLock::new(),
            retained: keep_unread.then(RetainedMailbox::new),
            restart_buffer: RestartBuffer::new(),
            gone: AtomicBool::new(false),
            on_gone: Mutex::default(),
            listeners: Listeners::default(),
            changed: Notify::new(),
        })
    }

    /// Creates a slot for an actor that has already ended for good.
    pub(crate) fn gone() -> Arc<Self> {
        let slot = Self::new(0, "gone".into(), WeakSystem::default(), false);
        slot.gone.store(true, Ordering::Release);
        slot
    }

    pub(crate) fn fill(&self, incarnation: Arc<Incarnation<M>>) {
        let first = incarnation.clone();
        self.restart_buffer
            .flush_to(|envelope| first.push_from_link(envelope), || self.current.fill(incarnation));
        self.changed.notify_waiters();
        self.listeners.call();
    }

    /// Removes `incarnation` if it is still the current one. The supervisor may have started the
    /// next one.
    pub(crate) fn clear(&self, incarnation: &Arc<Incarnation<M>>) {
        if self.current.clear(incarnation) {
            self.changed.notify_waiters();
        }
    }

    fn end_for_good(&self) {
        let on_gone = {
            let mut on_gone = self.on_gone.lock();
            self.gone.store(true, Ordering::Release);
            std::mem::take(&mut *on_gone)
        };
        self.changed.notify_waiters();
        for callback in on_gone {
            let _ = contained::run(callback);
        }
        let arrived = self.restart_buffer.close();
        let count = arrived.len() as u64;
        for arrived in arrived {
            reply::drop_with_reason(&Unanswered::NoSuchActor, Contained::new(arrived));
        }
        if count > 0
            && let Some(system) = self.system.upgrade()
        {
            let why = DeadLetterReason::Undeliverable(Unanswered::NoSuchActor);
            system.dead_letter(DeadLetter::new(self.label.clone(), M::NAME, count, why));
        }
        if let Some(retained) = &self.retained {
            let (unread, ended) = retained.close();
            self.unread(unread, &ended);
        }
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.gone.load(Ordering::Acquire) && self.current.load().get().is_none()
    }

    /// Records that a caller stopped waiting before it got its answer.
    #[cold]
    pub(crate) fn mark_abandoned(&self) {
        if let Some(asks) = self.current.load().get().and_then(|current| current.pending_asks()) {
            asks.mark_abandoned();
        }
    }

    /// Returns the current incarnation. While the actor starts, only its own hooks get it.
    pub(crate) fn incarnation(&self) -> Option<Arc<Incarnation<M>>> {
        self.current.get().or_else(|| hooks::starting(self))
    }

    /// Reads the current incarnation without writing to its reference count.
    pub(crate) fn with_current<R>(
        &self,
        read: impl FnOnce(&Arc<Incarnation<M>>) -> R,
    ) -> Option<R> {
        self.current.load().get().map(read)
    }

    /// Returns whether an incarnation takes messages now.
    pub(crate) fn takes_messages(&self) -> bool {
        self.current.load().get().is_some_and(|incarnation| !incarnation.gate.is_closed())
    }

    /// Returns whether the actor takes no message now and may be started again.
    pub(crate) fn is_restarting(&self) -> bool {
        !self.takes_messages() && !self.gone.load(Ordering::Acquire)
    }

    /// Returns whether one of the actor's own hooks is running on this thread. Its mailbox gets no
    /// room before that hook returns.
    pub(crate) fn is_in_own_hook(&self) -> bool {
        hooks::starting(self).is_some()
    }

    /// Returns the runtime on which the actor runs, or `None` if it was never started.
    pub(crate) fn runtime(&self) -> Option<&Handle> {
        self.current.first().map(|first| &first.runtime)
    }

    /// Returns the number of messages in the mailbox. While the actor restarts, returns the
    /// mailbox's capacity instead of zero, so that it does not look idle to a load balancer.
    pub(crate) fn depth_as_load(&self) -> u64 {
        match self.depth() {
            0 if self.is_restarting() => {
                self.current.first().map_or(MAILBOX_CAPACITY as u64, |it| it.gate.capacity())
            }
            depth => depth,
        }
    }

    /// Returns the number of messages in the mailbox.
    pub(crate) fn depth(&self) -> u64 {
        match (self.current.load().get(), &self.retained) {
            (Some(incarnation), _) => incarnation.gate.depth(),
            (None, Some(retained)) => retained.len(),
            (None, None) => 0,
        }
    }

    /// Offers a message without waiting.
    #[inline]
    pub(crate) fn offer(&self, message: &mut Outgoing<M>, sender: &impl Sender) -> Offer {
        loop {
            let current = self.current.load();
            let starting;
            let incarnation = match current.get() {
                Some(incarnation) => incarnation,
                None => match hooks::starting(self) {
                    Some(found) => {
                        starting = found;
                        &starting
                    }
                    None if self.gone.load(Ordering::Acquire) => return Offer::Gone,
                    None => return Offer::Restarting,
                },
            };
            match incarnation.gate.try_enter() {
                Ok(()) => match incarnation.push(message, sender) {
                    Ok(()) => return Offer::Accepted,
                    // ractor refuses: the actor is stopping or draining, and this slot will soon be
                    // clear.
                    Err(Refused) => incarnation.close(),
                },
                Err(EnterError::Full) => return Offer::Full,
                Err(EnterError::Closed) => {
                    // The incarnation is ending. There may be another one.
                    return if self.gone.load(Ordering::Acquire) {
                        Offer::Gone
                    } else {
                        Offer::Restarting
                    };
                }
            }
        }
    }

    /// Offers a message, and waits for room or for the next incarnation. Returns an error if the
    /// actor has ended for good.
    pub(crate) async fn push(
        &self,
        message: &mut Outgoing<M>,
        sender: &impl Sender,
    ) -> Result<(), Refused> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            match self.offer(message, sender) {
                Offer::Accepted => return Ok(()),
                Offer::Gone => return Err(Refused),
                Offer::Restarting => changed.await,
                Offer::Full => {
                    let Some(incarnation) = self.incarnation() else { continue };
                    if incarnation.gate.enter().await {
                        match incarnation.push(message, sender) {
                            Ok(()) => return Ok(()),
                            Err(Refused) => incarnation.close(),
                        }
                    }
                }
            }
        }
    }

    /// Waits until `incarnation` makes progress. Returns at once if it is no longer the current
    /// one.
    pub(crate) async fn wait_for_progress(self: Arc<Self>, incarnation: ActorId) {
        let current = self.current.get();
        if let Some(current) = current.filter(|current| current.actor.get_id() == incarnation) {
            current.progress.wait().await;
        }
    }

    pub(crate) async fn until_gone(&self) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if self.is_gone() {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn unread(&self, count: u64, why: &Exit) {
        if count > 0
            && let Some(system) = self.system.upgrade()
        {
            system.unread_dead_letter(Unread { to: &self.label, message: M::NAME, count, why });
        }
    }
}

/// Held by everything that can start the actor again. When the last owner is dropped, the actor has
/// ended for good.
pub(crate) struct SlotOwner<M: Message> {
    pub(crate) slot: Arc<Slot<M>>,
}

impl<M: Message> Drop for SlotOwner<M> {
    fn drop(&mut self) {
        self.slot.end_for_good();
        if let Some(system) = self.slot.system.upgrade() {
            system.forget(self.slot.id, &self.slot.label, &self.slot.position);
        }
    }
}
