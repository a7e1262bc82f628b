//! The choice between the two [forms](super::form) of a message.
//!
//! A serializer cannot see that a value needs names: an untagged enum writes only its content. So the
//! sender writes by position, and then decodes those bytes itself in a *trial*. If that fails, or gives
//! another value, it writes again with names. [Sites](super::sites) spare later plain values the trial.
//!
//! A value with names is always read back. If it would arrive damaged, it is refused.

use std::any::Any;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::encoder::Encoder;
use super::fault::Fault;
use super::form::{ESCAPE, MARK, Reader};
use super::output::{Output, Style};
use super::sites::{Known, Sites};
use super::{EncodeError, Limits, pass};

/// The number of escapes for a type that cannot be tried. It covers a leading hash or signature.
const ESCAPES_UNTRIED: usize = 128;

/// Writes a value, or the given copy of an answer.
pub(super) type Write<'a> =
    &'a dyn Fn(Option<&dyn Any>, Encoder<'_, '_>) -> Result<(), Fault<EncodeError>>;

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
pub(super) struct Encoding<'a> {
    pub(super) write: Write<'a>,
    pub(super) reader: Option<Reader>,
    pub(super) bytes_max: usize,
}

impl Encoding<'_> {
    fn append(&self, into: &mut Vec<u8>) -> Result<(), Fault<EncodeError>> {
        if pass::is_trial() {
            // Only this form reaches every part of a value.
            return Self { reader: None, ..*self }.with_names(into);
        }
        pass::one_message(|known| self.choose(known, into))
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
        if !output.sites.are_known() && self.needs_names(&output) {
            drop(output);
            return self.with_names(into);
        }
        output.keep();
        Ok(())
    }

    #[cold]
    #[inline(never)]
    fn with_names(&self, into: &mut Vec<u8>) -> Result<(), Fault<EncodeError>> {
        let escapes = self.reader.map_or(ESCAPES_UNTRIED, |it| it.escapes(self.bytes_max));
        let (named, copy) = self.read_back(escapes)?;
        if let Some(copy) = copy {
            self.check(&named.bytes, &copy.bytes)?;
        }
        into.extend(named.bytes);
        Ok(())
    }

    pub(super) fn write_names(
        &self,
        escapes: usize,
        style: Style,
    ) -> Result<Named, Fault<EncodeError>> {
        let mut limits = Limits::default();
        if pass::is_trial() {
            // A value that has arrived by position can have twice as many levels with names.
            limits.depth_max *= 2;
        }
        let mut bytes = Vec::new();
        let mut output = Output::new(&mut bytes, self.bytes_max, &limits);
        output.has_names = true;
        output.style = style;
        for byte in std::iter::repeat_n(&ESCAPE, escapes).chain(MARK) {
            output.write(byte)?;
        }
        pass::with_names(|| (self.write)(None, Encoder::new(&mut output)))?;
        output.keep();
        let somes = output.somes_written;
        drop(output);
        Ok(Named { bytes, somes })
    }
}

/// A value in the named form.
pub(super) struct Named {
    pub(super) bytes: Vec<u8>,
    /// The number of `Some` that it has before nulls.
    pub(super) somes: usize,
}
