//! The encoding of values. It fails wherever a value would not come back as it was.

mod aliases;
mod buffering;
mod ignored;
mod merge;
mod notes;
mod wide;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use umbel_actors::__private::comparison::Comparison;
use umbel_actors::__private::lossless::{Issue, Issues, Null};
use umbel_actors::__private::rendezvous::{mixed, place};
use umbel_actors::supervision::__private::contained::{self, Contained};

use self::buffering::Watched;
use self::ignored::Ignored;
use self::notes::Notes;
pub(crate) use self::wide::edit_as_value;
use crate::data::buffered::{is_marked, marked_if};
use crate::data::hot::Hot;
use crate::data::limits::{DEPTH_MAX, VALUE_BYTES_MAX};

/// The fields of a stored state that this program does not know. They are written back as they are.
#[derive(Default)]
pub(crate) struct Unknown(BTreeMap<String, Box<RawValue>>);

/// A function that decodes a text as some type, and encodes the value again. It marks a buffered one.
type Copier = fn(&str) -> Result<String, String>;

/// A decoded state.
pub(crate) struct Decoded<T> {
    pub(crate) value: T,
    pub(crate) unknown: Unknown,
    /// An estimate of its memory.
    bytes: usize,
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
    // `contains` is several times faster than the search for positions.
    if text.contains("\\u0000") && text.match_indices("\\u0000").any(|(at, _)| is_escape(at)) {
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
    let (mut is_text, mut is_escaped, mut level, mut deepest) = (false, false, 0, 0);
    for chunk in json.as_bytes().chunks(16) {
        if !is_escaped && let Some(quotes) = chunk.try_into().ok().and_then(plain_quotes) {
            is_text ^= quotes % 2 == 1;
            continue;
        }
        for byte in chunk {
            match byte {
                _ if is_escaped => is_escaped = false,
                b'"' => is_text = !is_text,
                b'\\' => is_escaped = true,
                b'[' | b'{' if !is_text => (level, deepest) = (level + 1, deepest.max(level + 1)),
                b']' | b'}' if !is_text => level -= 1,
                _ => {}
            }
        }
    }
    deepest
}

/// Counts the quotes of a chunk that has no bracket and no backslash. The loop compiles to vector instructions.
fn plain_quotes(chunk: &[u8; 16]) -> Option<u8> {
    let (mut quotes, mut others) = (0, 0);
    for byte in chunk {
        quotes += u8::from(*byte == b'"');
        // The bit turns `[`, `\` and `]` into `{`, `|` and `}`.
        others |= u8::from(matches!(byte | 0x20, b'{'..=b'}'));
    }
    (others == 0).then_some(quotes)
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
        let notes = Notes::default();
        let value: T = decode(json, &notes)?;
        Ok(if notes.skipped.take().is_empty() { copy(&value, json) } else { json.to_owned() })
    })
    .map(drop)
}

/// Checks that a value can be read back, and returns whether serde buffers a part of it.
fn read_back(what: &str, json: &str, copier: Copier) -> Result<bool, String> {
    let copy = readable(what, || copier(json))?;
    undamaged(what, Comparison::new(json, &copy, &copier))?;
    Ok(is_marked(&copy))
}

fn readable<T>(what: &str, read: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    contained::run(read).flatten().map_err(|why| format!("the {what} would be unreadable: {why}"))
}

fn undamaged(what: &str, comparison: Option<Comparison<'_>>) -> Result<(), String> {
    match comparison.and_then(|it| it.damage()) {
        Some(damage) => Err(format!("the {what} {damage}")),
        None => Ok(()),
    }
}

/// Encodes a value that was decoded from `json`. A variant that is only read has nothing to compare.
fn copy(value: &impl Serialize, json: &str) -> String {
    text(value).unwrap_or_else(|_| json.to_owned())
}

fn copy_message<T: Serialize + DeserializeOwned>(json: &str) -> Result<String, String> {
    let notes = Notes::default();
    let value: T = decode(json, &notes)?;
    Ignored::find(json, &notes).deny()?;
    Ok(marked_if(copy(&value, json), notes.is_buffered.get()))
}

fn copy_state<T: Serialize + DeserializeOwned>(json: &str) -> Result<String, String> {
    read_state::<T>(json).map(|(_, copy)| copy)
}

/// Decodes a state, and returns it with its copy.
fn read_state<T: Serialize + DeserializeOwned>(json: &str) -> Result<(Decoded<T>, String), String> {
    let notes = Notes::default();
    let state = decode_keeping::<T>(json, &notes)?;
    let mut copy = copy(&state.value, json);
    if !state.unknown.0.is_empty() {
        copy = state.unknown.added_to(&copy).unwrap_or(copy);
    }
    Ok((state, marked_if(copy, notes.is_buffered.get())))
}

/// The checks of the states of one type.
#[derive(Clone, Copy)]
pub(crate) struct StateType {
    copier: Copier,
    reader: Reader,
}

/// A [`Copier`] that also returns the value.
type Reader = fn(&str) -> Result<(Hot, String), String>;

impl StateType {
    pub(crate) fn of<T: Serialize + DeserializeOwned + Send + 'static>() -> Self {
        Self {
            copier: copy_state::<T>,
            reader: |json| read_state::<T>(json).map(|(state, copy)| (state.into_hot(), copy)),
        }
    }

    /// Returns the text to store for a new state, if that can be read back, and the result of reading that text.
    /// `stored` has the same format, and `is_complete` is [that](Hot::is_complete) of its text.
    pub(crate) fn text(
        self,
        stored: Option<&str>,
        is_complete: bool,
        new: Arc<str>,
    ) -> Result<(Arc<str>, Hot), String> {
        let (mut hot, copy) = readable("new state", || (self.reader)(&new))?;
        let comparison = Comparison::new(&new, &copy, &self.copier);
        hot.is_complete = comparison.is_none();
        undamaged("new state", comparison)?;
        let had_mark = stored.is_some_and(is_marked);
        if let Some(stored) = stored.filter(|_| !is_complete) {
            let merged = self.merge(stored, new.clone())?;
            if merged != new {
                // A field that was stored without the mark must never get it.
                return Ok((marked_if(merged, had_mark), Hot::default()));
            }
        }
        Ok((marked_if(new, had_mark || is_marked(&copy)), hot))
    }

    /// Adds to a new state the parts of the stored one that serde has dropped without notice.
    fn merge(self, stored: &str, new: Arc<str>) -> Result<Arc<str>, String> {
        let is_strict = is_marked(stored);
        let (stored, copy) = self.with_copy(stored)?;
        let Some(stored) = Comparison::new(&stored, &copy, &self.copier) else { return Ok(new) };
        let merged = merge::merged(&stored, &new, is_strict).map_err(|path| {
            format!(
                "the turn changes the value around `{path}`, which only another version of this program \
                 knows; run that version, or raise `FORMAT` if you have removed it"
            )
        })?;
        if merged == *new {
            return Ok(new);
        }
        (self.copier)(&merged)
            .map_err(|why| format!("the new state would be unreadable: {why}"))?;
        storable("state", Ok(merged))
    }

    /// Returns whether [`merge`](Self::merge) can fail for a stored state, or drop a part of it.
    pub(crate) fn is_partly_known(self, stored: &str) -> bool {
        let Ok((stored, copy)) = self.with_copy(stored) else { return false };
        let Some(stored) = Comparison::new(&stored, &copy, &self.copier) else { return false };
        stored.unread().iter().any(|it| it.copy.at != stored.copy.at && it.subject().text != "null")
    }

    fn with_copy(self, stored: &str) -> Result<(Cow<'_, str>, String), String> {
        (self.copier)(stored).map(|copy| (stored.into(), copy)).or_else(|why| {
            let stored = aliases::repaired(stored, why, self.copier)?;
            (self.copier)(&stored).map(|copy| (stored.into(), copy))
        })
    }
}

/// Decodes a message. A field that this program does not know is an error.
pub(crate) fn decode_message<T: Serialize + DeserializeOwned>(json: &str) -> Result<T, String> {
    let notes = Notes::default();
    let value = decode(json, &notes)?;
    Ignored::find(json, &notes).deny()?;
    if !is_marked(json) {
        return Ok(value);
    }
    let copy = copy(&value, json);
    match Comparison::new(json, &copy, &copy_message::<T>).and_then(|it| it.unknown_field()) {
        Some(path) => Err(format!("unknown field `{path}`")),
        None => Ok(value),
    }
}

/// Decodes a state, and returns the fields of its outermost object that this program does not know.
pub(crate) fn decode_fields<T: Serialize + DeserializeOwned>(
    json: &str,
) -> Result<Decoded<T>, String> {
    let decode = |json: &str| decode_keeping(json, &Notes::default());
    decode(json).or_else(|why| decode(&aliases::repaired(json, why, copy_state::<T>)?))
}

fn decode_keeping<T: DeserializeOwned>(json: &str, notes: &Notes) -> Result<Decoded<T>, String> {
    let value = decode(json, notes)?;
    let unknown = Unknown(Ignored::find(json, notes).keep(json)?);
    // The text stands for the contents of the strings.
    let bytes = json.len() + size_of::<T>() + notes.bytes.get();
    Ok(Decoded { value, unknown, bytes })
}

fn decode<T: DeserializeOwned>(json: &str, notes: &Notes) -> Result<T, String> {
    let mut reader = serde_json::Deserializer::from_str(json);
    let value = T::deserialize(Watched(&mut reader, notes));
    match (value, reader.end()) {
        (Ok(value), Ok(())) => Ok(value),
        (Err(why), _) | (_, Err(why)) => Err(why.to_string()),
    }
}

impl<T: Send + 'static> Decoded<T> {
    /// Wraps a state that has no text.
    pub(crate) fn unstored(value: T) -> Self {
        Self { value, unknown: Unknown::default(), bytes: 0 }
    }

    /// Prepares the state for a later turn.
    pub(crate) fn into_hot(self) -> Hot {
        Hot {
            value_bytes: self.bytes,
            value: Some(Contained::new(Box::new(self))),
            ..Hot::default()
        }
    }
}

impl Unknown {
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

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
