//! The tokens of the named form. `docs/internals/protocol.md` describes its bytes.

use serde::de::{Deserializer, Error as _, Expected, Unexpected, Visitor};

use super::DecodeError;
use super::fault::Fault;
use super::input::Input;

/// The first byte of each token.
pub(super) mod tag {
    pub(crate) const NULL: u8 = 0;
    pub(crate) const SOME: u8 = 1;
    pub(crate) const BOOL: u8 = 2;
    pub(crate) const UNSIGNED: u8 = 3;
    pub(crate) const SIGNED: u8 = 4;
    pub(crate) const F32: u8 = 5;
    pub(crate) const F64: u8 = 6;
    pub(crate) const TEXT: u8 = 7;
    pub(crate) const BYTES: u8 = 8;
    pub(crate) const SEQUENCE: u8 = 9;
    pub(crate) const MAP: u8 = 10;
    pub(crate) const NONE: u8 = 11;
    pub(crate) const CHAR: u8 = 12;
}

/// A value without parts, or the beginning of one with parts.
#[derive(Clone, Copy)]
pub(super) enum Token<'de> {
    Null,
    Some,
    Bool(bool),
    Unsigned(u128),
    Signed(i128),
    F32(f32),
    F64(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    Sequence(usize),
    Map(usize),
    None,
    Char(char),
}

/// The variant of an enum, in either form.
#[derive(Clone, Copy)]
pub(super) enum Identifier<'de> {
    Index(u32),
    Name(&'de str),
}

impl<'de> Token<'de> {
    pub(super) fn read(input: &mut Input<'de>) -> Result<Self, Fault<DecodeError>> {
        Ok(match input.read::<u8>()? {
            tag::NULL => Self::Null,
            tag::SOME => Self::Some,
            tag::BOOL => Self::Bool(input.read()?),
            tag::UNSIGNED => Self::Unsigned(input.read()?),
            tag::SIGNED => Self::Signed(input.read()?),
            tag::F32 => Self::F32(input.read()?),
            tag::F64 => Self::F64(input.read()?),
            tag::TEXT => Self::Text(str::from_utf8(input.read_bytes()?).map_err(Fault::custom)?),
            tag::BYTES => Self::Bytes(input.read_bytes()?),
            tag::SEQUENCE => Self::Sequence(input.read_len()?),
            tag::MAP => Self::Map(input.read_len()?),
            tag::NONE => Self::None,
            tag::CHAR => Self::Char(input.read()?),
            found => return Err(Fault::custom(format_args!("no value has the tag {found}"))),
        })
    }

    /// Returns the error for a type that expects another token.
    #[cold]
    pub(super) fn instead_of(self, expected: &dyn Expected) -> Fault<DecodeError> {
        let found = match self {
            Self::Null => Unexpected::Unit,
            Self::Some | Self::None => Unexpected::Option,
            Self::Char(value) => Unexpected::Char(value),
            Self::Bool(value) => Unexpected::Bool(value),
            Self::Unsigned(_) | Self::Signed(_) => Unexpected::Other("integer"),
            Self::F32(_) | Self::F64(_) => Unexpected::Other("floating point"),
            Self::Text(text) => Unexpected::Str(text),
            Self::Bytes(bytes) => Unexpected::Bytes(bytes),
            Self::Sequence(_) => Unexpected::Seq,
            Self::Map(_) => Unexpected::Map,
        };
        Fault::invalid_type(found, expected)
    }
}

macro_rules! all_by_any {
    () => {
        serde::forward_to_deserialize_any! {
            bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
            unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
        }
    };
}

/// Reads a value without parts.
impl<'de> Deserializer<'de> for Token<'de> {
    type Error = Fault<DecodeError>;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        match self {
            Self::Null => visitor.visit_unit(),
            Self::None => visitor.visit_none(),
            Self::Char(value) => visitor.visit_char(value),
            Self::Bool(value) => visitor.visit_bool(value),
            // Most visitors take no 128 bits.
            Self::Unsigned(wide) => match u64::try_from(wide) {
                Ok(value) => visitor.visit_u64(value),
                Err(_) => visitor.visit_u128(wide),
            },
            Self::Signed(wide) => match i64::try_from(wide) {
                Ok(value) => visitor.visit_i64(value),
                Err(_) => visitor.visit_i128(wide),
            },
            Self::F32(value) => visitor.visit_f32(value),
            Self::F64(value) => visitor.visit_f64(value),
            Self::Text(text) => visitor.visit_borrowed_str(text),
            Self::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Self::Some | Self::Sequence(_) | Self::Map(_) => Err(self.instead_of(&visitor)),
        }
    }

    all_by_any!();
}

impl<'de> Deserializer<'de> for Identifier<'de> {
    type Error = Fault<DecodeError>;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        match self {
            Self::Index(index) => visitor.visit_u32(index),
            Self::Name(name) => visitor.visit_str(name),
        }
    }

    all_by_any!();
}
