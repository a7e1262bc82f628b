//! The timers of entities. They are data, so that they can move to another node.

use std::collections::BTreeMap;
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
    by_key: Map<E::Key, Vec<Numbered<E::Message>>>,
    /// The shard and the key of each timer, by its time and its number.
    by_time: BTreeMap<(Instant, u64), (u16, E::Key)>,
    count: u64,
}

/// A timer, and a number that orders equal times.
type Numbered<M> = (Timer<M>, u64);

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
    /// Applies the change to the timers of an entity that has left its worker.
    pub(super) fn apply(self, timers: &mut Vec<Timer<M>>) {
        let (Self::Set(Timer { name, .. }) | Self::Cancel(name)) = &self;
        timers.retain(|timer| timer.name != *name);
        if let Self::Set(timer) = self {
            timers.push(timer);
        }
    }
}

impl<E: AsyncEntity> Timers<E> {
    pub(super) fn new(seed: Seed) -> Self {
        Self { by_key: Map::with_hasher(seed), by_time: BTreeMap::new(), count: 0 }
    }

    /// Returns the time of the earliest timer.
    pub(super) fn next(&self) -> Option<Instant> {
        self.by_time.first_key_value().map(|((due, _), _)| *due)
    }

    pub(super) fn has(&self, key: &E::Key) -> bool {
        self.by_key.contains_key(key)
    }

    pub(super) fn change(&mut self, shard: u16, key: &E::Key, change: TimerChange<E::Message>) {
        match change {
            TimerChange::Cancel(name) => contained::discard(self.remove(key, &name)),
            TimerChange::Set(timer) => {
                contained::discard(self.remove(key, &timer.name));
                self.count += 1;
                self.by_time.insert((timer.due, self.count), (shard, key.clone()));
                let timers = self.by_key.entry(key.clone());
                timers.or_insert_with(|| Vec::with_capacity(1)).push((timer, self.count));
            }
        }
    }

    /// Removes and returns all timers of an entity.
    pub(super) fn take(&mut self, key: &E::Key) -> Vec<Timer<E::Message>> {
        let timer = |(timer, number): (Timer<_>, _)| {
            self.by_time.remove(&(timer.due, number));
            timer
        };
        self.by_key.remove(key).into_iter().flatten().map(timer).collect()
    }

    /// Fires the earliest timer if it is due. There is no letter if the last tick is still queued.
    pub(super) fn fire(&mut self, now: Instant) -> Option<Fired<E>> {
        let first = self.by_time.first_entry().filter(|first| first.key().0 <= now)?;
        let ((_, number), (shard, key)) = first.remove_entry();
        let Timer { name, due, payload } = self.remove_if(&key, |it| it.1 == number)?;
        let letter = match payload {
            Payload::Once(message) => Some(message.map(|it| Letter::new(it, None)).ok_or(())),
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

    fn remove(&mut self, key: &E::Key, name: &str) -> Option<Timer<E::Message>> {
        self.remove_if(key, |(timer, _)| timer.name == name)
    }

    fn remove_if(
        &mut self,
        key: &E::Key,
        is_it: impl Fn(&Numbered<E::Message>) -> bool,
    ) -> Option<Timer<E::Message>> {
        let timers = self.by_key.get_mut(key)?;
        let (timer, number) = timers.remove(timers.iter().position(is_it)?);
        if timers.is_empty() {
            self.by_key.remove(key);
        }
        self.by_time.remove(&(timer.due, number));
        Some(timer)
    }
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
