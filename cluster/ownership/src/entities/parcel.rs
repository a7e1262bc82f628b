//! The forms in which entities travel to the next holder of their shard.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use umbel_actors::codec::{self, Limits};
use umbel_actors::supervision::__private::contained;

use super::AsyncEntity;
use super::timers::Timer;

/// Maximum length of a parcel. It fits into the largest message that a link takes by default.
const PARCEL_BYTES_MAX: usize = 63 << 20;

/// The news about one entity that goes ahead of its shard. Variants are only ever appended.
#[derive(Serialize, Deserialize)]
pub(super) enum Parcel<K, L> {
    /// The entity was between two turns.
    Entity(K, L),
    /// The entity is finishing a turn on the previous holder, and follows with its queue.
    Late(K),
    /// The store of keys has not yet learned that the entity has started, or stopped.
    Unsaved(K, bool),
}

/// Everything that an entity takes along, except its queue.
#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "M: Serialize", deserialize = "M: DeserializeOwned"))]
pub(super) struct Luggage<M> {
    /// The state as RON, with the names of its fields, if it moves.
    pub(super) state: Option<String>,
    pub(super) timers: Vec<Timer<M>>,
    /// True if the entity has stopped itself, so that a store of keys must forget it.
    pub(super) has_stopped: bool,
}

/// The functions that encode and decode the state of an entity.
pub(super) struct StateCodec<E: AsyncEntity> {
    pub(super) write: fn(&E) -> Result<String, String>,
    pub(super) read: fn(&str) -> Result<E, String>,
    /// The form without names, which is all that nodes of older releases know.
    pub(super) write_by_order: fn(&Keyed<E>) -> Result<Vec<u8>, String>,
    pub(super) read_by_order: fn(&[u8]) -> Result<Keyed<E>, String>,
}

type Keyed<E> = (<E as AsyncEntity>::Key, E);

impl<M> Luggage<M> {
    /// Returns the luggage of an entity that has ended.
    pub(super) fn none(has_stopped: bool) -> Self {
        Self { state: None, timers: Vec::new(), has_stopped }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.is_none() && self.timers.is_empty() && !self.has_stopped
    }
}

impl<E: AsyncEntity + Serialize + DeserializeOwned> StateCodec<E> {
    pub(super) fn new() -> Self {
        Self {
            write: |state| guarded(|| ron::to_string(state)),
            read: |text| guarded(|| ron::from_str(text)),
            write_by_order: encode,
            read_by_order: decode,
        }
    }
}

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    guarded(|| codec::encode(value, &mut bytes, PARCEL_BYTES_MAX)).map(|()| bytes)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    guarded(|| codec::decode(bytes, Limits::default()))
}

/// Runs serde's code for a type of the user, which may panic.
fn guarded<T, X: ToString>(convert: impl FnOnce() -> Result<T, X>) -> Result<T, String> {
    contained::run(|| convert().map_err(|why| why.to_string())).flatten()
}
