//! The two forms of a message, by position and with names, and how a type reads them.

use std::any::Any;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decoder::Decoder;
use super::encoder::Encoder;
use super::fault::Fault;
use super::input::Input;
use super::variants::Variants;
use super::{DecodeError, EncodeError, Limits, pass};

/// The byte with which the named form begins. It starts no valid number, length, option or variant.
pub(super) const ESCAPE: u8 = 255;

/// The bytes after the escapes, with the version of the named form.
pub(super) const MARK: &[u8] = b"N1";

/// The number of failed attempts at untagged variants that any message may cause, and that for each byte.
const MISMATCHES_MIN: usize = 1 << 16;
const MISMATCHES_PER_BYTE: usize = 16;

type Inspect<'a> = &'a mut dyn FnMut(Decoded<'_>);
type Read<'a> = &'a mut dyn FnMut(Decoder<'_, '_>) -> Result<(), Fault<DecodeError>>;

/// The `Deserialize` of a type, for trials.
#[derive(Clone, Copy, Debug)]
pub struct Reader(pub(super) fn(Decoder<'_, '_>, Inspect<'_>) -> Result<(), Fault<DecodeError>>);

/// The copy that a trial has decoded.
#[derive(Clone, Copy)]
pub(super) enum Decoded<'a> {
    /// A function that writes it again.
    Message(&'a dyn Fn(Encoder<'_, '_>) -> Result<(), Fault<EncodeError>>),
    /// A reply never has both of serde's bounds in one place, so its reader cannot write.
    Answer(&'a dyn Any),
}

/// The outcome of a trial by position.
#[derive(PartialEq)]
pub(super) enum Trial {
    Passed,
    NeedsNames,
    Truncated,
    Failed,
}

impl Reader {
    /// Returns a reader of `T` whose copies cannot be compared.
    #[must_use]
    pub fn of<T: DeserializeOwned>() -> Self {
        Self(|decoder, _| T::deserialize(decoder).map(|_copy| pass::end_trial()))
    }

    pub(super) fn of_message<T: Serialize + DeserializeOwned>() -> Self {
        Self(|decoder, inspect| {
            let copy = T::deserialize(decoder)?;
            inspect(Decoded::Message(&|encoder| copy.serialize(encoder)));
            pass::end_trial();
            Ok(())
        })
    }

    /// Returns a reader for [`encode_answer`](super::encode_answer).
    #[must_use]
    pub fn of_answer<T: DeserializeOwned + 'static>() -> Self {
        Self(|decoder, inspect| {
            let copy = T::deserialize(decoder)?;
            inspect(Decoded::Answer(&copy));
            pass::end_trial();
            Ok(())
        })
    }

    /// Returns whether the type needs the second of these two forms of one value.
    #[must_use]
    pub fn needs_names(self, plain: &[u8], named: &[u8]) -> bool {
        let by_position = Variants::default();
        let mut input = Input::new(plain, Limits::default());
        input.variants = Some(&by_position);
        let trial = self.inspect_positions(input, &mut |_| ());
        let by_name = Variants::default();
        let has_tag = after_mark(named, Limits::default()).and_then(|mut input| {
            input.variants = Some(&by_name);
            self.inspect_names(input, &mut |_| ())
        });
        match trial {
            Trial::NeedsNames => true,
            // The bytes of a tag can pass for the fields behind it.
            Trial::Passed => has_tag.is_some_and(|it| it || !by_name.are_among(&by_position)),
            // Names help if the type reads other fields than it writes. If it rejects the value itself,
            // the receiver decides: its version of the type may differ.
            Trial::Truncated | Trial::Failed => has_tag.is_some(),
        }
    }

    fn try_positions(self, bytes: &[u8]) -> Trial {
        self.inspect_positions(Input::new(bytes, Limits::default()), &mut |_| ())
    }

    pub(super) fn inspect_positions(self, mut input: Input<'_>, inspect: Inspect<'_>) -> Trial {
        match pass::trial(|| self.0(Decoder::new(&mut input), inspect).map_err(Fault::into_error)) {
            // The type may have wrapped or ignored the error.
            _ if input.lacks_names => Trial::NeedsNames,
            Some(Ok(())) if input.remaining() == 0 => Trial::Passed,
            Some(Err(DecodeError::Truncated)) => Trial::Truncated,
            _ => Trial::Failed,
        }
    }

    /// Tries the named form. If the type takes it, returns whether a struct in it has a tag.
    pub(super) fn inspect_names(self, mut input: Input<'_>, inspect: Inspect<'_>) -> Option<bool> {
        let read: Read<'_> = &mut |decoder| self.0(decoder, inspect);
        pass::trial(|| read_names(&mut input, read))?.ok().map(|()| input.has_tag)
    }

    /// Returns the input if it is in the named form. That form fails by position within its escapes.
    #[cold]
    #[inline(never)]
    pub(super) fn named(self, bytes: &[u8], limits: Limits) -> Option<Input<'_>> {
        after_mark(bytes, limits).filter(|_| self.try_positions(bytes) != Trial::Passed)
    }

    /// Returns a number of escapes that no value by position begins with. One is enough, unless the type
    /// begins with bytes or floats.
    pub(super) fn escapes(self, bytes_max: usize) -> usize {
        let mut escapes = 1;
        while escapes < bytes_max
            && let Trial::Passed | Trial::Truncated = self.try_positions(&vec![ESCAPE; escapes])
        {
            escapes *= 2;
        }
        escapes
    }
}

/// Decodes a value in either form.
///
/// The guarantees of [`decode`](super::decode) hold, except for a recursive type that serde buffers. serde
/// copies the rest of the value at each level of a tagged enum, and for each attempt at an untagged one.
///
/// # Errors
/// Returns a [`DecodeError`].
#[inline]
pub fn decode_message<T: DeserializeOwned>(bytes: &[u8], limits: Limits) -> Result<T, DecodeError> {
    if let [ESCAPE, ..] = bytes
        && let Some(input) = Reader::of::<T>().named(bytes, limits)
    {
        return decode_names(input);
    }
    super::decode(bytes, limits)
}

/// Decodes the named form of a state, and skips the fields that its type lacks. Returns `None` for the
/// other form.
#[must_use]
pub fn decode_named_state<T: DeserializeOwned>(bytes: &[u8]) -> Option<Result<T, DecodeError>> {
    let mut input = Reader::of::<T>().named(bytes, Limits::default())?;
    input.skips_unknown = true;
    Some(decode_names(input))
}

pub(super) fn decode_names<T: DeserializeOwned>(mut input: Input<'_>) -> Result<T, DecodeError> {
    let mut decoded = Err(DecodeError::Truncated);
    read_names(&mut input, &mut |decoder| {
        decoded = Ok(T::deserialize(decoder)?);
        Ok(())
    })?;
    decoded
}

pub(super) fn after_mark(bytes: &[u8], limits: Limits) -> Option<Input<'_>> {
    let escapes = bytes.iter().position(|byte| *byte != ESCAPE).filter(|it| *it > 0)?;
    let mut input = Input::new(bytes[escapes..].strip_prefix(MARK)?, limits);
    input.has_names = true;
    Some(input)
}

fn read_names(input: &mut Input<'_>, read: Read<'_>) -> Result<(), DecodeError> {
    let max = input.remaining().saturating_mul(MISMATCHES_PER_BYTE).saturating_add(MISMATCHES_MIN);
    match pass::within_mismatches(max, || pass::with_names(|| read(Decoder::new(input)))) {
        Some(Ok(())) if input.remaining() == 0 => Ok(()),
        Some(Ok(())) => Err(DecodeError::TrailingBytes { bytes: input.remaining() }),
        Some(Err(why)) => Err(why.into_error()),
        None => Err(DecodeError::Malformed("too many untagged variants did not fit it".to_owned())),
    }
}
