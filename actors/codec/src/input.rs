use std::cell::RefCell;

use bincode::config::Configuration;
use bincode::de::read::Reader;
use bincode::de::{Decode, Decoder as _, DecoderImpl};
use bincode::error::DecodeError as BincodeError;

use super::fault::Fault;
use super::variants::Variants;
use super::{DecodeError, Limits};

/// The rest of the input, and the remaining budgets of the message.
pub(super) struct Input<'de> {
    bincode: DecoderImpl<Rest<'de>, Configuration, ()>,
    limits: Limits,
    empty_elements_left: usize,
    reservable_elements_left: usize,
    /// True if the input is in the named form.
    pub(super) has_names: bool,
    /// True if the type has asked for something that only the named form has.
    pub(super) lacks_names: bool,
    /// True if the tag of a struct was skipped.
    pub(super) has_tag: bool,
    /// True if a field that the type lacks is no error.
    pub(super) skips_unknown: bool,
    /// True if the named form was written in the [compact style](super::output::Style::is_compact).
    pub(super) is_compact: bool,
    /// The name of the latest field, for errors.
    pub(super) field: &'de str,
    /// The list of the decoded variants, if a trial needs it.
    pub(super) variants: Option<&'de Variants>,
    /// The list of the decoded structs, if a check needs it.
    pub(super) structs: Option<&'de RefCell<Vec<Struct>>>,
}

/// A struct in the named form.
pub(super) struct Struct {
    /// The length of the input from its first token on.
    pub(super) remaining: usize,
    /// The names that its type reads, with their aliases.
    pub(super) fields: &'static [&'static str],
}

impl<'de> Input<'de> {
    #[inline]
    pub(super) fn new(bytes: &'de [u8], limits: Limits) -> Self {
        Self {
            bincode: DecoderImpl::new(Rest(bytes), bincode::config::standard(), ()),
            limits,
            empty_elements_left: limits.empty_elements_max,
            reservable_elements_left: bytes.len(),
            has_names: false,
            lacks_names: false,
            has_tag: false,
            skips_unknown: false,
            is_compact: false,
            field: "",
            variants: None,
            structs: None,
        }
    }

    /// Notes that a struct begins with the next token.
    pub(super) fn note_struct(&mut self, fields: &'static [&'static str]) {
        if let Some(structs) = self.structs {
            structs.borrow_mut().push(Struct { remaining: self.remaining(), fields });
        }
    }

    #[inline]
    pub(super) fn limits(&self) -> &Limits {
        &self.limits
    }

    #[inline]
    pub(super) fn remaining(&mut self) -> usize {
        self.rest().len()
    }

    #[inline]
    pub(super) fn rest(&mut self) -> &'de [u8] {
        self.bincode.reader().0
    }

    #[inline]
    pub(super) fn read<T: Decode<()>>(&mut self) -> Result<T, Fault<DecodeError>> {
        T::decode(&mut self.bincode).map_err(Fault::from)
    }

    /// Reads a length. One that exceeds `usize` is longer than any message.
    #[inline]
    pub(super) fn read_len(&mut self) -> Result<usize, Fault<DecodeError>> {
        usize::try_from(self.read::<u64>()?).map_err(|_| DecodeError::Truncated.into())
    }

    /// Reads a length and as many bytes.
    #[inline]
    pub(super) fn read_bytes(&mut self) -> Result<&'de [u8], Fault<DecodeError>> {
        let len = self.read_len()?;
        let rest = &mut self.bincode.reader().0;
        let (bytes, after) = rest.split_at_checked(len).ok_or(DecodeError::Truncated)?;
        *rest = after;
        Ok(bytes)
    }

    /// Returns the number of elements, at most `len`, for which memory may be reserved in advance.
    ///
    /// In a valid message, each element takes at least one byte of its own. (Elements without bytes
    /// have a separate budget.) So all sequences of a message together have at most as many
    /// elements as the message has bytes. This many are reserved in total, so nesting cannot
    /// multiply the memory.
    #[inline]
    pub(super) fn reserve(&mut self, len: usize) -> usize {
        let granted = len.min(self.reservable_elements_left);
        self.reservable_elements_left -= granted;
        granted
    }

    /// Takes an element without bytes from the budget.
    #[inline]
    pub(super) fn pay_for_empty(&mut self) -> Result<(), Fault<DecodeError>> {
        let empty_elements_max = self.limits.empty_elements_max;
        self.empty_elements_left = self
            .empty_elements_left
            .checked_sub(1)
            .ok_or(DecodeError::TooManyEmpty { empty_elements_max })?;
        Ok(())
    }
}

/// A reader for the input. The slice reader of bincode does not reveal how many bytes remain.
struct Rest<'de>(&'de [u8]);

impl Reader for Rest<'_> {
    #[inline(always)]
    fn read(&mut self, bytes: &mut [u8]) -> Result<(), BincodeError> {
        let Some((read, after)) = self.0.split_at_checked(bytes.len()) else {
            return Err(BincodeError::UnexpectedEnd { additional: bytes.len() - self.0.len() });
        };
        bytes.copy_from_slice(read);
        self.0 = after;
        Ok(())
    }

    #[inline]
    fn peek_read(&mut self, len: usize) -> Option<&[u8]> {
        self.0.get(..len)
    }

    #[inline]
    fn consume(&mut self, len: usize) {
        self.0 = self.0.get(len..).unwrap_or_default();
    }
}
