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
pub fn encode_answer<T: Serialize + 'static>(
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
        let mut try_names =
            || self.with_names(&mut named).ok().and_then(|()| reader.try_names(&named));
        let (plain, mut again) = (output.bytes(), None);
        match reader
            .inspect_positions(plain, &mut |copy| again = self.rewrite(copy, Encoding::plain))
        {
            // A value that contains its age can differ once by chance.
            Trial::Passed
                if again.is_some_and(|it| {
                    !are_alike(plain, &it) && (0..3).all(|_| self.is_misread(reader, plain))
                }) =>
            {
                self.with_names(&mut named).map(|()| Some(named))
            }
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

    /// Returns whether the copy from `plain` survives a round trip only with names.
    ///
    /// This writes only copies, each once: the original may change meanwhile, and has other addresses.
    fn is_misread(&self, reader: Reader, plain: &[u8]) -> bool {
        let mut again = None;
        reader.inspect_positions(plain, &mut |copy| again = self.rewrite(copy, Encoding::plain));
        let Some(again) = &again else { return false };
        let is_same = |copy: Decoded<'_>| {
            self.rewrite(copy, Encoding::plain).is_some_and(|it| are_alike(&it, again))
        };
        let (mut survives, mut named) = (false, Vec::new());
        if reader.inspect_positions(again, &mut |copy| survives = is_same(copy)) == Trial::Passed
            && survives
        {
            return false;
        }
        reader.inspect_positions(plain, &mut |copy| {
            self.rewrite(copy, |it| it.with_names(&mut named));
        });
        reader.inspect_names(&named, &mut |copy| survives = is_same(copy)).is_some() && survives
    }

    /// Encodes the copy of a trial.
    fn rewrite<R>(
        &self,
        copy: Decoded<'_>,
        encode: impl FnOnce(&Encoding<'_>) -> Result<R, Fault<EncodeError>>,
    ) -> Option<R> {
        let write: Write<'_> = &|_, encoder| match copy {
            Decoded::Message(write) => write(encoder),
            Decoded::Answer(answer) => (self.write)(Some(answer), encoder),
        };
        pass::trial(|| encode(&Encoding { write, ..*self }).ok())?
    }

    fn plain(encoding: &Encoding<'_>) -> Result<Vec<u8>, Fault<EncodeError>> {
        let (mut bytes, limits) = (Vec::new(), Limits::default());
        let mut output = Output::new(&mut bytes, encoding.bytes_max, &limits);
        (encoding.write)(None, Encoder::new(&mut output))?;
        output.keep();
        drop(output);
        Ok(bytes)
    }

    #[cold]
    #[inline(never)]
    fn with_names(&self, into: &mut Vec<u8>) -> Result<(), Fault<EncodeError>> {
        let start = into.len();
        let somes = self.write_names(into, false)?;
        // A type that is made for JSON reads `Some(None)` only from a bare null. Others would lose the `Some`.
        if let Some(reader) = self.reader
            && somes > 0
            && reader.try_names(&into[start..]).is_none()
        {
            let (whole, mut kept) = (into.split_off(start), None);
            self.write_names(into, true)?;
            reader.inspect_names(&into[start..], &mut |copy| {
                kept = self.rewrite(copy, |it| it.write_names(&mut Vec::new(), false));
            });
            if kept != Some(somes) {
                into.splice(start.., whole);
            }
        }
        Ok(())
    }

    /// Returns the number of `Some` that the form has before nulls.
    fn write_names(
        &self,
        into: &mut Vec<u8>,
        omits_some: bool,
    ) -> Result<usize, Fault<EncodeError>> {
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
        Ok(output.somes_written)
    }
}

/// Returns whether two encodings have the same bytes in any order, as those of equal hash maps do.
fn are_alike(one: &[u8], other: &[u8]) -> bool {
    let counts = |bytes: &[u8]| {
        let mut counts = [0_usize; 256];
        bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        counts
    };
    one == other || counts(one) == counts(other)
}
