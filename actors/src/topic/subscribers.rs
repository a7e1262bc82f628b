//! The subscribers of one topic.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

use super::queue::Queue;
use crate::system::MAILBOX_CAPACITY;

/// The subscribers of a topic, in the order of their ids.
///
/// A subscriber that leaves keeps its position until half of the positions are vacant. So leaving
/// moves no other subscriber, and a delivery can continue from an id.
pub(super) struct SubscriberList<T> {
    pub(super) entries: Vec<Subscriber<T>>,
    vacant: usize,
}

pub(super) struct Subscriber<T> {
    pub(super) id: u64,
    /// `None` when the subscriber has left.
    pub(super) receiver: Option<Receiver<T>>,
    /// The number of messages that the subscriber must take in a row before publishers wait for it again.
    pub(super) behind: u32,
}

pub(super) enum Receiver<T> {
    Queue(Arc<Queue<T>>),
    Actor(Box<dyn Fn(Forward<T>) -> Forwarded + Send>, Arc<LossCount>),
}

/// A message of an actor, as the subscriber's closure has made it from a publication.
pub(super) type Mapped = Box<dyn Any + Send>;

/// A message to send to an actor.
pub(super) enum Forward<T> {
    New(T),
    Again(Mapped),
}

/// The outcome of a send to an actor.
pub(super) enum Forwarded {
    Taken,
    Full(Mapped),
    Lost,
    /// The actor has ended for good.
    Gone,
}

impl<T> SubscriberList<T> {
    pub(super) fn new() -> Self {
        Self { entries: Vec::new(), vacant: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.vacant
    }

    /// Adds a subscriber, whose id must be the highest so far.
    pub(super) fn push(&mut self, id: u64, receiver: Receiver<T>) {
        // Many topics have a single subscriber.
        self.entries.reserve_exact(usize::from(self.entries.is_empty()));
        self.entries.push(Subscriber { id, receiver: Some(receiver), behind: 0 });
    }

    /// Returns the position of a subscriber, or else that of the next one.
    pub(super) fn position(&self, id: u64) -> Result<usize, usize> {
        let Some((first, last)) = self.entries.first().zip(self.entries.last()) else {
            return Err(0);
        };
        // Ids are distinct, so their distances bound the position. Each probe of a long list misses the cache.
        let len = self.entries.len() as u64;
        let start = (len - 1).saturating_sub(last.id.saturating_sub(id)) as usize;
        let end = id.saturating_sub(first.id).min(len - 1) as usize;
        let found = self.entries[start..=end].binary_search_by_key(&id, |it| it.id);
        found.map(|it| start + it).map_err(|it| start + it)
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<Receiver<T>> {
        let position = self.position(id).ok()?;
        let receiver = self.entries[position].receiver.take()?;
        self.vacant += 1;
        if self.vacant > self.len() {
            self.entries.retain(|it| it.receiver.is_some());
            self.entries.shrink_to(2 * self.entries.len());
            self.vacant = 0;
        }
        Some(receiver)
    }
}

impl<T> Receiver<T> {
    /// Returns the number of messages that the subscriber must take in a row after a loss to count
    /// as keeping up. It is not enough to empty the queue once.
    pub(super) fn recovery(&self) -> u32 {
        let capacity = match self {
            Self::Queue(queue) => queue.capacity.max(MAILBOX_CAPACITY),
            Self::Actor(..) => MAILBOX_CAPACITY,
        };
        u32::try_from(2 * capacity).unwrap_or(u32::MAX)
    }

    pub(super) fn lost(&self) -> &LossCount {
        match self {
            Self::Queue(queue) => &queue.lost,
            Self::Actor(_, lost) => lost,
        }
    }
}

impl<T> Drop for Receiver<T> {
    /// Ends the subscription, so that its reader does not wait for a topic that no longer exists.
    fn drop(&mut self) {
        if let Self::Queue(queue) = self {
            queue.close();
        }
    }
}

/// A number of losses, for whose rise a task can wait.
#[derive(Debug, Default)]
pub struct LossCount {
    count: AtomicU64,
    risen: Notify,
}

impl LossCount {
    /// Returns the number.
    pub fn get(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    /// Raises the number.
    pub fn add(&self, count: u64) {
        self.count.fetch_add(count, Ordering::SeqCst);
        self.risen.notify_waiters();
    }

    /// Waits until the number exceeds `seen`. Updates `seen`, and returns the difference.
    pub async fn rise(&self, seen: &mut u64) -> u64 {
        loop {
            let risen = self.risen.notified();
            let count = self.get();
            if count > *seen {
                return count - std::mem::replace(seen, count);
            }
            risen.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_equals_that_of_a_search_of_the_whole_list() {
        for subset in 0..256 {
            let ids: Vec<u64> = (0..8).filter(|it| subset >> it & 1 == 1).collect();
            let entries = ids.iter().map(|&id| Subscriber::<()> { id, receiver: None, behind: 0 });
            let list = SubscriberList { entries: entries.collect(), vacant: 0 };
            for id in (0..10).chain([u64::MAX]) {
                assert_eq!(list.position(id), ids.binary_search(&id), "{id} in {ids:?}");
            }
        }
    }
}
