//! The events of other nodes that wait for one handler.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use umbel_actors::TraceContext;

use crate::modules::events::{EventOptions, Occurrence, WhenFull};

/// The number of a node's events that are kept beyond the capacity. They were sent before their
/// publishers learned that the queue is full, or by publishers that could not wait.
pub(super) const RESERVE: usize = 1024;

/// The number of nodes whose full shares a queue holds at once.
const SHARES_MAX: usize = 64;

/// A queue that never blocks a link. If publishers wait for it, each node has its own share.
pub(super) struct Queue {
    capacity: usize,
    makes_wait: bool,
    state: Mutex<State>,
    arrived: Notify,
    freed: Notify,
}

/// An event with the name of its publisher's node.
pub(super) struct Arrival {
    pub(super) from: Arc<str>,
    pub(super) event: Occurrence,
    pub(super) trace: Option<TraceContext>,
}

#[derive(Default)]
struct State {
    events: VecDeque<Arrival>,
    shares: BTreeMap<Arc<str>, Share>,
    lost: u64,
}

#[derive(Default)]
struct Share {
    events: usize,
    /// True if the node's latest event has replaced another one.
    is_dropping: bool,
}

impl Queue {
    pub(super) fn new(options: &EventOptions) -> Self {
        Self {
            capacity: options.capacity.max(1),
            makes_wait: options.when_full == WhenFull::Wait,
            state: Mutex::default(),
            arrived: Notify::new(),
            freed: Notify::new(),
        }
    }

    pub(super) fn makes_wait(&self) -> bool {
        self.makes_wait
    }

    /// Adds an event. At the limit it replaces the oldest one, which is counted as lost.
    pub(super) fn push(&self, arrival: Arrival) {
        let share_max = self.capacity.saturating_add(RESERVE);
        let all_max =
            if self.makes_wait { share_max.saturating_mul(SHARES_MAX) } else { self.capacity };
        let mut state = self.state.lock();
        let oldest = if state.events_of(&arrival.from) >= share_max {
            state.events.iter().position(|it| it.from == arrival.from)
        } else {
            (state.events.len() >= all_max).then_some(0)
        };
        let replaced = oldest.and_then(|at| state.remove(at));
        state.lost += u64::from(replaced.is_some());
        let share = state.shares.entry(arrival.from.clone()).or_default();
        share.events += 1;
        share.is_dropping = replaced.is_some();
        state.events.push_back(arrival);
        drop(state);
        self.arrived.notify_one();
    }

    pub(super) fn try_pop(&self) -> Option<Arrival> {
        let arrival = self.state.lock().remove(0)?;
        if self.room(&arrival.from).is_some() {
            self.freed.notify_waiters();
        }
        Some(arrival)
    }

    /// Waits for the next event. Cancel safe.
    pub(super) async fn pop(&self) -> Arrival {
        loop {
            if let Some(arrival) = self.try_pop() {
                return arrival;
            }
            self.arrived.notified().await;
        }
    }

    /// Returns how many more events of a node fit, or `None` if they exceed the capacity already.
    pub(super) fn room(&self, node: &str) -> Option<usize> {
        self.capacity.checked_sub(self.state.lock().events_of(node))
    }

    /// Waits until the events of a node do not exceed the capacity.
    pub(super) async fn until_room(&self, node: &str) {
        loop {
            let freed = self.freed.notified();
            if self.room(node).is_some() {
                return;
            }
            freed.await;
        }
    }

    pub(super) fn is_dropping(&self, node: &str) -> bool {
        self.state.lock().shares.get(node).is_some_and(|it| it.is_dropping)
    }

    pub(super) fn clear(&self) {
        let _dropped = std::mem::take(&mut *self.state.lock());
        self.freed.notify_waiters();
    }

    pub(super) fn lost(&self) -> u64 {
        self.state.lock().lost
    }
}

impl State {
    fn events_of(&self, node: &str) -> usize {
        self.shares.get(node).map_or(0, |it| it.events)
    }

    fn remove(&mut self, at: usize) -> Option<Arrival> {
        let arrival = self.events.remove(at)?;
        match self.shares.get_mut(&arrival.from) {
            Some(share) if share.events > 1 => share.events -= 1,
            _ => _ = self.shares.remove(&arrival.from),
        }
        Some(arrival)
    }
}
