//! The search for a field that a state writes under one name, and reads under another.
//!
//! A reader skips the unknown name, so an optional field would lose its value without an error. But a field with
//! serde's `skip_deserializing` looks the same, and loses it on purpose. A trial separates the two: it gives the
//! value a name that the struct reads and has not written.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{digest, tokens};
use crate::input::{Input, Struct};
use crate::token::{Token, tag};
use crate::{EncodeError, Limits};

/// A function that decodes a state, and encodes it again.
type Copier<'a> = &'a dyn Fn(&[u8]) -> Option<Vec<u8>>;

/// The place of a field's name in an encoded state.
type Place = Range<usize>;

/// Fails if a renamed field has another value in the `copy` of a state. Returns a text if a field may be one.
pub(super) fn check(
    state: &[u8],
    structs: &[Struct],
    copy: &[u8],
    copier: Copier<'_>,
) -> Result<Option<String>, EncodeError> {
    let mut doubt = None;
    for ((written, read), places) in candidates(state, structs) {
        let value = |bytes: &[u8]| digest::of_field(tokens(bytes)?, written);
        let original = value(state);
        if value(copy) == original {
            continue;
        }
        // The trial fails if the value has further renamed fields, as is usual with `rename_all`.
        let is_alike = letters(written).eq(letters(read));
        let trial = renamed(state, places, read).and_then(|it| copier(&it)).map(|it| value(&it));
        if trial == Some(original) || (is_alike && trial.is_none()) {
            return Err(EncodeError::Unencodable(format!(
                "it writes the field `{read}` as `{written}`; give it one name for writing and reading"
            )));
        }
        doubt.get_or_insert_with(|| {
            format!("it writes the field `{written}`, and does not read it; if that is meant, use `#[serde(skip)]`")
        });
    }
    Ok(doubt)
}

/// Returns each pair of a name that a struct only writes and one that it only reads, with the places of the first.
fn candidates<'a>(state: &'a [u8], structs: &[Struct]) -> BTreeMap<(&'a str, &'a str), Vec<Place>> {
    let mut pairs = BTreeMap::<_, Vec<_>>::new();
    for Struct { remaining, fields } in structs {
        let names = names(state, *remaining).unwrap_or_default();
        for (written, place) in names.iter().filter(|(name, _)| !fields.contains(name)) {
            for read in fields.iter().filter(|field| names.iter().all(|(name, _)| name != *field)) {
                pairs.entry((*written, *read)).or_default().push(place.clone());
            }
        }
    }
    pairs
}

/// Returns the names in the struct that begins `remaining` bytes before the end of the tokens.
fn names(state: &[u8], remaining: usize) -> Option<Vec<(&str, Place)>> {
    // The last byte is no token.
    let end = state.len() - 1;
    let mut input = Input::new(&state[end - remaining..end], Limits::default());
    let Token::Map(len) = Token::read(&mut input).ok()? else { return None };
    let mut names = Vec::new();
    for _ in 0..len {
        let start = end - input.remaining();
        let Token::Text(name) = Token::read(&mut input).ok()? else { return None };
        names.push((name, start..end - input.remaining()));
        digest::read(&mut input, &mut |_, _| ())?;
    }
    Some(names)
}

/// Returns a state that has another name at some places.
fn renamed(state: &[u8], mut places: Vec<Place>, name: &str) -> Option<Vec<u8>> {
    places.sort_by_key(|place| place.start);
    let mut bytes = Vec::new();
    let mut from = 0;
    for place in places {
        bytes.extend(state.get(from..place.start)?);
        crate::encode(&(tag::TEXT, name), &mut bytes, usize::MAX).ok()?;
        from = place.end;
    }
    bytes.extend(&state[from..]);
    Some(bytes)
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase)
}
