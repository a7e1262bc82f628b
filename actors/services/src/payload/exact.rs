//! Exact serialization to JSON: a value that would be changed is an error.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::ser::Error as _;
use serde_json::Value;
use umbel_actors::__private::lossless::{Issue, Issues, Null, NullCounts};

/// Reads JSON as the type that it was written from, and returns what a value of this type loses in
/// JSON. `None` if the JSON cannot be read.
pub(super) type RoundTrip = fn(&[u8]) -> Option<NullCounts>;

/// Writes a value as JSON.
///
/// If JSON cannot represent a part of the value, this fails, unless `round_trip` shows that the
/// value's type restores it. Types with their own deserializer may do so.
///
/// # Errors
/// Returns an error with the path of the field.
pub(super) fn write<T: Serialize>(
    value: &T,
    round_trip: Option<RoundTrip>,
) -> Result<Vec<u8>, serde_json::Error> {
    let issues = Issues::new(|_| None);
    let Ok(text) = serde_json::to_vec(&issues.of(value)) else {
        return Err(first_issue(value, |_| None));
    };
    let Some(null_counts) = issues.found() else { return Ok(text) };
    let is_exact = match round_trip {
        Some(round_trip) => round_trip(&text) == Some(null_counts),
        None => null_counts == NullCounts::default(),
    };
    match is_exact {
        true => Ok(text),
        false if null_counts == NullCounts::default() => {
            Err(first_issue(value, |it| Some(describe(it))))
        }
        false => Err(first_issue(value, |it| matches!(it, Issue::Null(_)).then(|| describe(it)))),
    }
}

/// Implements [`RoundTrip`] for a type.
pub(super) fn round_trip<T: Serialize + DeserializeOwned>(text: &[u8]) -> Option<NullCounts> {
    let issues = Issues::new(|_| None);
    serde_json::to_vec(&issues.of(&serde_json::from_slice::<T>(text).ok()?)).ok()?;
    Some(issues.found().unwrap_or_default())
}

/// Reads JSON as a tree.
///
/// # Errors
/// Fails if the text is not valid JSON, or if it has an integer that a [`Value`] cannot hold and
/// would turn into a float.
pub(super) fn tree(text: &[u8]) -> Result<Value, serde_json::Error> {
    let tree = serde_json::from_slice(text)?;
    match wide_integer(text) {
        Some(number) => {
            Err(serde_json::Error::custom(format!("the integer {number} is too large")))
        }
        None => Ok(tree),
    }
}

/// Returns the first integer of more than 64 bits in valid JSON.
fn wide_integer(text: &[u8]) -> Option<&str> {
    let (mut at, mut is_text) = (0, false);
    while let Some(byte) = text.get(at) {
        match byte {
            b'"' => is_text = !is_text,
            b'\\' => at += 1,
            b'-' | b'0'..=b'9' if !is_text => {
                let is_number =
                    |byte: &u8| matches!(byte, b'-' | b'+' | b'.' | b'e' | b'E' | b'0'..=b'9');
                let len = text[at..].iter().take_while(|byte| is_number(byte)).count();
                let number = str::from_utf8(&text[at..at + len]).ok()?;
                let is_integer = !number.contains(['.', 'e', 'E']);
                // The shortest integer that is too large has 19 digits.
                if len >= 19
                    && is_integer
                    && number.parse::<i64>().is_err()
                    && number.parse::<u64>().is_err()
                {
                    return Some(number);
                }
                at += len - 1;
            }
            _ => {}
        }
        at += 1;
    }
    None
}

/// Returns an error for the first part of a value that JSON cannot represent, with its path.
fn first_issue<T: Serialize>(
    value: &T,
    error: fn(Issue) -> Option<&'static str>,
) -> serde_json::Error {
    let issues = Issues::new(error);
    let mut json = serde_json::Serializer::new(std::io::sink());
    match serde_path_to_error::serialize(&issues.of(value), &mut json) {
        Ok(()) => serde_json::Error::custom("the value changed while it was written"),
        Err(why) => match why.path().to_string().as_str() {
            "." => why.into_inner(),
            path => serde_json::Error::custom(format!("{path}: {}", why.inner())),
        },
    }
}

fn describe(issue: Issue) -> &'static str {
    match issue {
        Issue::Null(Null::Nan) => "JSON has no NaN",
        Issue::Null(Null::Infinity) => "JSON has no infinity",
        Issue::Null(Null::MinusInfinity) => "JSON has no negative infinity",
        Issue::Null(Null::SomeEmpty) => "in JSON, `Some` of an empty value reads as `None`",
        Issue::Wide => "this type cannot read an integer of more than 64 bits from JSON",
        Issue::Deep => "it is nested too deeply to be read from JSON",
    }
}
