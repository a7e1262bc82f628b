//! The marks of release 0.1.1, which keeps facts about a message within the texts of that message and of its error.
//!
//! Its nodes read no other form, and [`Mail`] cannot gain a field. So rows have the marks,
//! and only this file reads or writes them. Never add one: a new fact gets a column.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use umbel_actors::{TRACE_STATE_BYTES_MAX, TraceContext};

use crate::limits::VALUE_BYTES_MAX;
use crate::rows::{Mail, Meta};

/// The start of the error of postponed mail.
pub const POSTPONED: &str = "postponed for ";

/// The start of the error of a tick that follows a refused one.
pub const AFTER_REFUSAL: &str = "the previous tick was refused: ";

/// The text before the number of crashes, with which an error can end.
pub const MARK: &str = "\nturns that have begun and not ended: ";

/// The end of a value of which serde buffers a part. Every reader of JSON skips it.
const BUFFERED: char = ' ';

/// A trace context follows its message, between two of these. It has a version byte, and then its binary form.
const TRACE_EDGE: char = '\n';
const TRACE_BITS: [char; 2] = [' ', '\t'];
const TRACE_VERSION: u8 = 1;

/// The length of the version, both ids, the flags and the longest state.
const TRACE_BYTES_MAX: usize = 1 + 16 + 8 + 1 + TRACE_STATE_BYTES_MAX;

impl Meta {
    /// Returns the facts in the message and the error of a row.
    #[must_use]
    pub fn of(message: &str, error: Option<&str>) -> Self {
        Self {
            trace: trace_of(message),
            is_buffered: is_marked(untraced(message)),
            is_postponed: is_postponed(error),
            crashes: split_crashes(error).1,
        }
    }
}

impl Mail {
    /// Returns the message as its sender has encoded it.
    pub(crate) fn json(&self) -> &str {
        untraced(&self.message)
    }

    /// Returns the same text, and copies only that of traced mail.
    pub(crate) fn to_json(&self) -> Arc<str> {
        without_trace(self.message.clone())
    }

    pub(crate) fn trace(&self) -> Option<TraceContext> {
        trace_of(&self.message)
    }

    /// Adds a context to new mail, unless its message would then exceed the maximum length.
    pub(crate) fn set_trace(&mut self, trace: Option<&TraceContext>) {
        if let Some(message) = trace.and_then(|it| traced(&self.message, it)) {
            self.message = message;
        }
    }

    pub(crate) fn is_postponed(&self) -> bool {
        is_postponed(self.error.as_deref())
    }

    pub(crate) fn postponed(self, delay: Duration) -> Self {
        Self { error: Some(format!("{POSTPONED}{delay:?}").into()), ..self }
    }

    /// Returns the mail with the reason of a failed attempt, which cannot pass for a number of crashes.
    pub(crate) fn with_error(self, why: &str) -> Self {
        let error = if why.contains(MARK) { format!("{why}.").into() } else { why.into() };
        Self { error: Some(error), ..self }
    }

    /// Gives a tick the error of the previous one, which cannot pass for a postponement.
    pub(crate) fn set_refusal(&mut self, previous: &Self) {
        let why = previous.error.as_deref().unwrap_or_default();
        self.error = Some(format!("{AFTER_REFUSAL}{why}").into());
    }

    /// Returns the number of the turns of this mail during which a process has ended.
    pub(crate) fn crashes(&self) -> u8 {
        split_crashes(self.error.as_deref()).1
    }

    /// Returns the error with which the row has this number of crashes.
    pub(crate) fn error_with_crashes(&self, crashes: u8) -> Arc<str> {
        format!("{}{MARK}{crashes}", split_crashes(self.error.as_deref()).0).into()
    }
}

/// Returns whether a state or a message has the mark of a buffered value.
pub(crate) fn is_marked(json: &str) -> bool {
    json.ends_with(BUFFERED)
}

pub(crate) fn unmarked(json: &str) -> &str {
    json.trim_end_matches(BUFFERED)
}

pub(crate) fn marked_if<T: AsRef<str> + From<String>>(json: T, condition: bool) -> T {
    if condition { format!("{}{BUFFERED}", unmarked(json.as_ref())).into() } else { json }
}

fn is_postponed(error: Option<&str>) -> bool {
    error.is_some_and(|it| it.starts_with(POSTPONED))
}

fn split_crashes(error: Option<&str>) -> (&str, u8) {
    let Some(error) = error else { return ("", 0) };
    let marked = error.rsplit_once(MARK).and_then(|(why, count)| Some((why, count.parse().ok()?)));
    marked.unwrap_or((error, 0))
}

/// Returns a message with a context, unless that would exceed its maximum length.
fn traced(message: &str, trace: &TraceContext) -> Option<Arc<str>> {
    let mut bytes = Vec::with_capacity(TRACE_BYTES_MAX);
    bytes.push(TRACE_VERSION);
    trace.write(&mut bytes);
    let length = message.len() + 8 * bytes.len() + 2;
    if length > VALUE_BYTES_MAX {
        return None;
    }
    let mut text = String::with_capacity(length);
    text.push_str(message);
    text.push(TRACE_EDGE);
    for byte in bytes {
        text.extend((0..8).rev().map(|bit| TRACE_BITS[usize::from(byte >> bit & 1)]));
    }
    text.push(TRACE_EDGE);
    Some(text.into())
}

fn untraced(message: &str) -> &str {
    split_trace(message).map_or(message, |(json, _)| json)
}

fn without_trace(message: Arc<str>) -> Arc<str> {
    split_trace(&message).map(|(json, _)| json.into()).unwrap_or(message)
}

/// Returns the context of a message, unless it is damaged or has another version.
fn trace_of(message: &str) -> Option<TraceContext> {
    let bits = split_trace(message)?.1.as_bytes().chunks(8);
    let mut buffer = [0; TRACE_BYTES_MAX];
    let bytes = buffer.get_mut(..bits.len())?;
    for (byte, bits) in bytes.iter_mut().zip(bits) {
        *byte = bits.iter().fold(0, |byte, bit| byte << 1 | u8::from(*bit == b'\t'));
    }
    TraceContext::read(bytes.strip_prefix(&[TRACE_VERSION])?).ok()
}

fn split_trace(message: &str) -> Option<(&str, &str)> {
    let (json, bits) = message.strip_suffix(TRACE_EDGE)?.rsplit_once(TRACE_EDGE)?;
    bits.chars().all(|it| TRACE_BITS.contains(&it)).then_some((json, bits))
}
