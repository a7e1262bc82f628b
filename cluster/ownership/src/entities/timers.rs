//! The timers of entities. They are data, so that they can move to another node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;
use umbel_actors::__private::{FAR_OFF, after};
use umbel_actors::codec::{self, EncodeError};
use umbel_actors::supervision::__private::contained;

use super::key::{AnyKey, SharedKey};
use super::map::{Map, Seed};
use super::message::{BoxedMessage, Decode, Envelope};

/// Maximum length of the encoded message of an interval.
const TICK_BYTES_MAX: usize = 1 << 20;

/// The timers of all entities of a worker.
pub(super) struct Timers {
    /// A number for each entity that has a timer. Keys need not be ordered, and may be large.
    ids: Map<SharedKey, u64>,
    /// The position of each timer, by the number of its entity and its name.
    by_name: BTreeMap<(u64, String), Position>,
    by_time: BTreeMap<Position, Scheduled>,
    count: u64,
}

/// The time of a timer, and a number that orders equal times.
type Position = (Instant, u64);

/// A timer in a worker, with the shard and the key of its entity.
struct Scheduled {
    shard: u16,
    key: SharedKey,
    timer: Timer,
}

/// A timer outside a worker.
#[derive(Serialize, Deserialize)]
pub(super) struct Timer {
    name: String,
    #[serde(with = "remaining")]
    due: Instant,
    payload: Payload,
}

#[derive(Serialize, Deserialize)]
enum Payload {
    /// `None` if the message came from a version of the program that this one cannot read, or would
    /// have arrived changed.
    Once(#[serde(serialize_with = "if_intact")] Option<Content>),
    Every {
        period: Duration,
        encoded: Vec<u8>,
        /// Alive while the last tick is in the queue.
        #[serde(skip)]
        tick: Weak<()>,
    },
}

/// The message of a timer. It moves as bytes of its own, so a node that cannot read it still reads the entity's state.
enum Content {
    Decoded(BoxedMessage),
    /// The form in which the message arrives, until [`Timer::decode`].
    Encoded(Vec<u8>),
}

/// A request of an entity, which takes effect at the end of its turn.
pub(super) enum TimerChange {
    Set(Timer),
    Cancel(String),
}

impl Timer {
    pub(super) fn once(name: String, delay: Duration, message: BoxedMessage) -> Self {
        Self { name, due: after(delay), payload: Payload::Once(Some(Content::Decoded(message))) }
    }

    pub(super) fn every(
        name: String,
        period: Duration,
        message: &impl umbel_actors::RemoteMessage,
    ) -> Result<Self, EncodeError> {
        let period = period.max(Duration::from_millis(1));
        let mut encoded = Vec::new();
        codec::encode_message(message, &mut encoded, TICK_BYTES_MAX)?;
        let payload = Payload::Every { period, encoded, tick: Weak::new() };
        Ok(Self { name, due: after(period), payload })
    }

    /// Decodes the message of a timer that has arrived.
    pub(super) fn decode(&mut self, decode: Decode) {
        if let Payload::Once(Some(Content::Encoded(bytes))) = &self.payload {
            self.payload = Payload::Once(decode(bytes).ok().map(Content::Decoded));
        }
    }
}

impl TimerChange {
    pub(super) fn name(&self) -> &str {
        let (Self::Set(Timer { name, .. }) | Self::Cancel(name)) = self;
        name
    }

    /// Applies changes to the timers of an entity that has left its worker.
    pub(super) fn apply(changes: Vec<Self>, timers: &mut Vec<Timer>) {
        if changes.is_empty() {
            return;
        }
        // The last change of each name decides.
        let mut decided = BTreeSet::new();
        for change in std::mem::take(timers).into_iter().map(Self::Set).chain(changes).rev() {
            if decided.insert(change.name().to_owned())
                && let Self::Set(timer) = change
            {
                timers.push(timer);
            }
        }
        timers.reverse();
    }
}

impl Timers {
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

    pub(super) fn has(&self, key: &dyn AnyKey) -> bool {
        self.ids.contains_key(key)
    }

    pub(super) fn apply(&mut self, shard: u16, key: &dyn AnyKey, changes: Vec<TimerChange>) {
        for change in changes {
            self.change(shard, key, change);
        }
    }

    pub(super) fn change(&mut self, shard: u16, key: &dyn AnyKey, change: TimerChange) {
        let replaced = match change {
            TimerChange::Cancel(name) => self.forget(key, name),
            TimerChange::Set(timer) => {
                self.count += 1;
                let key =
                    self.ids.get_key_value(key).map_or_else(|| key.to_shared(), |it| it.0.clone());
                let id = *self.ids.entry(key.clone()).or_insert(self.count);
                let name = timer.name.clone();
                let position = (timer.due, self.count);
                self.by_time.insert(position, Scheduled { shard, key, timer });
                self.by_name.insert((id, name), position)
            }
        };
        contained::discard(replaced.and_then(|position| self.by_time.remove(&position)));
    }

    /// Makes a timer due again whose message was not handled.
    pub(super) fn restore(
        &mut self,
        shard: u16,
        key: &dyn AnyKey,
        name: String,
        message: BoxedMessage,
    ) {
        let timer = match self.forget(key, name.clone()).and_then(|it| self.by_time.remove(&it)) {
            Some(interval) => {
                contained::discard(message);
                Timer { due: Instant::now(), ..interval.timer }
            }
            None => Timer::once(name, Duration::ZERO, message),
        };
        self.change(shard, key, TimerChange::Set(timer));
    }

    /// Removes and returns all timers of an entity, in the order of their times.
    pub(super) fn take(&mut self, key: &dyn AnyKey) -> Vec<Timer> {
        let Some(id) = self.ids.remove(key) else { return Vec::new() };
        let names = self.by_name.extract_if(names_of(id), |_, _| true);
        let mut positions: Vec<_> = names.map(|(_, position)| position).collect();
        positions.sort_unstable();
        positions.iter().filter_map(|position| Some(self.by_time.remove(position)?.timer)).collect()
    }

    /// Fires the earliest timer if it is due.
    pub(super) fn fire(&mut self, now: Instant, decode: Decode) -> Option<Fired> {
        let first = self.by_time.first_entry().filter(|first| first.key().0 <= now)?;
        let Scheduled { shard, key, timer: Timer { name, due, payload } } = first.remove();
        let firing = match payload {
            Payload::Once(message) => {
                self.forget(&*key, name.clone());
                match message {
                    Some(Content::Decoded(message)) => {
                        Firing::Message(message, Envelope::new(None))
                    }
                    _ => Firing::Undecodable,
                }
            }
            Payload::Every { period, encoded, tick } => {
                let is_taken = tick.strong_count() == 0;
                let token = tick.upgrade().unwrap_or_default();
                let tick = Arc::downgrade(&token);
                let firing = match is_taken.then(|| decode(&encoded)) {
                    Some(Ok(message)) => Firing::Message(
                        message,
                        Envelope { tick: Some(token), ..Envelope::new(None) },
                    ),
                    Some(Err(_)) => Firing::Undecodable,
                    None => Firing::Skipped,
                };
                // Ticks that were missed are left out.
                let next = due + period.min(FAR_OFF);
                let due = if next > now { next } else { after(period) };
                let payload = Payload::Every { period, encoded, tick };
                self.change(
                    shard,
                    &*key,
                    TimerChange::Set(Timer { name: name.clone(), due, payload }),
                );
                firing
            }
        };
        Some(Fired { shard, key, name, firing })
    }

    /// Removes the name of a timer, and returns its position.
    fn forget(&mut self, key: &dyn AnyKey, name: String) -> Option<Position> {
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
pub(super) struct Fired {
    pub(super) shard: u16,
    pub(super) key: SharedKey,
    pub(super) name: String,
    pub(super) firing: Firing,
}

/// The result of a timer.
pub(super) enum Firing {
    Message(BoxedMessage, Envelope),
    Undecodable,
    /// The last tick is still in the queue.
    Skipped,
}

/// Leaves out a message that would arrive changed, because an error would also lose the entity's state.
fn if_intact<S: Serializer>(content: &Option<Content>, to: S) -> Result<S::Ok, S::Error> {
    if let Some(Content::Decoded(message)) = content
        && let Err(why) = message.check_intact()
    {
        tracing::warn!(
            target: "umbel", name = message.name(), %why,
            "the message of a timer cannot move, and becomes a dead letter when it is due"
        );
        return to.serialize_none();
    }
    content.serialize(to)
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Decoded(message) => message.encode().map_err(S::Error::custom)?.serialize(to),
            Self::Encoded(bytes) => bytes.serialize(to),
        }
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Vec::deserialize(from).map(Self::Encoded)
    }
}

/// Encodes an instant as the time that remains, because nodes share no clock.
mod remaining {
    use super::*;

    pub(super) fn serialize<S: Serializer>(due: &Instant, to: S) -> Result<S::Ok, S::Error> {
        due.saturating_duration_since(Instant::now()).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Instant, D::Error> {
        Duration::deserialize(from).map(after)
    }
}
