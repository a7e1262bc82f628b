use bincode::config::Configuration;
use bincode::enc::write::Writer;
use bincode::enc::{Encode, EncoderImpl};
use bincode::error::EncodeError as BincodeError;

use super::fault::Fault;
use super::sites::Sites;
use super::token::tag;
use super::{EncodeError, Limits};

/// The buffer to which a message is appended, and the remaining budgets of the message.
///
/// On drop, the buffer is reset to its old length unless [`keep`](Self::keep) was called. So
/// neither an error nor a panic in a `Serialize` leaves half a message in it, which would corrupt
/// all later ones.
pub(super) struct Output<'o> {
    pub(super) into: &'o mut Vec<u8>,
    len_before: usize,
    len_max: usize,
    limits: &'o Limits,
    empty_elements: usize,
    pub(super) sites: Sites<'o>,
    /// True if the value is written in the named form.
    pub(super) has_names: bool,
    /// True if the value has failed for a reason that the named form does not have.
    pub(super) lacks_names: bool,
    /// True if a struct begins with a bare `str`, as one with serde's `tag` does.
    pub(super) may_have_tag: bool,
    /// True if the value contains an enum.
    pub(super) has_variant: bool,
    /// The number of `Some` around the next token.
    pub(super) somes: usize,
    pub(super) style: Style,
    /// The number of `Some` that were not left out.
    pub(super) somes_written: usize,
}

/// The variations of the named form. The first three leave the process, and the others serve comparisons.
#[derive(Clone, Copy, Default)]
pub(super) struct Style {
    /// True if `Some` is left out before a null, too.
    pub(super) omits_some: bool,
    /// True if each `Some` is written, and if `None` and `char` have tokens of their own.
    pub(super) is_explicit: bool,
    /// True if a type that has a form for people and one for machines writes the second.
    pub(super) is_compact: bool,
    /// True if a long sequence of bytes is one token.
    pub(super) packs_bytes: bool,
    /// True if a field that `skip_serializing_if` leaves out is a null. Under `flatten`, serde does not report
    /// such fields, so one entry with a null as its name stands for them.
    pub(super) shows_skipped: bool,
}

impl Style {
    /// The default, for constants.
    pub(super) const PLAIN: Self = Self {
        omits_some: false,
        is_explicit: false,
        is_compact: false,
        packs_bytes: false,
        shows_skipped: false,
    };
}

impl<'o> Output<'o> {
    #[inline]
    pub(super) fn new(into: &'o mut Vec<u8>, bytes_max: usize, limits: &'o Limits) -> Self {
        let len_before = into.len();
        let len_max = len_before.saturating_add(bytes_max);
        Self {
            into,
            len_before,
            len_max,
            limits,
            empty_elements: 0,
            sites: Sites::default(),
            has_names: false,
            lacks_names: false,
            may_have_tag: false,
            has_variant: false,
            somes: 0,
            style: Style::default(),
            somes_written: 0,
        }
    }

    #[inline]
    pub(super) fn keep(&mut self) {
        self.len_before = self.into.len();
    }

    #[inline]
    pub(super) fn limits(&self) -> &Limits {
        self.limits
    }

    /// Returns the length of the buffer. It shows whether an element took any bytes.
    #[inline]
    pub(super) fn written(&self) -> usize {
        self.into.len()
    }

    #[inline]
    pub(super) fn write<T: Encode + ?Sized>(
        &mut self,
        value: &T,
    ) -> Result<(), Fault<EncodeError>> {
        let writer = Bounded { into: self.into, len_max: self.len_max };
        let mut bincode = EncoderImpl::<_, Configuration>::new(writer, bincode::config::standard());
        // Only numbers, chars, text and bytes are written here. The only possible error is that of
        // the bounded writer.
        value.encode(&mut bincode).map_err(|_| self.too_large())
    }

    /// Returns the bytes of the value so far.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.into[self.len_before..]
    }

    /// Writes a token of the named form. As in JSON, `Some` is left out, unless it would become `None`.
    #[cold]
    #[inline(never)]
    pub(super) fn token<T: Encode>(&mut self, tag: u8, value: T) -> Result<(), Fault<EncodeError>> {
        let somes = std::mem::take(&mut self.somes);
        if self.style.is_explicit || (tag == tag::NULL && !self.style.omits_some) {
            self.somes_written += somes;
            (0..somes).try_for_each(|_| self.write(&tag::SOME))?;
        }
        self.write(&(tag, value))
    }

    /// Replaces the byte before `start` with a length.
    #[cold]
    #[inline(never)]
    pub(super) fn set_len(&mut self, start: usize, len: usize) -> Result<(), Fault<EncodeError>> {
        let mut bytes = [0; 9];
        let used = bincode::encode_into_slice(len as u64, &mut bytes, bincode::config::standard())
            .expect("a length has at most nine bytes");
        self.check_room(used - 1)?;
        self.into.splice(start - 1..start, bytes[..used].iter().copied());
        Ok(())
    }

    /// Fails unless the message may have `len` more bytes.
    #[inline]
    pub(super) fn check_room(&self, len: usize) -> Result<(), Fault<EncodeError>> {
        if len > self.len_max - self.into.len() { Err(self.too_large()) } else { Ok(()) }
    }

    #[cold]
    #[inline(never)]
    fn too_large(&self) -> Fault<EncodeError> {
        EncodeError::TooLarge { bytes_max: self.len_max - self.len_before }.into()
    }

    /// Takes an element without bytes from the budget, as the receiver will do.
    #[inline]
    pub(super) fn pay_for_empty(&mut self) -> Result<(), Fault<EncodeError>> {
        let empty_elements_max = self.limits.empty_elements_max;
        if self.empty_elements == empty_elements_max {
            // They may be the nulls of JSON. In the named form, each takes a byte.
            self.lacks_names = true;
            return Err(EncodeError::TooManyEmpty { empty_elements_max }.into());
        }
        self.empty_elements += 1;
        Ok(())
    }
}

impl Drop for Output<'_> {
    #[inline]
    fn drop(&mut self) {
        self.into.truncate(self.len_before);
    }
}

/// A writer that rejects a write before it exceeds the maximum length.
struct Bounded<'o> {
    into: &'o mut Vec<u8>,
    len_max: usize,
}

impl Writer for Bounded<'_> {
    #[inline(always)]
    fn write(&mut self, bytes: &[u8]) -> Result<(), BincodeError> {
        if bytes.len() > self.len_max - self.into.len() {
            return Err(BincodeError::UnexpectedEnd);
        }
        self.into.extend_from_slice(bytes);
        Ok(())
    }
}
