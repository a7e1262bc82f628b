//! The messages that wait for one busy entity.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tracing::Span;
use umbel_actors::__private::owned::Caller;
use umbel_actors::wire::Unanswered;
use umbel_actors::{DeadLetterReason, Exit, Reply};

use super::AsyncEntity;
use super::gates::Room;
use super::host::Host;

/// Number of messages that a queue takes beyond its capacity, because they were already on their way.
const OVERFLOW_MAX: usize = 65_536;

/// The backlog of a worker from which it slows down tells.
const CROWDED: usize = 65_536;

/// The backlog of a worker at which it refuses messages that would add to it.
const BACKLOG_MAX: usize = 16 * CROWDED;

/// A message in a queue.
pub(super) struct Letter<M> {
    pub(super) message: M,
    pub(super) caller: Option<Caller>,
    pub(super) span: Span,
    /// Keeps an interval from sending its next tick.
    pub(super) _tick: Option<Arc<()>>,
}

/// The messages that wait for one busy entity. Those that are dropped with it become dead letters.
pub(super) struct Queue<E: AsyncEntity> {
    host: Arc<Host<E>>,
    pub(super) key: E::Key,
    letters: VecDeque<Letter<E::Message>>,
    /// The questions of sending nodes, which are answered when there is room.
    probes: Vec<Reply<Room>>,
    is_moving: bool,
}

impl<M> Letter<M> {
    pub(super) fn new(message: M, caller: Option<Caller>) -> Self {
        Self { message, caller, span: Span::current(), _tick: None }
    }
}

impl<E: AsyncEntity> Queue<E> {
    pub(super) fn new(host: &Arc<Host<E>>, key: E::Key) -> Self {
        host.backlog.fetch_add(1, Ordering::Relaxed);
        Self {
            host: host.clone(),
            key,
            letters: VecDeque::new(),
            probes: Vec::new(),
            is_moving: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.letters.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.len() >= self.host.options.queue_capacity
    }

    /// Appends a message, or refuses it if its sender has ignored the bounds.
    pub(super) fn push(&mut self, letter: Letter<E::Message>) {
        let len_max = self.host.options.queue_capacity.saturating_add(OVERFLOW_MAX);
        if self.len() >= len_max || self.host.backlog() >= BACKLOG_MAX {
            return self.host.refuse(&self.key, [letter.message], DeadLetterReason::NotStored);
        }
        self.insert(self.len(), letter);
    }

    /// Adds a message that was accepted before, whatever the length of the queue.
    pub(super) fn insert(&mut self, place: usize, letter: Letter<E::Message>) {
        self.host.backlog.fetch_add(1, Ordering::Relaxed);
        self.letters.insert(place, letter);
    }

    /// Takes the next message. Requests whose callers have given up are skipped.
    pub(super) fn pop(&mut self) -> Option<Letter<E::Message>> {
        loop {
            let letter = self.letters.pop_front()?;
            self.count_out(1);
            if !self.is_full() {
                self.probes.drain(..).for_each(|probe| probe.send(room(&self.host)));
            }
            if !letter.caller.as_ref().is_some_and(Caller::has_left) {
                return Some(letter);
            }
            self.host.guests.refuse(letter.message, &Unanswered::Expired);
        }
    }

    /// Answers a sending node as soon as the queue has room.
    pub(super) fn probe(&mut self, probe: Reply<Room>) {
        if self.is_full() {
            self.probes.retain(|probe| !probe.is_cancelled());
            self.probes.push(probe);
        } else {
            probe.send(room(&self.host));
        }
    }

    /// Prepares the queue for a move. The sending nodes then probe the next holder.
    pub(super) fn depart(&mut self) {
        self.is_moving = true;
        self.probes.clear();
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
        let messages = self.letters.drain(..).map(|letter| letter.message);
        self.host.refuse(&self.key, messages, DeadLetterReason::Unread(exit));
    }
}

impl<E: AsyncEntity> Drop for Queue<E> {
    fn drop(&mut self) {
        if !self.letters.is_empty() {
            self.refuse_all(Exit::Killed);
        }
        self.host.backlog.fetch_sub(1, Ordering::Relaxed);
        self.host.ledger.late.fetch_sub(self.is_moving.into(), Ordering::Relaxed);
    }
}

/// Returns the answer to a probe for an entity that has room.
pub(super) fn room<E: AsyncEntity>(host: &Host<E>) -> Room {
    let pause_millis = host.backlog().saturating_sub(CROWDED) as u64 * 1000 / CROWDED as u64;
    Room { capacity: host.options.queue_capacity as u64, pause_millis }
}

/// Returns whether a worker has so many busy entities and messages that it starts no further entity.
pub(super) fn is_overrun<E: AsyncEntity>(host: &Host<E>) -> bool {
    host.backlog() + 1 >= BACKLOG_MAX
}
