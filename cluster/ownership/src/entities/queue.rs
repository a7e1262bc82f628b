//! The messages that wait for one busy entity.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::deadlock::FullQueue;
use umbel_actors::__private::owned::Caller;
use umbel_actors::supervision::__private::contained;
use umbel_actors::wire::Unanswered;
use umbel_actors::{DeadLetterReason, Exit, RemoteMessage, Reply};

use super::census::Backlog;
use super::gates::Room;
use super::host::Host;
use super::key::SharedKey;
use super::message::{BoxedMessage, Envelope, Next, Unboxed};

/// Number of messages that a queue takes beyond its capacity, because they were already on their way.
const OVERFLOW_MAX: usize = 65_536;

/// The backlog of a worker, beyond the capacity of one queue, up to which its entities give way.
const READ_AHEAD: usize = 8192;

/// Interval at which the senders to a full queue learn that its entity still computes.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The backlog of a worker from which it slows down tells.
const CROWDED: usize = 65_536;

/// The backlog of a worker at which it refuses messages that would add to it.
const BACKLOG_MAX: usize = 16 * CROWDED;

/// The messages that wait for one busy entity. Those that are dropped with it become dead letters.
pub(super) struct Queue {
    host: Arc<Host>,
    pub(super) key: SharedKey,
    /// The message of an entry without one is the next in `unboxed`.
    entries: VecDeque<(Option<BoxedMessage>, Envelope)>,
    unboxed: Option<Box<dyn Unboxed>>,
    /// The messages that a change of their timer takes back, by its name.
    ticks: BTreeMap<String, Weak<()>>,
    /// The questions of sending nodes, which are answered when there is room, with their times of arrival.
    probes: Vec<(Reply<Room>, Instant)>,
    /// Present from the first probe until there is room.
    awaited: Option<FullQueue>,
    is_moving: bool,
}

impl Queue {
    pub(super) fn new(host: &Arc<Host>, key: SharedKey) -> Self {
        host.backlog.fetch_add(1, Ordering::Relaxed);
        Self {
            host: host.clone(),
            key,
            entries: VecDeque::new(),
            unboxed: None,
            ticks: BTreeMap::new(),
            probes: Vec::new(),
            awaited: None,
            is_moving: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.len() >= self.host.queue_capacity()
    }

    /// Returns whether a further message would be refused.
    #[inline]
    pub(super) fn is_at_limit(&self) -> bool {
        let len_max = self.host.greatest_capacity().saturating_add(OVERFLOW_MAX);
        self.len() >= len_max || self.host.backlog() >= BACKLOG_MAX
    }

    pub(super) fn backlog(&self) -> Backlog<'_> {
        Backlog { key: &self.key, len: self.len() as u64, is_full: self.is_full() }
    }

    /// Appends a message, or refuses it if its sender has ignored the bounds.
    pub(super) fn push<M: RemoteMessage>(&mut self, message: M, caller: Option<Caller>) {
        if self.is_at_limit() {
            let message: BoxedMessage = Box::new(message);
            return self.host.refuse(&*self.key, [message], DeadLetterReason::NotStored);
        }
        let unboxed = self.unboxed.get_or_insert_with(|| Box::new(VecDeque::<M>::new()));
        unboxed.typed().push_back(message);
        self.host.backlog.fetch_add(1, Ordering::Relaxed);
        self.entries.push_back((None, Envelope::new(caller)));
    }

    /// Adds a message that was accepted before, whatever the length of the queue.
    pub(super) fn insert(&mut self, place: usize, message: BoxedMessage, envelope: Envelope) {
        self.host.backlog.fetch_add(1, Ordering::Relaxed);
        self.entries.insert(place, (Some(message), envelope));
    }

    /// Appends the message of a timer, which [`Self::cancel_tick`] can remove.
    pub(super) fn push_tick(
        &mut self,
        name: String,
        message: BoxedMessage,
        mut envelope: Envelope,
    ) {
        if self.ticks.len() > 2 * self.len() {
            self.ticks.retain(|_, it| it.strong_count() > 0);
        }
        self.ticks.insert(name, Arc::downgrade(envelope.tick.get_or_insert_default()));
        self.insert(self.len(), message, envelope);
    }

    pub(super) fn cancel_tick(&mut self, name: &str) {
        if let Some(tick) = self.ticks.remove(name) {
            contained::discard(self.take_tick(&tick));
        }
    }

    /// Removes the messages of [`Self::push_tick`], and returns them in their order, with the names of their timers.
    pub(super) fn take_ticks(&mut self) -> Vec<(String, BoxedMessage)> {
        let mut ticks = Vec::from_iter(std::mem::take(&mut self.ticks));
        ticks.sort_by_cached_key(|(_, tick)| self.place_of(tick));
        ticks.into_iter().filter_map(|(name, tick)| Some((name, self.take_tick(&tick)?))).collect()
    }

    pub(super) fn has_only_ticks(&self) -> bool {
        self.len() == self.ticks.values().filter(|it| it.strong_count() > 0).count()
    }

    fn take_tick(&mut self, tick: &Weak<()>) -> Option<BoxedMessage> {
        let (message, _) = self.entries.remove(self.place_of(tick)?)?;
        self.count_out(1);
        self.answer_probes();
        message
    }

    fn place_of(&self, tick: &Weak<()>) -> Option<usize> {
        let tick = tick.upgrade()?;
        let is_it = |it: &Envelope| it.tick.as_ref().is_some_and(|it| Arc::ptr_eq(it, &tick));
        self.entries.iter().position(|(_, it)| is_it(it))
    }

    fn answer_probes(&mut self) {
        if !self.is_full() {
            self.awaited = None;
            self.probes.drain(..).for_each(|(probe, _)| probe.send(room(&self.host)));
        }
    }

    /// Takes the next message. Requests whose callers have given up are skipped.
    pub(super) fn pop(&mut self) -> Option<(Next<'_>, Envelope)> {
        loop {
            let (boxed, envelope) = self.entries.pop_front()?;
            self.count_out(1);
            self.answer_probes();
            if !envelope.caller.as_ref().is_some_and(Caller::has_left) {
                return Some((next(boxed, &mut self.unboxed), envelope));
            }
            let message = next(boxed, &mut self.unboxed).take_boxed();
            self.host.scope.refuse(message, &Unanswered::Expired);
        }
    }

    /// Answers a sending node as soon as the queue has room.
    pub(super) fn probe(&mut self, probe: Reply<Room>) {
        if self.is_full() {
            self.probes.retain(|(probe, _)| !probe.is_cancelled());
            self.probes.push((probe, Instant::now()));
            let full = || FullQueue::new(self.host.system(), self.host.identity(&*self.key).0);
            self.awaited.get_or_insert_with(full);
        } else {
            probe.send(room(&self.host));
        }
    }

    /// Drops the probes that have waited for long. Their nodes take that as progress, and probe again.
    pub(super) fn report_progress(&mut self) {
        self.probes.retain(|(_, since)| since.elapsed() < PROGRESS_INTERVAL);
    }

    /// Prepares the queue for a move. The sending nodes then probe the next holder.
    pub(super) fn depart(&mut self) {
        self.is_moving = true;
        self.probes.clear();
        self.awaited = None;
        self.host.ledger.late.fetch_add(1, Ordering::Relaxed);
        self.host.ledger.late_queued.fetch_add(self.len() as u64, Ordering::Relaxed);
    }

    fn count_out(&self, messages: usize) {
        self.host.backlog.fetch_sub(messages, Ordering::Relaxed);
        if self.is_moving {
            self.host.ledger.late_queued.fetch_sub(messages as u64, Ordering::Relaxed);
        }
    }

    /// Turns all messages into dead letters.
    pub(super) fn refuse_all(&mut self, exit: Exit) {
        self.count_out(self.len());
        if self.is_moving {
            self.host.totals().lost_messages += self.len() as u64;
        }
        let messages =
            self.entries.drain(..).map(|(boxed, _)| next(boxed, &mut self.unboxed).take_boxed());
        self.host.refuse(&*self.key, messages, DeadLetterReason::Unread(exit));
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        if !self.entries.is_empty() {
            self.refuse_all(Exit::Killed);
        }
        self.host.backlog.fetch_sub(1, Ordering::Relaxed);
        self.host.ledger.late.fetch_sub(self.is_moving.into(), Ordering::Relaxed);
    }
}

/// Returns the message of the entry that was first in its queue.
fn next(boxed: Option<BoxedMessage>, unboxed: &mut Option<Box<dyn Unboxed>>) -> Next<'_> {
    match boxed {
        Some(message) => Next::Boxed(message),
        None => Next::FirstOf(unboxed.as_deref_mut().expect("a message was pushed")),
    }
}

/// Returns the answer to a probe for an entity that has room.
pub(super) fn room(host: &Host) -> Room {
    let pause_millis = host.backlog().saturating_sub(CROWDED) as u64 * 1000 / CROWDED as u64;
    Room { capacity: host.queue_capacity() as u64, pause_millis }
}

/// Returns whether a worker may queue messages that it could handle. If not, senders wait for its mailbox.
pub(super) fn can_read_ahead(host: &Host) -> bool {
    host.backlog() < host.queue_capacity().saturating_add(READ_AHEAD).min(CROWDED / 2)
}

/// Returns whether a worker has so many busy entities and messages that it starts no further entity.
pub(super) fn is_overrun(host: &Host) -> bool {
    host.backlog() + 1 >= BACKLOG_MAX
}
