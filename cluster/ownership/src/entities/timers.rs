//! The timers of entities. They are data, so that they can move to another node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel_actors::RemoteMessage;
use umbel_actors::codec::{self, EncodeError, Limits};
use umbel_actors::supervision::__private::contained;

use super::map::{Map, Seed};
use super::queue::Letter;
use super::{AsyncEntity, parcel};

/// The longest delay. An `Instant` cannot be arbitrarily far ahead.
const DELAY_MAX: Duration = Duration::from_secs(30 * 365 * 86_400);

/// Maximum length of the encoded message of an interval.
const TICK_BYTES_MAX: usize = 1 << 20;

/// The timers of all entities of a worker.
pub(super) struct Timers<E: AsyncEntity> {
    /// A number for each entity that has a timer. Keys need not be ordered, and may be large.
    ids: Map<E::Key, u64>,
    /// The position of each timer, by the number of its entity and its name.
    by_name: BTreeMap<(u64, String), Position>,
    by_time: BTreeMap<Position, Scheduled<E>>,
    count: u64,
}

/// The time of a timer, and a number that orders equal times.
type Position = (Instant, u64);

/// A timer in a worker, with the shard and the key of its entity.
struct Scheduled<E: AsyncEntity> {
    shard: u16,
    key: E::Key,
    timer: Timer<E::Message>,
}

/// A timer outside a worker.
#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "M: Serialize", deserialize = "M: DeserializeOwned"))]
pub(super) struct Timer<M> {
    name: String,
    #[serde(with = "remaining")]
    due: Instant,
    payload: Payload<M>,
}

#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "M: Serialize", deserialize = "M: DeserializeOwned"))]
enum Payload<M> {
    /// `None` if the message came from a version of the program that this one cannot read.
    Once(#[serde(with = "apart")] Option<M>),
    Every {
        period: Duration,
        encoded: Vec<u8>,
        /// Alive while the last tick is in the queue.
        #[serde(skip)]
        tick: Weak<()>,
    },
}

/// A wish of an entity, which takes effect at the end of its turn.
pub(super) enum TimerChange<M> {
    Set(Timer<M>),
    Cancel(String),
}

impl<M: RemoteMessage> Timer<M> {
    pub(super) fn once(name: String, delay: Duration, message: M) -> Self {
        Self { name, due: after(delay), payload: Payload::Once(Some(message)) }
    }

    pub(super) fn every(name: String, period: Duration, message: &M) -> Result<Self, EncodeError> {
        let (period, mut encoded) = (period.max(Duration::from_millis(1)), Vec::new());
        codec::encode(message, &mut encoded, TICK_BYTES_MAX)?;
        let payload = Payload::Every { period, encoded, tick: Weak::new() };
        Ok(Self { name, due: after(period), payload })
    }
}

impl<M> TimerChange<M> {
    /// Applies changes to the timers of an entity that has left its worker.
    pub(super) fn apply(changes: Vec<Self>, timers: &mut Vec<Timer<M>>) {
        if changes.is_empty() {
            return;
        }
        // The last change of each name decides.
        let mut decided = BTreeSet::new();
        for change in std::mem::take(timers).into_iter().map(Self::Set).chain(changes).rev() {
            let (Self::Set(Timer { name, .. }) | Self::Cancel(name)) = &change;
            if decided.insert(name.clone())
                && let Self::Set(timer) = change
            {
                timers.push(timer);
            }
        }
        timers.reverse();
    }
}

impl<E: AsyncEntity> Timers<E> {
    pub(super) fn new(seed: Seed) -> Self {
        Self {
            ids: Map::with_hasher(seed),
            by_name: BTreeMap::new(),
            by_time: BTreeMap::new(),
            count: 0,
        }
    }

    /// Returns the time of the earliest timer.
    pub(super) fn next(&self) -> Option<Instant> {
        self.by_time.first_key_value().map(|((due, _), _)| *due)
    }

    pub(super) fn has(&self, key: &E::Key) -> bool {
        self.ids.contains_key(key)
    }

    pub(super) fn change(&mut self, shard: u16, key: &E::Key, change: TimerChange<E::Message>) {
        let replaced = match change {
            TimerChange::Cancel(name) => self.forget(key, name),
            TimerChange::Set(timer) => {
                self.count += 1;
                let id = *self.ids.entry(key.clone()).or_insert(self.count);
                let (name, position) = (timer.name.clone(), (timer.due, self.count));
                self.by_time.insert(position, Scheduled { shard, key: key.clone(), timer });
                self.by_name.insert((id, name), position)
            }
        };
        contained::discard(replaced.and_then(|position| self.by_time.remove(&position)));
    }

    /// Removes and returns all timers of an entity, in the order of their times.
    pub(super) fn take(&mut self, key: &E::Key) -> Vec<Timer<E::Message>> {
        let Some(id) = self.ids.remove(key) else { return Vec::new() };
        let names = self.by_name.extract_if(names_of(id), |_, _| true);
        let mut positions: Vec<_> = names.map(|(_, position)| position).collect();
        positions.sort_unstable();
        positions.iter().filter_map(|position| Some(self.by_time.remove(position)?.timer)).collect()
    }

    /// Fires the earliest timer if it is due. There is no letter if the last tick is still queued.
    pub(super) fn fire(&mut self, now: Instant) -> Option<Fired<E>> {
        let first = self.by_time.first_entry().filter(|first| first.key().0 <= now)?;
        let Scheduled { shard, key, timer: Timer { name, due, payload } } = first.remove();
        let letter = match payload {
            Payload::Once(message) => {
                self.forget(&key, name);
                Some(message.map(|it| Letter::new(it, None)).ok_or(()))
            }
            Payload::Every { period, encoded, tick } => {
                let is_taken = tick.strong_count() == 0;
                let token = tick.upgrade().unwrap_or_default();
                let tick = Arc::downgrade(&token);
                let letter = is_taken.then(|| {
                    let message = contained::run(|| codec::decode(&encoded, Limits::default()));
                    let message = message.map_err(drop)?.map_err(drop)?;
                    Ok(Letter { _tick: Some(token), ..Letter::new(message, None) })
                });
                // Ticks that were missed are left out.
                let next = due + period.min(DELAY_MAX);
                let due = if next > now { next } else { after(period) };
                let payload = Payload::Every { period, encoded, tick };
                self.change(shard, &key, TimerChange::Set(Timer { name, due, payload }));
                letter
            }
        };
        Some(Fired { shard, key, letter })
    }

    /// Removes the name of a timer, and returns its position.
    fn forget(&mut self, key: &E::Key, name: String) -> Option<Position> {
        let id = *self.ids.get(key)?;
        let position = self.by_name.remove(&(id, name))?;
        if self.by_name.range(names_of(id)).next().is_none() {
            self.ids.remove(key);
        }
        Some(position)
    }
}

/// Returns the range of all names of one entity.
fn names_of(id: u64) -> Range<(u64, String)> {
    (id, String::new())..(id + 1, String::new())
}

/// A timer that was due.
pub(super) struct Fired<E: AsyncEntity> {
    pub(super) shard: u16,
    pub(super) key: E::Key,
    /// An error if the message cannot be decoded.
    pub(super) letter: Option<Result<Letter<E::Message>, ()>>,
}

/// Returns the time after a delay of any length.
pub(super) fn after(delay: Duration) -> Instant {
    Instant::now() + delay.min(DELAY_MAX)
}

/// Encodes a message as bytes of its own. A node that cannot read it still reads the entity's state.
mod apart {
    use serde::ser::Error as _;
    use serde::{Deserializer, Serializer};

    use super::*;

    pub(super) fn serialize<M: Serialize, S: Serializer>(
        message: &Option<M>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        message.as_ref().map(parcel::encode).transpose().map_err(S::Error::custom)?.serialize(to)
    }

    pub(super) fn deserialize<'de, M: DeserializeOwned, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<M>, D::Error> {
        Ok(Option::<Vec<u8>>::deserialize(from)?.and_then(|bytes| parcel::decode(&bytes).ok()))
    }
}

/// Encodes an instant as the time that remains, because nodes share no clock.
mod remaining {
    use serde::{Deserializer, Serializer};

    use super::*;

    pub(super) fn serialize<S: Serializer>(due: &Instant, to: S) -> Result<S::Ok, S::Error> {
        due.saturating_duration_since(Instant::now()).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Instant, D::Error> {
        Duration::deserialize(from).map(after)
    }
}
