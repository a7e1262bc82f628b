//! The encoding of a state that moves.
//!
//! A state travels as RON, so that a new version can change its fields. But RON takes only identifiers
//! as names, and serde can write a field under another name than it reads. So the sender reads its own
//! text. If that does not restore the state, the state travels *by order*, in the encoding of messages.
//! If it has names there, a new version can still change its fields. A state that both forms would
//! damage moves with a warning, because a refusal would lose all of it.

mod digest;
mod renames;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::codec::__private::keeps_more;
use umbel_actors::codec::{self, EncodeError};
use umbel_actors::supervision::__private::contained;

use super::encoding::{self, VALUE_BYTES_MAX, guarded};
use super::key::Key;

/// The beginning of a state by order, with the version of its format. No RON begins like this.
///
/// Three parts follow, with spaces between them: the digest of the layout, the hexadecimal bytes, and
/// the RON, which may be empty.
const BY_ORDER: &str = "%1 ";

pub(super) const NO_CODEC: &str = "this node lacks the option `move_states`";

const OTHER_LAYOUT: &str =
    "the state travels by the order of its fields, which differ on this node";

/// The functions that encode and decode the state of an entity.
pub(super) struct StateCodec<K, E> {
    pub(super) write: fn(&E) -> Result<String, String>,
    pub(super) read: fn(&str) -> Result<E, String>,
    /// Reads the bare form of [`Handoff::States`](crate::holding::inbox::Handoff::States).
    pub(super) read_bare: ReadBare<K, E>,
}

type ReadBare<K, E> = fn(&[u8]) -> Result<(K, E), String>;

impl<K: Key, E: Serialize + DeserializeOwned> StateCodec<K, E> {
    pub(super) fn new() -> Self {
        Self {
            // Both functions drop copies of the state, and the user's `Drop` may panic.
            write: |state| guarded(|| write(state)),
            read: |text| guarded(|| read(text)),
            read_bare: encoding::decode,
        }
    }
}

fn write<T: Serialize + DeserializeOwned>(state: &T) -> Result<String, String> {
    let written = guarded(|| ron::to_string(state));
    let text = written.as_deref().ok().filter(|text| text.len() <= VALUE_BYTES_MAX);
    let is_same = |copy: &T| digest::of_value(copy) == digest::of_value(state);
    let by_name = text.and_then(|text| guarded(|| ron::from_str::<T>(text)).ok());
    if by_name.as_ref().is_some_and(is_same) {
        return written;
    }
    let Some((head, by_order)) = write_by_order(state) else { return written };
    let text = text.unwrap_or_default();
    // Some states differ after any round trip, for example if they write the age of an instant or a field that they
    // do not read. They travel by order only if that restores a part or a renamed field that RON does not.
    if let Some(by_name) = &by_name
        && !is_same(&by_order)
        && !keeps_more(state, &by_order, by_name)
        && (renames::read::<T>(text).is_none()
            || digest::of_value(by_name) == digest::of_value(&by_order))
    {
        return written;
    }
    Ok(if head.len() + text.len() <= VALUE_BYTES_MAX { head + text } else { head })
}

/// Returns the form by order without its RON, and the copy that a receiver would read.
fn write_by_order<T: Serialize + DeserializeOwned>(state: &T) -> Option<(String, T)> {
    let bytes = guarded(|| encode(state)).ok()?;
    let copy = encoding::decode(&bytes).ok()?;
    Some((format!("{BY_ORDER}{} {} ", digest::of_layout(&copy)?, hex::encode(bytes)), copy))
}

/// Encodes a state as a message, also if such a message would be refused as damaged.
fn encode<T: Serialize + DeserializeOwned>(state: &T) -> Result<Vec<u8>, EncodeError> {
    let mut bytes = Vec::new();
    let bytes_max = VALUE_BYTES_MAX / 2 - 1;
    match codec::encode_message(state, &mut bytes, bytes_max) {
        Err(EncodeError::Unencodable(why)) => {
            codec::encode_with_names(state, &mut bytes, bytes_max)?;
            tracing::warn!(
                target: "umbel", state = std::any::type_name::<T>(), %why,
                "a moving state may arrive changed"
            );
        }
        encoded => encoded?,
    }
    Ok(bytes)
}

fn read<T: Serialize + DeserializeOwned>(state: &str) -> Result<T, String> {
    let Some((layout, bytes, text)) = split(state) else { return read_by_name(state) };
    if let Some(state) = codec::decode_named_state(&bytes) {
        return state.map_err(|why| why.to_string());
    }
    if let Ok(state) = encoding::decode(&bytes)
        && digest::of_layout(&state) == Some(layout)
    {
        return Ok(state);
    }
    // This version may read the names that the sender's version only wrote.
    let state = read_by_name(text).map_err(|_| OTHER_LAYOUT)?;
    tracing::warn!(
        target: "umbel", state = std::any::type_name::<T>(),
        "a moved state may lack fields: its type has changed, and its sender could not read it by name"
    );
    Ok(state)
}

/// Reads RON. It can have names that the state only writes, if the form by order has failed.
fn read_by_name<T: Serialize + DeserializeOwned>(text: &str) -> Result<T, String> {
    let writes_text = |state: &T| ron::to_string(state).is_ok_and(|it| words(&it) == words(text));
    let plain = ron::from_str(text).map_err(|why| why.to_string());
    match contained::run(|| renames::read(text).filter(writes_text)) {
        Ok(Some(guessed)) if !plain.as_ref().is_ok_and(writes_text) => Ok(guessed),
        _ => plain,
    }
}

/// Returns the pieces of RON between its brackets and commas. They are sorted, because each hash map has
/// its own order.
fn words(text: &str) -> Vec<&str> {
    let mut words: Vec<_> = text.split([',', '(', ')', '[', ']', '{', '}']).collect();
    words.sort_unstable();
    words
}

/// Returns the three parts of a state by order.
fn split(state: &str) -> Option<(u64, Vec<u8>, &str)> {
    let (layout, rest) = state.strip_prefix(BY_ORDER)?.split_once(' ')?;
    let (bytes, text) = rest.split_once(' ')?;
    Some((layout.parse().ok()?, hex::decode(bytes).ok()?, text))
}

#[cfg(test)]
mod tests;
