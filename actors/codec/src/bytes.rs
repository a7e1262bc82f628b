//! Sequences of bytes. serde hands over a `Vec<u8>` element by element, but by position it has the
//! encoding of a byte string. So its limits are checked once, and not for each byte.

use std::any::TypeId;

use serde::de::value::U8Deserializer;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, SeqAccess, Visitor};
use serde::forward_to_deserialize_any;
use serde::ser::{Impossible, Serialize, Serializer};

use super::DecodeError;
use super::fault::Fault;

/// The length from which a comparison takes a sequence of bytes as one token.
pub(super) const PACKED_MIN: usize = 1024;

/// The elements of a sequence of bytes.
pub(super) struct Bytes<'a>(pub(super) &'a [u8]);

/// Returns whether `T` is the item of an iterator over a collection of bytes.
#[inline]
pub(super) fn is_byte<T>() -> bool {
    typeid::of::<T>() == TypeId::of::<&u8>()
}

/// Returns the value of an item for which [`is_byte`] holds.
#[inline]
pub(super) fn value(byte: impl Serialize) -> u8 {
    byte.serialize(Byte).expect("the item is a byte")
}

/// Returns whether `V` is serde's own visitor of a `Vec<u8>`. Another one may read other elements, or fewer.
#[inline]
pub(super) fn is_visitor<V>() -> bool {
    let mut visitor = None;
    drop(Vec::<u8>::deserialize(VisitorProbe(&mut visitor)));
    visitor == Some(typeid::of::<V>())
}

impl<'de> SeqAccess<'de> for Bytes<'_> {
    type Error = Fault<DecodeError>;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Self::Error> {
        let Some(byte) = self.0.split_off_first() else { return Ok(None) };
        seed.deserialize(U8Deserializer::new(*byte)).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.0.len())
    }
}

/// A deserializer that notes the type of its visitor, and has an empty sequence.
struct VisitorProbe<'a>(&'a mut Option<TypeId>);

impl<'de> Deserializer<'de> for VisitorProbe<'_> {
    type Error = Fault<DecodeError>;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        *self.0 = Some(typeid::of::<V>());
        visitor.visit_seq(Bytes(&[]))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

/// A serializer that returns a byte, and fails for any other value.
struct Byte;

macro_rules! no_bytes {
    ($($method:ident $(<$value:ident>)? ($($argument:ty),*) -> $output:ident;)*) => {$(
        fn $method$(<$value: Serialize + ?Sized>)?(
            self, $(_: $argument),*
        ) -> Result<Self::$output, Self::Error> {
            Err(std::fmt::Error)
        }
    )*};
}

impl Serializer for Byte {
    type Ok = u8;
    type Error = std::fmt::Error;
    type SerializeSeq = Impossible<u8, Self::Error>;
    type SerializeTuple = Self::SerializeSeq;
    type SerializeTupleStruct = Self::SerializeSeq;
    type SerializeTupleVariant = Self::SerializeSeq;
    type SerializeMap = Self::SerializeSeq;
    type SerializeStruct = Self::SerializeSeq;
    type SerializeStructVariant = Self::SerializeSeq;

    #[inline]
    fn serialize_u8(self, byte: u8) -> Result<u8, Self::Error> {
        Ok(byte)
    }

    no_bytes! {
        serialize_bool(bool) -> Ok;
        serialize_i8(i8) -> Ok;
        serialize_i16(i16) -> Ok;
        serialize_i32(i32) -> Ok;
        serialize_i64(i64) -> Ok;
        serialize_u16(u16) -> Ok;
        serialize_u32(u32) -> Ok;
        serialize_u64(u64) -> Ok;
        serialize_f32(f32) -> Ok;
        serialize_f64(f64) -> Ok;
        serialize_char(char) -> Ok;
        serialize_str(&str) -> Ok;
        serialize_bytes(&[u8]) -> Ok;
        serialize_none() -> Ok;
        serialize_some<T>(&T) -> Ok;
        serialize_unit() -> Ok;
        serialize_unit_struct(&str) -> Ok;
        serialize_unit_variant(&str, u32, &str) -> Ok;
        serialize_newtype_struct<T>(&str, &T) -> Ok;
        serialize_newtype_variant<T>(&str, u32, &str, &T) -> Ok;
        serialize_seq(Option<usize>) -> SerializeSeq;
        serialize_tuple(usize) -> SerializeTuple;
        serialize_tuple_struct(&str, usize) -> SerializeTupleStruct;
        serialize_tuple_variant(&str, u32, &str, usize) -> SerializeTupleVariant;
        serialize_map(Option<usize>) -> SerializeMap;
        serialize_struct(&str, usize) -> SerializeStruct;
        serialize_struct_variant(&str, u32, &str, usize) -> SerializeStructVariant;
    }
}
