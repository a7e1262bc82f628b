//! The forms in which entities travel to the next holder of their shard.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use umbel_actors::codec::{self, Limits};
use umbel_actors::supervision::__private::contained;

use super::timers::Timer;

/// Maximum length of a parcel. It fits into the largest message that a link takes by default.
pub(super) const PARCEL_BYTES_MAX: usize = 63 << 20;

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
    /// The [encoded state](super::state), if it moves.
    pub(super) state: Option<String>,
    pub(super) timers: Vec<Timer<M>>,
    /// True if the entity has stopped itself, so that a store of keys must forget it.
    pub(super) has_stopped: bool,
}

impl<M> Luggage<M> {
    /// Returns the luggage of an entity that has ended.
    pub(super) fn none(has_stopped: bool) -> Self {
        Self { state: None, timers: Vec::new(), has_stopped }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.is_none() && self.timers.is_empty() && !self.has_stopped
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
pub(super) fn guarded<T, X: ToString>(convert: impl FnOnce() -> Result<T, X>) -> Result<T, String> {
    contained::run(|| convert().map_err(|why| why.to_string())).flatten()
}
