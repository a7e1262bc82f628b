//! The encoding of values. It fails wherever a value would not come back as it was.

mod aliases;
mod buffering;
mod difference;
mod merge;
mod tree;
mod unread;
mod wide;

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_ignored::Path;
use serde_json::Value;
use serde_json::value::RawValue;
use umbel_actors::__private::lossless::{Issue, Issues, Null};
use umbel_actors::__private::rendezvous::{mixed, place};
use umbel_actors::supervision::__private::contained;

pub(crate) use self::buffering::unmarked;
use self::buffering::{Watched, is_marked, marked_if};
use self::unread::{Comparison, Copier};
pub(crate) use self::wide::edit_as_value;
use crate::limits::{DEPTH_MAX, VALUE_BYTES_MAX};

/// The decoder cannot distinguish a field that is only written from one of another version.
const ADVICE: &str = "if it has serde's `skip_deserializing`, use `skip` instead";

/// The fields of a stored state that this program does not know. They are written back as they are.
#[derive(Default)]
pub(crate) struct Unknown(BTreeMap<String, Box<RawValue>>);

/// The fields that a decoder has skipped.
#[derive(Default)]
struct Ignored {
    /// The names of those in the outermost object.
    top: BTreeSet<String>,
    /// The path of the last other one.
    deep: Option<String>,
    /// True if serde may have dropped others from its buffer.
    is_buffered: bool,
}

/// Encodes a state, a message, an answer or an event, without reading it back.
pub(crate) fn encode(what: &str, value: &impl Serialize) -> Result<Arc<str>, String> {
    storable(what, text(value))
}

fn text(value: &impl Serialize) -> serde_json::Result<String> {
    serde_json::to_string(&lossless().of(value))
}

/// Encodes a value, without a check of its limits.
pub(crate) fn raw(value: &impl Serialize) -> serde_json::Result<Box<RawValue>> {
    serde_json::value::to_raw_value(&lossless().of(value))
}

/// Returns the check that refuses values which serde_json would turn into `null`.
fn lossless() -> Issues {
    Issues::new(|issue| match issue {
        Issue::Null(Null::Nan) => Some("JSON has no number NaN"),
        Issue::Null(Null::Infinity) => Some("JSON has no number inf"),
        Issue::Null(Null::MinusInfinity) => Some("JSON has no number -inf"),
        Issue::Null(Null::SomeEmpty) => Some("JSON would turn a `Some` of nothing into `None`"),
        Issue::Wide | Issue::Deep => None,
    })
}

fn storable(what: &str, text: serde_json::Result<String>) -> Result<Arc<str>, String> {
    let text = &*text.map_err(|why| format!("the {what} cannot be stored: {why}"))?;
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

/// Encodes a message, and checks that it can be read back.
///
/// # Errors
/// Returns the reason why it cannot be stored.
pub fn encode_message<T: Serialize + DeserializeOwned>(message: &T) -> Result<Arc<str>, String> {
    let json = encode("message", message)?;
    let is_buffered = read_back("message", &json, copy_message::<T>)?;
    Ok(marked_if(json, is_buffered))
}

/// Checks that an encoded answer can be read back.
pub(crate) fn check_answer<T: Serialize + DeserializeOwned>(json: &str) -> Result<(), String> {
    read_back("answer", json, |json| {
        // A caller ignores the fields that are only written.
        let mut ignored = Ignored::default();
        let value: T = decode(json, &mut ignored)?;
        Ok(if ignored.deny().is_ok() { copy(&value, json) } else { json.to_owned() })
    })
    .map(drop)
}

/// Checks that a value can be read back, and returns whether serde buffers a part of it.
fn read_back(what: &str, json: &str, copier: Copier) -> Result<bool, String> {
    let copy = contained::run(|| copier(json))
        .flatten()
        .map_err(|why| format!("the {what} would be unreadable: {why}"))?;
    match Comparison::new(json, &copy, copier).and_then(|it| it.damage()) {
        Some(damage) => Err(format!(
            "the {what} would be read as another value: {damage}; give an `untagged` enum a tag, and let \
             `skip_serializing_if` skip only the default of a field that is read"
        )),
        None => Ok(is_marked(&copy)),
    }
}

/// Encodes a value that was decoded from `json`. A variant that is only read has nothing to compare.
fn copy(value: &impl Serialize, json: &str) -> String {
    text(value).unwrap_or_else(|_| json.to_owned())
}

fn copy_message<T: Serialize + DeserializeOwned>(json: &str) -> Result<String, String> {
    let mut ignored = Ignored::default();
    let value: T = decode(json, &mut ignored)?;
    ignored.deny()?;
    Ok(marked_if(copy(&value, json), ignored.is_buffered))
}

fn copy_state<T: Serialize + DeserializeOwned>(json: &str) -> Result<String, String> {
    let mut ignored = Ignored::default();
    let mut copy = copy(&decode::<T>(json, &mut ignored)?, json);
    let unknown = ignored.keep(json)?;
    if !unknown.0.is_empty() {
        copy = unknown.added_to(&copy).unwrap_or(copy);
    }
    Ok(marked_if(copy, ignored.is_buffered))
}

/// The checks of the states of one type.
#[derive(Clone, Copy)]
pub(crate) struct StateType(Copier);

impl StateType {
    pub(crate) fn of<T: Serialize + DeserializeOwned>() -> Self {
        Self(copy_state::<T>)
    }

    /// Returns the text to store for a new state, if that can be read back. `stored` has the same format.
    pub(crate) fn text(self, stored: Option<&str>, new: Arc<str>) -> Result<Arc<str>, String> {
        let is_buffered = read_back("new state", &new, self.0)?;
        let Some(stored) = stored else { return Ok(marked_if(new, is_buffered)) };
        let merged = self.merge(stored, new.clone())?;
        // A field that was stored without the mark must never get it.
        let has_mark = is_marked(stored) || is_buffered && merged == new;
        Ok(marked_if(merged, has_mark))
    }

    /// Adds to a new state the parts of the stored one that serde has dropped without notice.
    fn merge(self, stored: &str, new: Arc<str>) -> Result<Arc<str>, String> {
        let is_strict = is_marked(stored);
        let (stored, copy) = self.with_copy(stored)?;
        let Some(stored) = Comparison::new(&stored, &copy, self.0) else { return Ok(new) };
        let merged = merge::merged(&stored, &new, is_strict).map_err(|path| {
            format!(
                "the turn changes the value around `{path}`, which only another version of this program \
                 knows; run that version, or raise `FORMAT` if you have removed it"
            )
        })?;
        if merged == *new {
            return Ok(new);
        }
        self.0(&merged).map_err(|why| format!("the new state would be unreadable: {why}"))?;
        storable("state", Ok(merged))
    }

    /// Returns whether [`merge`](Self::merge) can fail for a stored state, or drop a part of it.
    pub(crate) fn is_partly_known(self, stored: &str) -> bool {
        let Ok((stored, copy)) = self.with_copy(stored) else { return false };
        let Some(stored) = Comparison::new(&stored, &copy, self.0) else { return false };
        stored.unread().iter().any(|it| it.copy.at != stored.copy.at && it.subject().text != "null")
    }

    fn with_copy(self, stored: &str) -> Result<(Cow<'_, str>, String), String> {
        self.0(stored).map(|copy| (stored.into(), copy)).or_else(|why| {
            let stored = aliases::repaired(stored, why, self.0)?;
            self.0(&stored).map(|copy| (stored.into(), copy))
        })
    }
}

/// Decodes a message. A field that this program does not know is an error.
pub(crate) fn decode_message<T: Serialize + DeserializeOwned>(json: &str) -> Result<T, String> {
    let mut ignored = Ignored::default();
    let value = decode(json, &mut ignored)?;
    ignored.deny()?;
    if !is_marked(json) {
        return Ok(value);
    }
    let copy = copy(&value, json);
    match Comparison::new(json, &copy, copy_message::<T>).and_then(|it| it.unknown_field()) {
        Some(path) => Err(format!("unknown field `{path}`")),
        None => Ok(value),
    }
}

/// Decodes a state, and returns the fields of its outermost object that this program does not know.
pub(crate) fn decode_fields<T: Serialize + DeserializeOwned>(
    json: &str,
) -> Result<(T, Unknown), String> {
    decode_keeping(json)
        .or_else(|why| decode_keeping(&aliases::repaired(json, why, copy_state::<T>)?))
}

fn decode_keeping<T: DeserializeOwned>(json: &str) -> Result<(T, Unknown), String> {
    let mut ignored = Ignored::default();
    Ok((decode(json, &mut ignored)?, ignored.keep(json)?))
}

fn decode<T: DeserializeOwned>(json: &str, ignored: &mut Ignored) -> Result<T, String> {
    let mut reader = serde_json::Deserializer::from_str(json);
    let is_buffered = Cell::new(false);
    let value = serde_ignored::deserialize(Watched(&mut reader, &is_buffered), ignored.recorder());
    ignored.is_buffered = is_buffered.get();
    match (value, reader.end()) {
        (Ok(value), Ok(())) => Ok(value),
        (Err(why), _) | (_, Err(why)) => Err(why.to_string()),
    }
}

impl Ignored {
    /// Returns the decoder's callback. It has one type, so all actors share the decoders of their fields.
    fn recorder(&mut self) -> impl FnMut(Path<'_>) {
        |path| match path {
            Path::Map { parent, key } if is_root(parent) => drop(self.top.insert(key)),
            path => self.deep = Some(path.to_string()),
        }
    }

    fn deny(&self) -> Result<(), String> {
        self.deep
            .as_ref()
            .or(self.top.first())
            .map_or(Ok(()), |path| Err(format!("unknown field `{path}`; {ADVICE}")))
    }

    /// Returns the values of the fields, if all of them can be written back.
    fn keep(&mut self, json: &str) -> Result<Unknown, String> {
        let mut unknown = Unknown::default();
        if !self.top.is_empty() {
            unknown.0 = serde_json::from_str(json).unwrap_or_default();
            unknown.0.retain(|name, _| self.top.remove(name));
        }
        match self.deep.as_ref().or(self.top.first()) {
            Some(path) => Err(format!("this program would lose its field `{path}`; {ADVICE}")),
            None => Ok(unknown),
        }
    }
}

impl Unknown {
    /// Adds the fields to an encoded state.
    pub(crate) fn add_to(&self, json: Arc<str>) -> Result<Arc<str>, String> {
        if self.0.is_empty() {
            return Ok(json);
        }
        storable("state", Ok(self.added_to(&json)?))
    }

    fn added_to(&self, json: &str) -> Result<String, String> {
        let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(json).map_err(
            |_| "the state is no object, and so would lose the fields of a later version",
        )?;
        for (name, value) in &self.0 {
            fields.entry(name.clone()).or_insert(value);
        }
        serde_json::to_string(&fields).map_err(|why| why.to_string())
    }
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
