//! The encoding of a state that moves. It has names, so that a new version can change its fields.

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::codec::__private::{EncodedState, decode_state, encode_state};

use super::encoding::{VALUE_BYTES_MAX, guarded};

pub(super) const NO_CODEC: &str = "this node lacks the option `move_states`";

/// The functions that encode and decode the state of an entity.
pub(super) struct StateCodec<E> {
    pub(super) write: fn(&E) -> Result<Vec<u8>, String>,
    pub(super) read: fn(&[u8]) -> Result<E, String>,
}

impl<E: Serialize + DeserializeOwned> StateCodec<E> {
    pub(super) fn new() -> Self {
        Self { write, read: |bytes| guarded(|| decode_state(bytes)) }
    }
}

fn write<E: Serialize + DeserializeOwned>(state: &E) -> Result<Vec<u8>, String> {
    // The encoder drops copies of the state, and the user's `Drop` may panic.
    let EncodedState { bytes, doubt } = guarded(|| encode_state(state, VALUE_BYTES_MAX))?;
    if let Some(why) = doubt {
        tracing::warn!(
            target: "umbel", state = std::any::type_name::<E>(), %why,
            "a moving state may arrive changed"
        );
    }
    Ok(bytes)
}
