//! One incarnation of an actor.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use ractor::{ActorRef, MessagingErr};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use umbel_supervision::__private::contained;

use super::Slot;
use super::listeners::Listeners;
use crate::ask::pending_asks::PendingAsks;
use crate::mailbox::backlog::Backlog;
use crate::mailbox::envelope::{
    Admission, Envelope, EnvelopeMeta, PendingAsk, RareMeta, Refused, current_trace, with_meta,
    with_meta_shared,
};
use crate::mailbox::gate::Gate;
use crate::mailbox::outgoing::{Outgoing, Sender};
use crate::mailbox::progress::Progress;
use crate::mailbox::retained_mailbox::RetainedMailbox;
use crate::managed::Mailbox;
use crate::message::Message;
use crate::prefetch::Prefetch;
use crate::trace::Traces;
use crate::watch::{Exit, Watch};

/// An incarnation of an actor, from its start to its end.
///
/// Its size matters: in fresh memory, more than half of a start is spent in the kernel. ractor
/// allocates 11 KB for an actor, and this crate 1 KB more.
///
/// The order of the fields matters, too. For each message, the actor writes `progress` and the start of `gate`, and a
/// sender writes the end of `gate` and the start of `backlog`. The fields after that are only read.
#[repr(C)]
pub(crate) struct Incarnation<M: Message> {
    pub(crate) progress: Progress,
    pub(crate) gate: Gate,
    /// The messages behind the head, if the actor handles messages in batches.
    pub(crate) backlog: Option<Backlog<M>>,
    pub(crate) actor: ActorRef<M>,
    /// The runtime that the actor runs on.
    pub(super) runtime: Handle,
    /// Created for the first ask. `None` if the mailbox was closed before that.
    pending_asks: OnceLock<Option<Arc<PendingAsks>>>,
    pub(crate) traces: Option<Arc<dyn Traces>>,
    /// The retained mailbox, and the number of this incarnation in it.
    retained: Option<(Arc<RetainedMailbox<M>>, u64)>,
    /// Set when the actor was stopped through its address. ractor does not reveal a stop of its
    /// own.
    stop_requested: AtomicBool,
    /// The functions of the slot to call when this incarnation closes.
    listeners: Listeners,
    ending: Mutex<Ending>,
}

#[derive(Default)]
struct Ending {
    /// The reason, as soon as it is known. The incarnation may end later.
    exit: Option<Exit>,
    has_ended: bool,
    watchers: Vec<oneshot::Sender<Exit>>,
}

impl<M: Message> Incarnation<M> {
    /// Creates an incarnation, and sends it the retained messages of earlier ones.
    pub(crate) fn new(actor: ActorRef<M>, mailbox: &Mailbox, slot: &Slot<M>) -> Arc<Self> {
        let gate = Gate::new(mailbox.capacity);
        let retained = slot.retained.as_ref().map(|retained| {
            let send = |Envelope { message, admission, rare }| {
                gate.readmit(admission);
                let meta = EnvelopeMeta { admission, rare };
                let mut message = Outgoing::new(message);
                with_meta_shared(meta, || cast(&actor, &mut message)).map_err(|_| {
                    gate.leave_as(admission);
                    Envelope { message: message.back(), admission, rare: None }
                })
            };
            (retained.clone(), retained.start_incarnation(send))
        });
        // All retained messages are in ractor's mailbox, so there is no backlog.
        let throughput = mailbox.throughput.filter(|_| retained.is_none());
        let backlog = throughput.and_then(Backlog::new);
        let traces = slot.system.upgrade().and_then(|system| system.traces().cloned());
        Arc::new(Self {
            actor,
            gate,
            backlog,
            runtime: Handle::current(),
            pending_asks: OnceLock::new(),
            progress: Progress::default(),
            traces,
            retained,
            stop_requested: AtomicBool::new(false),
            ending: Mutex::default(),
            listeners: slot.listeners.clone(),
        })
    }

    /// Returns the pending asks, or `None` if the mailbox was closed before the first ask.
    #[inline]
    pub(crate) fn pending_asks(&self) -> Option<&Arc<PendingAsks>> {
        self.pending_asks.get_or_init(|| Some(PendingAsks::new(self.runtime.clone()))).as_ref()
    }

    /// Stops this incarnation after the current message.
    pub(crate) fn stop(&self) {
        // ractor has to know of the stop before the batch ends because of the flag.
        self.actor.stop(None);
        self.end_batch();
    }

    /// Ends the current batch after the current message, because ractor was asked to stop the actor.
    pub(crate) fn end_batch(&self) {
        self.stop_requested.store(true, Ordering::Release);
    }

    /// Returns whether the current batch has to end so that ractor can stop the actor.
    pub(crate) fn is_stop_requested(&self) -> bool {
        self.stop_requested.load(Ordering::Acquire)
    }

    /// Puts a message into the mailbox. The caller has taken a permit for it.
    #[inline]
    pub(super) fn push(
        &self,
        message: &mut Outgoing<M>,
        sender: &impl Sender,
    ) -> Result<(), Refused> {
        sender.send(self, message).inspect_err(|_| self.gate.leave())
    }

    /// Puts a message that came over a link into the mailbox, without a permit. Returns it if this
    /// incarnation takes no more messages.
    pub(super) fn push_from_link(&self, envelope: Envelope<M>) -> Result<(), Envelope<M>> {
        if !self.gate.enter_from_link(1) {
            return Err(envelope);
        }
        let Envelope { message, admission, rare } = envelope;
        let mut message = Outgoing::new(message);
        self.send(EnvelopeMeta { admission, rare }, None, &mut message).map_err(|_| {
            self.gate.leave_from_link(1);
            Envelope { message: message.back(), admission, rare: None }
        })
    }

    /// Puts a batch of messages that came over a link into the mailbox, without permits. Messages
    /// that this incarnation does not take stay in `batch`.
    pub(super) fn push_batch_from_link(&self, batch: &mut VecDeque<Envelope<M>>) {
        let Some(backlog) = &self.backlog else {
            while let Some(envelope) = batch.pop_front() {
                if let Err(back) = self.push_from_link(envelope) {
                    return batch.push_front(back);
                }
            }
            return;
        };
        if self.gate.enter_from_link(batch.len()) {
            backlog.push_batch(batch, |envelope| self.send_head(envelope));
            if !batch.is_empty() {
                self.gate.leave_from_link(batch.len());
            }
        }
    }

    /// Returns the metadata of a message from this node. Calls the user's [`Traces`], so no lock
    /// may be held.
    #[inline]
    pub(crate) fn meta(&self, admission: Admission) -> EnvelopeMeta {
        let trace = self.traces.as_ref().and_then(|traces| current_trace(&**traces));
        let rare = trace.map(|it| Box::new(RareMeta { trace: Some(it), ..RareMeta::default() }));
        EnvelopeMeta { admission, rare }
    }

    /// Puts a message into the mailbox. `ask` is kept with it if the mailbox is retained.
    pub(crate) fn send(
        &self,
        meta: EnvelopeMeta,
        ask: Option<Arc<dyn PendingAsk>>,
        message: &mut Outgoing<M>,
    ) -> Result<(), Refused> {
        match (&self.retained, &self.backlog) {
            (Some((retained, number)), _) => retained
                .send(*number, ask, || with_meta_shared(meta, || cast(&self.actor, message))),
            (None, Some(backlog)) => {
                self.send_behind(backlog, meta, Prefetch::default(), message).map(drop)
            }
            (None, None) => with_meta(meta, || cast(&self.actor, message)),
        }
    }

    /// Puts a message into the backlog, or into ractor's mailbox if it is the head. Returns the
    /// number of earlier asks.
    #[inline(always)]
    pub(crate) fn send_behind(
        &self,
        backlog: &Backlog<M>,
        meta: EnvelopeMeta,
        prefetch: Prefetch,
        message: &mut Outgoing<M>,
    ) -> Result<u64, Refused> {
        backlog.push(meta, prefetch, message, |meta, message| {
            with_meta(meta, || cast(&self.actor, message))
        })
    }

    /// Puts the head of the backlog into ractor's mailbox.
    pub(crate) fn send_head(&self, envelope: Envelope<M>) -> Result<(), M> {
        let Envelope { message, admission, rare } = envelope;
        let mut message = Outgoing::new(message);
        with_meta(EnvelopeMeta { admission, rare }, || cast(&self.actor, &mut message))
            .map_err(|_| message.back())
    }

    /// Closes the mailbox. Unread messages will not be handled, unless they are retained for the
    /// next incarnation, and their callers get an error.
    pub(crate) fn close(&self) {
        let was_open = self.gate.close();
        if self.retained.is_none()
            && let Some(asks) = self.pending_asks.get_or_init(|| None)
        {
            asks.close();
        }
        if was_open {
            self.listeners.call();
        }
    }

    /// Records the reason of the end, unless there is one already, and closes the mailbox.
    pub(crate) fn set_exit(&self, why: Exit) {
        let why = why.cut();
        self.ending.lock().exit.get_or_insert(why);
        self.close();
    }

    /// Ends the incarnation. Returns the reason, the number of lost messages, and the watchers to
    /// notify after the cleanup.
    pub(crate) fn finish(&self, unless_known: Exit) -> (Exit, u64, Vec<oneshot::Sender<Exit>>) {
        self.close();
        let mut ending = self.ending.lock();
        ending.has_ended = true;
        let why = ending.exit.get_or_insert(unless_known).clone();
        let unread = match &self.retained {
            None => self.gate.depth(),
            Some((retained, _)) => {
                retained.record_exit(&why);
                0
            }
        };
        let watchers = std::mem::take(&mut ending.watchers);
        drop(ending);
        // The callers got their errors when the mailbox closed. The messages may have a `Drop` of
        // the user's.
        self.backlog.iter().flat_map(Backlog::close).for_each(contained::discard);
        (why, unread, watchers)
    }

    pub(super) fn watch(&self) -> Watch {
        let mut ending = self.ending.lock();
        if ending.has_ended {
            return Watch::ended(ending.exit.clone().unwrap_or(Exit::NoSuchActor));
        }
        let (sender, ended) = oneshot::channel();
        // Remove dropped watches before the list would grow.
        if ending.watchers.len() == ending.watchers.capacity() {
            ending.watchers.retain(|watcher| !watcher.is_closed());
        }
        ending.watchers.push(sender);
        Watch::new(ended, Exit::Killed)
    }
}

#[inline]
fn cast<M: Message>(actor: &ActorRef<M>, message: &mut Outgoing<M>) -> Result<(), Refused> {
    actor.send_message(message.take()).map_err(|why| match why {
        MessagingErr::SendErr(back) => {
            *message = Outgoing::new(back);
            Refused
        }
        MessagingErr::ChannelClosed | MessagingErr::InvalidActorType => {
            unreachable!("a local actor accepts its own message type")
        }
    })
}

#[cfg(test)]
mod tests {
    use std::mem::offset_of;

    use super::*;

    #[test]
    fn the_fields_that_one_side_writes_for_each_message_are_neighbours() {
        #[derive(crate::Message)]
        struct Ping;
        let gate = offset_of!(Incarnation<Ping>, gate);
        assert_eq!(gate, size_of::<Progress>());
        assert_eq!(gate + size_of::<Gate>(), offset_of!(Incarnation<Ping>, backlog));
        assert!(offset_of!(Incarnation<Ping>, backlog) < offset_of!(Incarnation<Ping>, actor));
    }
}
