//! The encoding of an entity's moving state: the named form, and a last byte that is 1 if its style is compact.
//!
//! No single style suits every type. So the sender reads its own bytes, and takes the first style whose copy
//! equals the state. Some states equal no copy, for example if they write the age of an instant.

mod digest;
mod renames;

use std::cell::RefCell;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_supervision::__private::contained;

use super::choice::Encoding;
use super::fault::Fault;
use super::form::{Reader, after_mark, decode_names};
use super::input::{Input, Struct};
use super::output::Style;
use super::read_back::{check_value, keeps_more};
use super::{DecodeError, EncodeError, Limits, pass};

const TWO_NAMES: &str = "its names would be read as other ones; give each field and each variant one name \
    for writing and reading";

const TWO_FORMS: &str = "no form restores all its parts; check the types in it that write less for people than \
    for machines, or the reverse";

/// A state for [`decode_state`].
#[derive(Debug)]
pub struct EncodedState {
    /// The encoded state.
    pub bytes: Vec<u8>,
    /// The reason why a part may arrive changed. That is no error, because a refusal would lose all parts.
    pub doubt: Option<String>,
}

/// A way to write the named form.
#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    /// Keeps apart all that serde does, so that an untagged enum finds its variant.
    Explicit,
    /// The dialect of messages, for types that are made for JSON.
    Plain,
    /// As the first, for types whose form for people loses something.
    Compact,
}

/// A state in one dialect.
struct Attempt<T> {
    dialect: Dialect,
    bytes: Vec<u8>,
    /// The state that a receiver with the same type would read.
    copy: Option<T>,
    /// The structs that the copy was read from.
    structs: Vec<Struct>,
}

/// Encodes a state with the names of its fields.
///
/// The receiver decides on a state that its own type cannot read, because its version of the type may differ.
///
/// # Errors
/// Returns an [`EncodeError`], also if the state writes a field under another name than it reads.
pub fn encode_state<T: Serialize + DeserializeOwned>(
    state: &T,
    bytes_max: usize,
) -> Result<EncodedState, EncodeError> {
    // States need not implement `PartialEq`. The limit only bounds the memory.
    let digest_in = |dialect: Dialect, value: &T| {
        let bytes = pass::trial(|| dialect.write(value, bytes_max.saturating_mul(2)))?;
        digest::of(tokens(&bytes.ok()?)?)
    };
    let original = digest_in(Dialect::Compact, state);
    let is_equal = |copy: &T| original.is_some() && digest_in(Dialect::Compact, copy) == original;
    let progress =
        |attempt: &Result<Attempt<T>, _>| attempt.as_ref().ok().map(|it| it.copy.is_some());
    let mut best = None;
    for dialect in [Dialect::Explicit, Dialect::Plain, Dialect::Compact] {
        match Attempt::new(state, dialect, bytes_max) {
            Ok(Attempt { bytes, copy: Some(copy), .. }) if is_equal(&copy) => {
                // A comparison in the compact form cannot show what that form leaves out.
                let has_lost = dialect == Dialect::Compact
                    && digest_in(Dialect::Explicit, &copy) != digest_in(Dialect::Explicit, state);
                return Ok(EncodedState { bytes, doubt: has_lost.then(|| TWO_FORMS.to_owned()) });
            }
            attempt if best.as_ref().is_none_or(|best| progress(&attempt) > progress(best)) => {
                best = Some(attempt);
            }
            _ => {}
        }
    }
    let attempt = best.expect("the first attempt is kept")?;
    let mut doubt = attempt.check_renames()?;
    // Positions need no names. If they restore more, the type does not mean the change.
    if let Some(copy) = &attempt.copy
        && let Some(by_position) = copy_by_position(state, bytes_max)
    {
        if is_equal(&by_position) {
            return Err(EncodeError::Unencodable(TWO_NAMES.to_owned()));
        }
        // If the state has changed meanwhile, the later copy is closer to it for that reason alone.
        if keeps_more(state, &by_position, copy) && is_equal(state) {
            doubt.get_or_insert_with(|| TWO_NAMES.to_owned());
        }
    }
    let mut doubt = doubt.or_else(|| check_value(state).err().map(|why| why.to_string()));
    // The copy differs from the state. If it writes the same bytes, the form has lost a part, and not the type.
    if doubt.is_none() && attempt.is_repeated() && is_equal(state) {
        doubt = Some(TWO_FORMS.to_owned());
    }
    Ok(EncodedState { bytes: attempt.bytes, doubt })
}

/// Decodes a state, and skips the fields that its type lacks.
///
/// # Errors
/// Returns a [`DecodeError`].
pub fn decode_state<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    decode_names(tokens(bytes).ok_or_else(|| DecodeError::Malformed("it is no state".to_owned()))?)
}

/// Returns the tokens of an encoded state.
fn tokens(bytes: &[u8]) -> Option<Input<'_>> {
    let (last @ (0 | 1), named) = bytes.split_last()? else { return None };
    let mut input = after_mark(named, Limits::default())?;
    input.is_compact = *last == 1;
    input.skips_unknown = true;
    Some(input)
}

fn copy_by_position<T: Serialize + DeserializeOwned>(state: &T, bytes_max: usize) -> Option<T> {
    let copy = || {
        let mut bytes = Vec::new();
        super::encode(state, &mut bytes, bytes_max).ok()?;
        super::decode(&bytes, Limits::default()).ok()
    };
    contained::run(copy).ok()?
}

impl Dialect {
    fn write<T>(self, state: &T, bytes_max: usize) -> Result<Vec<u8>, EncodeError>
    where
        T: Serialize + DeserializeOwned,
    {
        let reader = Some(Reader::of_message::<T>());
        let encoding = Encoding { write: &|_, to| state.serialize(to), reader, bytes_max };
        let is_compact = self == Self::Compact;
        let named = match self {
            Self::Plain => encoding.read_back(1).map(|(named, _)| named),
            _ => encoding.write_names(1, Style { is_explicit: true, is_compact, ..Style::PLAIN }),
        };
        let mut bytes = named.map_err(Fault::into_error)?.bytes;
        bytes.push(is_compact.into());
        Ok(bytes)
    }
}

impl<T: Serialize + DeserializeOwned> Attempt<T> {
    /// Writes and reads a state. A type may panic in a dialect that it does not expect.
    fn new(state: &T, dialect: Dialect, bytes_max: usize) -> Result<Self, EncodeError> {
        let written = contained::run(|| dialect.write(state, bytes_max));
        let bytes = written.map_err(EncodeError::Unencodable)??;
        let structs = RefCell::default();
        let copy = tokens(&bytes).and_then(|mut input| {
            input.structs = Some(&structs);
            contained::run(|| decode_names(input)).ok()?.ok()
        });
        Ok(Self { dialect, bytes, copy, structs: structs.into_inner() })
    }

    /// Returns whether the copy writes the value that it was read from.
    fn is_repeated(&self) -> bool {
        let digest_of = |bytes: &[u8]| digest::of(tokens(bytes)?);
        let again = self.copy.as_ref().and_then(|it| self.dialect.write(it, usize::MAX).ok());
        again.is_some_and(|again| digest_of(&again) == digest_of(&self.bytes))
    }

    /// Fails if the copy differs because a field has two names. Returns a text if that is only possible.
    ///
    /// It compares bytes with their copies, and not with the state, which can change meanwhile.
    fn check_renames(&self) -> Result<Option<String>, EncodeError> {
        let write = |copy: &T| self.dialect.write(copy, usize::MAX).ok();
        let Some(copy) = self.copy.as_ref().and_then(write) else { return Ok(None) };
        let copier = |bytes: &[u8]| contained::run(|| write(&decode_state(bytes).ok()?)).ok()?;
        renames::check(&self.bytes, &self.structs, &copy, &copier)
    }
}
