//! The numbers of one type of entities on one node.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use umbel_actors::__private::rendezvous;

use super::key::{AnyKey, SharedKey};
use super::map::{Map, Seed};
use crate::holding::census::{Census, HotKey, Totals};

/// Number of hottest keys that a census names.
const HOTTEST: usize = 10;

/// One message in so many is counted for its key.
const SAMPLE: u64 = 16;

/// Number of sampled keys at which those with the fewest samples are forgotten.
const SAMPLED_MAX: usize = 512;

/// The place to which the workers of a type write their numbers.
#[derive(Default)]
pub(super) struct Ledger {
    pub(super) totals: Mutex<Totals>,
    workers: Mutex<BTreeMap<u64, Census>>,
    /// Number of late entities, which have left their workers and not yet this node.
    pub(super) late: AtomicU64,
    /// Number of messages in their queues.
    pub(super) late_queued: AtomicU64,
}

/// A worker's count of messages. Dropping it removes the worker from the ledger.
pub(super) struct Sampler {
    /// The id of the worker's actor.
    pub(super) worker: u64,
    ledger: Arc<Ledger>,
    messages: u64,
    /// The value of `messages` at the last census.
    published: u64,
    /// By the hashes of their keys.
    samples: Map<u64, Samples>,
}

/// The samples of one key.
struct Samples {
    count: u64,
    /// Kept from the second sample on. A single one is chance, and not worth an allocation.
    key: Option<SharedKey>,
}

/// The queue of a busy entity, as a census sees it.
pub(super) struct Backlog<'a> {
    pub(super) key: &'a SharedKey,
    pub(super) len: u64,
    pub(super) is_full: bool,
}

impl Ledger {
    pub(super) fn census(&self) -> Census {
        let [busy, queued] = [&self.late, &self.late_queued].map(|it| it.load(Ordering::Relaxed));
        let totals = *self.totals.lock();
        let mut sum = Census { entities: busy, busy, queued, totals, ..Census::default() };
        for (worker, part) in self.workers.lock().iter() {
            sum.entities += part.entities;
            sum.busy += part.busy;
            sum.queued += part.queued;
            sum.full += part.full;
            sum.workers.push((*worker, part.queued));
            sum.hottest.extend_from_slice(&part.hottest);
        }
        sum.hottest.sort_by_key(|it| Reverse((it.queued, it.per_second)));
        sum.hottest.truncate(HOTTEST);
        sum
    }
}

impl Sampler {
    pub(super) fn new(ledger: Arc<Ledger>, seed: Seed) -> Self {
        Self { worker: 0, ledger, messages: 0, published: 0, samples: Map::with_hasher(seed) }
    }

    #[inline]
    pub(super) fn count(&mut self, key: &dyn AnyKey) {
        self.messages += 1;
        if rendezvous::mixed(self.messages).is_multiple_of(SAMPLE) {
            self.sample(key);
        }
    }

    /// Counts a key by the algorithm of Misra and Gries, which finds the frequent ones in little memory.
    fn sample(&mut self, key: &dyn AnyKey) {
        let hash = key.hash_or_zero();
        if let Some(samples) = self.samples.get_mut(&hash) {
            samples.count += 1;
            samples.key.get_or_insert_with(|| key.to_shared());
        } else if self.samples.len() < SAMPLED_MAX {
            self.samples.insert(hash, Samples { count: 1, key: None });
        } else {
            self.samples.retain(|_, Samples { count, .. }| {
                *count -= 1;
                *count > 0
            });
        }
    }

    /// Writes the worker's census, and begins the next second.
    pub(super) fn publish<'a>(&mut self, idle: usize, queues: impl Iterator<Item = Backlog<'a>>) {
        let mut census = Census { entities: idle as u64, ..Census::default() };
        let mut keys = Vec::new();
        for queue in queues {
            census.busy += 1;
            census.queued += queue.len;
            census.full += u64::from(queue.is_full);
            if queue.len > 0 {
                let hash = queue.key.hash_or_zero();
                let samples = self.samples.remove(&hash).map_or(0, |it| it.count);
                keys.push((queue.len, samples, queue.is_full, queue.key));
            }
        }
        census.entities += census.busy;
        let frequent = self.samples.values().filter(|it| it.count > 1);
        keys.extend(frequent.filter_map(|it| Some((0, it.count, false, it.key.as_ref()?))));
        keys.sort_by_key(|(queued, samples, ..)| Reverse((*queued, *samples)));
        let hot = |(queued, samples, is_full, key): (_, u64, _, &SharedKey)| HotKey {
            key: key.describe(),
            queued,
            is_full,
            per_second: samples * SAMPLE,
        };
        census.hottest = keys.into_iter().take(HOTTEST).map(hot).collect();
        self.samples.clear();
        self.ledger.workers.lock().insert(self.worker, census);
        self.add_messages();
    }

    fn add_messages(&mut self) {
        self.ledger.totals.lock().messages += self.messages - self.published;
        self.published = self.messages;
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.ledger.workers.lock().remove(&self.worker);
        self.add_messages();
    }
}
