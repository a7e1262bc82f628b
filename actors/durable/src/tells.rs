//! The last tell of each caller to each actor, which the caller's next ask must follow.
//!
//! The caller's node remembers it, so the order outlasts any holder.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::mem::take;
use std::thread::{self, ThreadId};

use parking_lot::Mutex;
use umbel_actors::__private::owned::Guests;

use crate::request::Position;

/// The number of tells in one generation, which then takes about 4 MiB.
const GENERATION_MAX: usize = 100_000;

/// The last tells of this node's callers to the actors of one kind.
///
/// A caller ends without notice, so there are two generations. When the young one is full, the old one is
/// dropped. They are never iterated.
#[derive(Default)]
pub(crate) struct LastTells {
    hasher: RandomState,
    generations: Mutex<[HashMap<Flow, Position>; 2]>,
}

/// The hash of a sender and of an actor's key.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Flow(u64);

/// The code whose calls keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Sender {
    /// An entity, whose turns run on several tasks.
    Entity((u64, u64)),
    /// A task, such as that of an actor.
    Task(tokio::task::Id),
    /// A thread outside all tasks.
    Thread(ThreadId),
}

impl Sender {
    /// Returns the sender that runs on this thread.
    #[must_use]
    pub fn current() -> Self {
        Guests::current()
            .map(Self::Entity)
            .or_else(|| tokio::task::try_id().map(Self::Task))
            .unwrap_or_else(|| Self::Thread(thread::current().id()))
    }
}

impl LastTells {
    /// Returns the flow from the current sender to an actor.
    pub(crate) fn flow(&self, key: &str) -> Flow {
        Flow(self.hasher.hash_one((Sender::current(), key)))
    }

    /// Returns the id of the last mail in a flow, unless an ask has followed it.
    pub(crate) fn get(&self, flow: Flow) -> Option<i64> {
        self.generations.lock().iter().find_map(|it| Some(it.get(&flow)?.id))
    }

    /// Notes a stored tell. It need not be the last one: tells can run side by side, or repeat an old id.
    pub(crate) fn insert(&self, flow: Flow, position: Position) {
        let [young, old] = &mut *self.generations.lock();
        let known = young.remove(&flow).or_else(|| old.remove(&flow));
        if young.len() >= GENERATION_MAX {
            *old = take(young);
        }
        young.insert(flow, known.map_or(position, |it| it.max(position)));
    }

    /// Forgets mail that has had its turn, unless the flow has later mail.
    pub(crate) fn remove(&self, flow: Flow, id: i64) {
        for generation in &mut *self.generations.lock() {
            if generation.get(&flow).is_some_and(|it| it.id == id) {
                generation.remove(&flow);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_tells_are_kept_up_to_the_bound_and_older_ones_are_dropped() {
        let tells = LastTells::default();
        let max = GENERATION_MAX as u64;
        for number in 0..=2 * max {
            tells.insert(Flow(number), Position { version: 1, number, id: 7 });
        }
        let found = [max - 1, max, 2 * max].map(|it| tells.get(Flow(it)));
        assert_eq!(found, [None, Some(7), Some(7)]);
    }
}
