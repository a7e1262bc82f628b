//! The choice between the two forms of a message.
//!
//! A serializer cannot see that a value needs names: an untagged enum writes only its content. So the
//! sender writes by position, and then decodes those bytes itself in a *trial*. If that fails, it writes
//! the value again, with names. [Sites](super::sites) spare later plain values the trial.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decoder::Decoder;
use super::encoder::Encoder;
use super::fault::Fault;
use super::input::Input;
use super::output::Output;
use super::sites::{Known, Sites};
use super::{DecodeError, EncodeError, Limits, pass};

/// The byte with which the named form begins. It starts no valid number, length, option or variant.
const ESCAPE: u8 = 255;

/// The bytes after the escapes, with the version of the named form.
const MARK: &[u8] = b"N1";

/// The number of escapes for a type that cannot be tried. It covers a leading hash or signature.
const ESCAPES_UNTRIED: usize = 128;

/// The number of failed attempts at untagged variants that any message may cause, and that for each byte.
const MISMATCHES_MIN: usize = 1 << 16;
const MISMATCHES_PER_BYTE: usize = 16;

type Write<'a> = &'a dyn Fn(Encoder<'_, '_>) -> Result<(), Fault<EncodeError>>;
type Read<'a> = &'a mut dyn FnMut(Decoder<'_, '_>) -> Result<(), Fault<DecodeError>>;

/// The `Deserialize` of a type, for trials.
#[derive(Clone, Copy, Debug)]
pub struct Reader(fn(Decoder<'_, '_>) -> Result<(), Fault<DecodeError>>);

/// The outcome of a trial by position.
#[derive(PartialEq)]
enum Trial {
    Passed,
    NeedsNames,
    Truncated,
    Failed,
}

impl Reader {
    /// Returns the reader of `T`.
    #[must_use]
    pub fn of<T: DeserializeOwned>() -> Self {
        Self(|decoder| match T::deserialize(decoder) {
            Ok(_copy) => {
                pass::end_trial();
                Ok(())
            }
            Err(why) => Err(why),
        })
    }

    /// Returns whether the type needs the second of these two forms of one value.
    #[must_use]
    pub fn needs_names(self, plain: &[u8], named: &[u8]) -> bool {
        self.try_names(named)
            .is_some_and(|has_tag| has_tag || self.try_positions(plain) != Trial::Passed)
    }

    fn try_positions(self, bytes: &[u8]) -> Trial {
        let mut input = Input::new(bytes, Limits::default());
        match pass::trial(|| self.0(Decoder::new(&mut input)).map_err(Fault::into_error)) {
            // The type may have wrapped or ignored the error.
            _ if input.lacks_names => Trial::NeedsNames,
            Some(Ok(())) if input.remaining() == 0 => Trial::Passed,
            Some(Err(DecodeError::Truncated)) => Trial::Truncated,
            _ => Trial::Failed,
        }
    }

    /// Tries the named form. If the type takes it, returns whether a struct in it has a tag.
    fn try_names(mut self, bytes: &[u8]) -> Option<bool> {
        let mut input = after_mark(bytes, Limits::default())?;
        pass::trial(|| read_names(&mut input, &mut self.0))?.ok().map(|()| input.has_tag)
    }

    /// Returns the input if it is in the named form. That form fails by position within its escapes.
    #[cold]
    #[inline(never)]
    fn named(self, bytes: &[u8], limits: Limits) -> Option<Input<'_>> {
        after_mark(bytes, limits).filter(|_| self.try_positions(bytes) != Trial::Passed)
    }

    /// Returns a number of escapes that no value by position begins with. One is enough, unless the type
    /// begins with bytes or floats.
    fn escapes(self, bytes_max: usize) -> usize {
        let mut escapes = 1;
        while escapes < bytes_max
            && let Trial::Passed | Trial::Truncated = self.try_positions(&vec![ESCAPE; escapes])
        {
            escapes *= 2;
        }
        escapes
    }
}

/// Appends a value of a user's type: as [`encode`](super::encode) does if the type can read that, and
/// otherwise with names.
///
/// # Errors
/// Returns an [`EncodeError`]. `into` then has its previous content.
pub fn encode_message<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<(), EncodeError> {
    encode_for(Some(Reader::of::<T>()), value, into, bytes_max)
}

/// Does the same as [`encode_message`] where the bounds lack `Deserialize`. Without a reader, a value gets
/// names only if it cannot be written without them.
///
/// # Errors
/// Returns an [`EncodeError`]. `into` then has its previous content.
pub fn encode_for<T: Serialize>(
    reader: Option<Reader>,
    value: &T,
    into: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<(), EncodeError> {
    Encoding { write: &|encoder| value.serialize(encoder), reader, bytes_max }
        .append(into)
        .map_err(Fault::into_error)
}

/// Appends a value in the named form, whether it needs that or not.
///
/// # Errors
/// Returns an [`EncodeError`]. `into` then has its previous content.
pub fn encode_with_names<T: Serialize>(
    value: &T,
    into: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<(), EncodeError> {
    Encoding { write: &|encoder| value.serialize(encoder), reader: None, bytes_max }
        .with_names(into)
        .map_err(Fault::into_error)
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
        && let Some(mut input) = Reader::of::<T>().named(bytes, limits)
    {
        let mut decoded = Err(DecodeError::Truncated);
        let read: Read<'_> = &mut |decoder| {
            decoded = Ok(T::deserialize(decoder)?);
            Ok(())
        };
        read_names(&mut input, read)?;
        return decoded;
    }
    super::decode(bytes, limits)
}

fn after_mark(bytes: &[u8], limits: Limits) -> Option<Input<'_>> {
    let escapes = bytes.iter().position(|byte| *byte != ESCAPE)?;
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

/// A value that is to be encoded, without its type.
struct Encoding<'a> {
    write: Write<'a>,
    reader: Option<Reader>,
    bytes_max: usize,
}

impl Encoding<'_> {
    fn append(&self, into: &mut Vec<u8>) -> Result<(), Fault<EncodeError>> {
        thread_local! {
            static KNOWN: Known = Known::new();
        }
        if pass::is_trial() {
            // Only this form reaches every part of a value.
            return Self { reader: None, ..*self }.with_names(into);
        }
        let _message = pass::OneMessage::begin();
        match KNOWN.try_with(|known| self.choose(known, into)) {
            Ok(appended) => appended,
            // The thread is ending.
            Err(_) => self.choose(&Known::new(), into),
        }
    }

    fn choose(&self, known: &Known, into: &mut Vec<u8>) -> Result<(), Fault<EncodeError>> {
        let limits = Limits::default();
        let mut output = Output::new(into, self.bytes_max, &limits);
        if let Some(reader) = self.reader {
            output.sites = Sites::new(known, reader.0 as usize);
        }
        let written = (self.write)(Encoder::new(&mut output));
        if output.lacks_names {
            drop(output);
            return self.with_names(into);
        }
        written?;
        if !output.sites.are_known()
            && let Some(named) = self.after_trial(&output)?
        {
            drop(output);
            into.extend(named);
            return Ok(());
        }
        output.keep();
        Ok(())
    }

    /// Tries the bytes by position. Returns the named form if that must replace them.
    #[cold]
    #[inline(never)]
    fn after_trial(&self, output: &Output<'_>) -> Result<Option<Vec<u8>>, Fault<EncodeError>> {
        let Some(reader) = self.reader else { return Ok(None) };
        let mut named = Vec::new();
        let mut try_names =
            || self.with_names(&mut named).ok().and_then(|()| reader.try_names(&named));
        match reader.try_positions(output.bytes()) {
            // The bytes of a tag can pass for the fields behind it.
            Trial::Passed if output.may_have_tag && try_names() == Some(true) => Ok(Some(named)),
            Trial::Passed => {
                output.sites.remember();
                Ok(None)
            }
            Trial::NeedsNames => self.with_names(&mut named).map(|()| Some(named)),
            // Names help if the type reads other fields than it writes. If it rejects the value itself,
            // the receiver decides: its version of the type may differ.
            Trial::Truncated | Trial::Failed => Ok(try_names().map(|_| named)),
        }
    }

    #[cold]
    #[inline(never)]
    fn with_names(&self, into: &mut Vec<u8>) -> Result<(), Fault<EncodeError>> {
        let escapes = self.reader.map_or(ESCAPES_UNTRIED, |it| it.escapes(self.bytes_max));
        let mut limits = Limits::default();
        if pass::is_trial() {
            // A value that has arrived by position can have twice as many levels with names.
            limits.depth_max *= 2;
        }
        let mut output = Output::new(into, self.bytes_max, &limits);
        output.has_names = true;
        for byte in std::iter::repeat_n(&ESCAPE, escapes).chain(MARK) {
            output.write(byte)?;
        }
        pass::with_names(|| (self.write)(Encoder::new(&mut output)))?;
        output.keep();
        Ok(())
    }
}
