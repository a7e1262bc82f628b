//! The passage of integers of more than 64 bits through a `Value`, which has only floats for them.
//!
//! Each such integer becomes a float near it that occurs nowhere else in the text. Afterwards that float
//! becomes the integer again, wherever it has moved.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Number, Value};
use umbel_actors::__private::comparison::tokens;

/// Maximum length of the text of such a float, as in `1.8446744073709552e+19`.
const FLOAT_BYTES_MAX: usize = 22;

/// Changes a text as a `Value`, and keeps all digits of its integers.
pub(crate) fn edit_as_value(
    json: &str,
    edit: impl FnOnce(&mut Value) -> Result<(), String>,
) -> Result<String, String> {
    let floats = floats(json);
    let narrow = replaced(json, |token| {
        let sign = if token.starts_with('-') { "-" } else { "" };
        Some(format!("{sign}{}", floats[&wide(token)?]))
    });
    let mut value = serde_json::from_str(&narrow).map_err(|why| why.to_string())?;
    edit(&mut value)?;
    if floats.is_empty() {
        return Ok(value.to_string());
    }
    let integers = floats.iter().map(|(integer, float)| (&**float, *integer)).collect();
    let stored: BTreeSet<_> = tokens(json).map(|it| it.1).collect();
    Ok(replaced(&value.to_string(), |token| {
        (!stored.contains(token)).then(|| with_integers(token, &integers))
    }))
}

/// Returns the magnitude of an integer that a `Value` rounds. With serde_json's `arbitrary_precision`, it
/// rounds none.
fn wide(token: &str) -> Option<u128> {
    let magnitude: u128 = token.trim_start_matches('-').parse().ok()?;
    (magnitude > 1 << 63 && token.parse::<Number>().ok()?.is_f64()).then_some(magnitude)
}

/// Chooses the text of a float for each magnitude. The floats have the order of the integers.
fn floats(json: &str) -> BTreeMap<u128, String> {
    let mut integers = BTreeSet::new();
    let mut taken = BTreeSet::new();
    for (_, token) in tokens(json) {
        if let Some(integer) = wide(token) {
            integers.insert(integer);
        } else if let Ok(float) = token.trim_matches('"').parse::<f64>() {
            taken.insert(float.abs().to_bits());
        }
    }
    let mut float = 0_f64;
    let choose = |integer| {
        float = float.next_up().max(integer as f64);
        while taken.contains(&float.to_bits()) {
            float = float.next_up();
        }
        (integer, Value::from(float).to_string())
    };
    integers.into_iter().map(choose).collect()
}

/// Puts the integers back into a number, or into a string into which the edit has printed them.
fn with_integers(token: &str, integers: &BTreeMap<&str, u128>) -> String {
    let mut text = String::new();
    let mut rest = token;
    while let Some(first) = rest.chars().next() {
        let is_start = first.is_ascii_digit()
            && !text.strip_suffix('.').unwrap_or(&text).ends_with(|it: char| it.is_ascii_digit());
        let longest = if is_start { FLOAT_BYTES_MAX } else { 0 };
        let found = (1..=longest).find_map(|bytes| {
            let (float, tail) = rest.split_at_checked(bytes)?;
            let is_end = !tail.starts_with(|it: char| it.is_ascii_digit());
            Some((integers.get(float).filter(|_| is_end)?, tail))
        });
        if let Some((integer, tail)) = found {
            text.push_str(&integer.to_string());
            rest = tail;
        } else {
            text.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    text
}

fn replaced(json: &str, replacement: impl Fn(&str) -> Option<String>) -> String {
    let mut text = String::with_capacity(json.len());
    let mut end = 0;
    for (at, token) in tokens(json) {
        if let Some(other) = replacement(token) {
            text.extend([&json[end..at], &other]);
            end = at + token.len();
        }
    }
    text + &json[end..]
}
