//! The choice between the two [forms](super::form) of a message.
//!
//! A serializer cannot see that a value needs names: an untagged enum writes only its content. So the
//! sender writes by position, and then decodes those bytes itself in a *trial*. If that fails, or gives
//! another value, it writes again with names. [Sites](super::sites) spare later plain values the trial.

use std::any::Any;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::encoder::Encoder;
use super::fault::Fault;
use super::form::{Decoded, ESCAPE, MARK, Reader, Trial};
use super::output::Output;
use super::sites::{Known, Sites};
use super::{EncodeError, Limits, pass};

/// The number of escapes for a type that cannot be tried. It covers a leading hash or signature.
const ESCAPES_UNTRIED: usize = 128;

/// Writes a value, or the given copy of an answer.
type Write<'a> = &'a dyn Fn(Option<&dyn Any>, Encoder<'_, '_>) -> Result<(), Fault<EncodeError>>;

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
    encode_for(Some(Reader::of_message::<T>()), value, into, bytes_max)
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
    Encoding { write: &|_, encoder| value.serialize(encoder), reader, bytes_max }
        .append(into)
        .map_err(Fault::into_error)
}

/// Does the same as [`encode_for`] with [`Reader::of_answer`].
pub(crate) fn encode_answer<T: Serialize + 'static>(
    reader: Option<Reader>,
    value: &T,
    into: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<(), EncodeError> {
    let write: Write<'_> =
        &|copy, encoder| copy.and_then(<dyn Any>::downcast_ref).unwrap_or(value).serialize(encoder);
    Encoding { write, reader, bytes_max }.append(into).map_err(Fault::into_error)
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
    Encoding { write: &|_, encoder| value.serialize(encoder), reader: None, bytes_max }
        .with_names(into)
        .map_err(Fault::into_error)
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
        let written = (self.write)(None, Encoder::new(&mut output));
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
        let try_names = |named: &mut Vec<u8>| {
            named.clear();
            self.with_names(named).ok().and_then(|()| reader.try_names(named))
        };
        let mut differs = false;
        match reader.inspect_positions(output.bytes(), &mut |copy| differs = !self.equals(copy)) {
            // The bytes of a tag can pass for the fields behind it.
            Trial::Passed if output.may_have_tag && try_names(&mut named) == Some(true) => {
                Ok(Some(named))
            }
            // Some types change each value that they read. Names would only shut out older nodes.
            Trial::Passed if differs && self.names_help(&mut named) => Ok(Some(named)),
            Trial::Passed => {
                output.sites.remember();
                Ok(None)
            }
            Trial::NeedsNames => self.with_names(&mut named).map(|()| Some(named)),
            // Names help if the type reads other fields than it writes. If it rejects the value itself,
            // the receiver decides: its version of the type may differ.
            Trial::Truncated | Trial::Failed => Ok(try_names(&mut named).map(|_| named)),
        }
    }

    /// Writes the named form. Returns whether it restores the value, or makes the receiver refuse a
    /// `Some(None)` that the type would misread.
    fn names_help(&self, named: &mut Vec<u8>) -> bool {
        named.clear();
        self.with_best_names(named).is_ok_and(|is_refused| is_refused || self.restores(named))
    }

    fn with_names(&self, into: &mut Vec<u8>) -> Result<(), Fault<EncodeError>> {
        self.with_best_names(into).map(drop)
    }

    /// Writes the named form. Returns whether the type refuses it, and would read JSON as another value.
    #[cold]
    #[inline(never)]
    fn with_best_names(&self, into: &mut Vec<u8>) -> Result<bool, Fault<EncodeError>> {
        let start = into.len();
        let has_some = self.write_names(into, false)?;
        let Some(reader) = self.reader.filter(|_| has_some) else { return Ok(false) };
        // A type that is made for JSON reads `Some(None)` from a bare null.
        let mut bare = Vec::new();
        if reader.try_names(&into[start..]).is_some() || self.write_names(&mut bare, true).is_err()
        {
            return Ok(false);
        }
        if !self.restores(&bare) {
            return Ok(reader.try_names(&bare).is_some());
        }
        into.splice(start.., bare);
        Ok(false)
    }

    /// Returns whether the form has a `Some` before a null.
    fn write_names(
        &self,
        into: &mut Vec<u8>,
        omits_some: bool,
    ) -> Result<bool, Fault<EncodeError>> {
        let escapes = self.reader.map_or(ESCAPES_UNTRIED, |it| it.escapes(self.bytes_max));
        let mut limits = Limits::default();
        if pass::is_trial() {
            // A value that has arrived by position can have twice as many levels with names.
            limits.depth_max *= 2;
        }
        let mut output = Output::new(into, self.bytes_max, &limits);
        output.has_names = true;
        output.omits_some = omits_some;
        for byte in std::iter::repeat_n(&ESCAPE, escapes).chain(MARK) {
            output.write(byte)?;
        }
        pass::with_names(|| (self.write)(None, Encoder::new(&mut output)))?;
        output.keep();
        Ok(output.has_some)
    }

    /// Returns whether a receiver is known to get the value from this named form.
    fn restores(&self, named: &[u8]) -> bool {
        let mut is_same = false;
        let tried = self
            .reader
            .and_then(|it| it.inspect_names(named, &mut |copy| is_same = self.equals(copy)));
        tried.is_some() && is_same
    }

    /// Compares the value with its copy, within a trial.
    fn equals(&self, copy: Decoded<'_>) -> bool {
        let write: Write<'_> = &|_, encoder| match copy {
            Decoded::Message(write) => write(encoder),
            Decoded::Answer(answer) => (self.write)(Some(answer), encoder),
        };
        // A `Serialize` that works only once must not fail the trial.
        pass::trial(|| Encoding { write, ..*self }.digest() == self.digest()).unwrap_or(true)
    }

    /// Returns how often each byte occurs in an encoding. Their order differs between equal hash maps.
    fn digest(&self) -> Option<Vec<usize>> {
        let (mut bytes, limits) = (Vec::new(), Limits::default());
        let mut output = Output::new(&mut bytes, self.bytes_max, &limits);
        let by_position = (self.write)(None, Encoder::new(&mut output)).map(|()| output.keep());
        drop(output);
        if by_position.is_err() {
            self.write_names(&mut bytes, false).ok()?;
        }
        let mut counts = vec![0; 256];
        bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        Some(counts)
    }
}
