//! The encoding of a user's values outside a message. serde's code for them may panic.

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::codec::{self, Limits};
use umbel_actors::supervision::__private::contained;

/// Maximum length of an encoded value. It fits into the largest message that a link takes by default.
pub(super) const VALUE_BYTES_MAX: usize = 63 << 20;

/// Encodes a record, by position.
pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    guarded(|| codec::encode(value, &mut bytes, VALUE_BYTES_MAX)).map(|()| bytes)
}

/// Encodes a key by position, unless it would be read as another one.
pub(super) fn encode_key<K: Serialize + DeserializeOwned>(key: &K) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    guarded(|| codec::encode_front(&(), key, |_, _| Ok(()), &mut bytes, VALUE_BYTES_MAX))
        .map(|()| bytes)
}

/// Encodes a message, with names if it needs them.
pub(super) fn encode_value<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    guarded(|| codec::encode_message(value, &mut bytes, VALUE_BYTES_MAX)).map(|()| bytes)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    guarded(|| codec::decode_message(bytes, Limits::default()))
}

/// Runs a conversion, and returns its error or its panic as text.
pub(super) fn guarded<T, X: ToString>(convert: impl FnOnce() -> Result<T, X>) -> Result<T, String> {
    contained::run(|| convert().map_err(|why| why.to_string())).flatten()
}
