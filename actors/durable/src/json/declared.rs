//! The fields that a derived struct can read, also those that its text leaves out.
//!
//! A derived decoder accepts the number of a field as its name, and then asks for a value of that field's type.
//! The decoding ends there, so no decoder of a field runs.

use std::any::type_name;

use serde::de::value::{Error, U64Deserializer};
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

/// The name and the size of a field's type.
pub(super) type FieldType = (&'static str, usize);

/// An object with the name of one field, and no value.
struct Question {
    number: Option<u64>,
    answer: Option<FieldType>,
}

/// Returns the type of a field of a derived struct, which may be in an `Option` or a `Box`. The numbers begin at 0,
/// and a field with `skip` has none.
pub(super) fn field_type<'de, T: Deserialize<'de>>(number: u64) -> Option<FieldType> {
    let mut question = Question { number: Some(number), answer: None };
    drop(T::deserialize(&mut question));
    question.answer.filter(|it| it.0 != type_name::<IgnoredAny>())
}

impl<'de> Deserializer<'de> for &mut Question {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom(""))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de> MapAccess<'de> for Question {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.number.take().map(|it| seed.deserialize(U64Deserializer::new(it))).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<S::Value, Error> {
        self.answer = Some((type_name::<S::Value>(), size_of::<S::Value>()));
        Err(Error::custom(""))
    }
}
