//! The encoding of values. It fails wherever a value would not come back as it was.

mod lossless;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_ignored::Path;
use serde_json::Value;
use serde_json::value::RawValue;
use umbel_actors::__private::rendezvous::{mixed, place};

use crate::durable::{Durable, Failure};
use crate::limits::{DEPTH_MAX, VALUE_BYTES_MAX};
use crate::store::State;

/// A value of any type, as JSON. It is the answer of a durable actor with methods.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Json(Box<RawValue>);

/// The fields of a stored state that this program does not know. They are written back as they are.
#[derive(Default)]
pub(crate) struct Unknown(BTreeMap<String, Box<RawValue>>);

impl Json {
    /// Encodes a value.
    ///
    /// # Errors
    /// Fails if JSON cannot hold the value.
    pub fn new(value: &impl Serialize) -> Result<Self, Failure> {
        lossless::check(value)?;
        Ok(Self(serde_json::value::to_raw_value(value)?))
    }

    /// Returns the text.
    #[must_use]
    pub fn get(&self) -> &str {
        self.0.get()
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.get())
    }
}

/// Encodes a state, a message, an answer or an event.
pub(crate) fn encode(what: &str, value: &impl Serialize) -> Result<Arc<str>, String> {
    let text = lossless::check(value).and_then(|()| serde_json::to_string(value));
    storable(what, &text.map_err(|why| format!("the {what} cannot be stored: {why}"))?)
}

fn storable(what: &str, text: &str) -> Result<Arc<str>, String> {
    if text.len() > VALUE_BYTES_MAX {
        let bytes = text.len();
        return Err(format!(
            "the {what} has {bytes} bytes as JSON, and may have {VALUE_BYTES_MAX}"
        ));
    }
    // One such row would break PostgreSQL's operator `->>` for all queries of its table.
    let is_escape =
        |at: usize| text[..at].bytes().rev().take_while(|it| *it == b'\\').count() % 2 == 0;
    if text.match_indices("\\u0000").any(|(at, _)| is_escape(at)) {
        return Err(format!("the {what} contains the character NUL, which cannot be stored"));
    }
    // The decoder gives up at 128 levels, so such an event or answer could be stored but never read.
    // Each level takes two bytes.
    if text.len() > 2 * DEPTH_MAX && depth(text) > DEPTH_MAX {
        return Err(format!("the {what} has more than {DEPTH_MAX} levels of lists and maps"));
    }
    Ok(text.into())
}

/// Returns the deepest nesting of arrays and objects.
fn depth(json: &str) -> usize {
    let (mut bytes, mut is_text, mut level, mut deepest) = (json.bytes(), false, 0, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_text = !is_text,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' if !is_text => (level, deepest) = (level + 1, deepest.max(level + 1)),
            b']' | b'}' if !is_text => level -= 1,
            _ => {}
        }
    }
    deepest
}

/// Decodes a message. A field that this program does not know is an error.
pub(crate) fn decode_message<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    let mut unknown = None;
    let value = decode(json, |path| unknown = Some(path.to_string()))?;
    unknown.map_or(Ok(value), |path| Err(format!("unknown field `{path}`")))
}

/// Decodes a state of this format or of a lower one.
pub(crate) fn decode_state<A: Durable>(state: &State) -> Result<(A, Unknown), String> {
    let (format, own) = (state.format, A::FORMAT);
    if format > own {
        return Err(format!("it has format {format}, and this program knows formats up to {own}"));
    }
    if format == own {
        return decode_current(&state.json);
    }
    let mut value = serde_json::from_str(&state.json).map_err(|why| why.to_string())?;
    A::upgrade(format, &mut value).map_err(|why| format!("upgrade from format {format}: {why}"))?;
    decode_current(&value.to_string())
}

fn decode_current<A: Durable>(json: &str) -> Result<(A, Unknown), String> {
    let (mut top, mut deep) = (BTreeSet::new(), None);
    let actor = decode(json, |path| match path {
        Path::Map { parent, key } if is_root(parent) => drop(top.insert(key)),
        path => deep = Some(path.to_string()),
    })?;
    let mut unknown = Unknown::default();
    if !top.is_empty() {
        unknown.0 = serde_json::from_str(json).unwrap_or_default();
        unknown.0.retain(|name, _| top.remove(name));
    }
    match deep.or(top.pop_first()) {
        Some(path) => Err(format!("this program would lose its field `{path}`")),
        None => Ok((actor, unknown)),
    }
}

/// Encodes a state, with the fields that this program does not know.
pub(crate) fn encode_state<A: Durable>(actor: &A, unknown: &Unknown) -> Result<State, String> {
    let mut json = encode("state", actor)?;
    if !unknown.0.is_empty() {
        let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(&json).map_err(
            |_| "the state is no object, and so would lose the fields of a later version",
        )?;
        for (name, value) in &unknown.0 {
            fields.entry(name.clone()).or_insert(value);
        }
        json = storable("state", &serde_json::to_string(&fields).map_err(|why| why.to_string())?)?;
    }
    Ok(State { format: A::FORMAT, json })
}

fn decode<T: DeserializeOwned>(json: &str, ignored: impl FnMut(Path<'_>)) -> Result<T, String> {
    let mut reader = serde_json::Deserializer::from_str(json);
    let value = serde_ignored::deserialize(&mut reader, ignored);
    value.and_then(|value| reader.end().map(|()| value)).map_err(|why| why.to_string())
}

fn is_root(path: &Path<'_>) -> bool {
    match path {
        Path::Root => true,
        Path::NewtypeStruct { parent } => is_root(parent),
        _ => false,
    }
}

/// Returns a hash of a message in which the order of fields does not count. This must never change,
/// because receipts have it.
pub(crate) fn digest(json: &str) -> u64 {
    let Ok(value) = serde_json::from_str(json) else { return place(json.as_bytes()) };
    // A `Value` rounds an integer of more than 64 bits.
    let long_numbers = json.split(|it: char| !it.is_ascii_digit()).filter(|it| it.len() >= 19);
    long_numbers.map(|it| place(it.as_bytes())).fold(hash(&value), u64::wrapping_add)
}

fn hash(value: &Value) -> u64 {
    match value {
        Value::Object(fields) => {
            let field =
                |(name, value): (&String, _)| mixed(place(name.as_bytes()) ^ mixed(hash(value)));
            fields.iter().map(field).fold(1, u64::wrapping_add)
        }
        Value::Array(items) => {
            items.iter().fold(2, |sum, item| mixed(sum).wrapping_add(hash(item)))
        }
        Value::String(text) => !place(text.as_bytes()),
        other => place(other.to_string().as_bytes()),
    }
}

#[cfg(test)]
mod tests;
