//! The search for a value that serde buffers, as it does under `tag`, `untagged` and `flatten`.
//!
//! Commit 0ac809c drops an unknown field of such a value, so its programs could remove one without a higher
//! `FORMAT`. Their rows still have that field, and must not fail a turn. Only later rows have the mark.

use std::fmt;

use serde::de::{DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::notes::Notes;

/// The number of the items for which a `Vec` first allocates room.
const LIST_ITEMS_MIN: usize = 4;

/// The number of the entries in a node of a `BTreeMap`.
const MAP_ENTRIES_MIN: usize = 11;

/// A part of serde_json's decoder. It notes each part, and whether a type asks for a value of any type, as serde's
/// buffer does.
pub(super) struct Watched<'a, T>(pub(super) T, pub(super) &'a Notes);

macro_rules! scalars {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method(visitor)
        }
    )*};
}

macro_rules! containers {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method($($name,)* Watched(visitor, self.1))
        }
    )*};
}

macro_rules! values {
    ($($method:ident($type:ty))*) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<Self::Value, E> {
            self.0.$method(value)
        }
    )*};
}

macro_rules! contents {
    ($($method:ident($access:ident) $(is_object: $is_object:literal)?;)*) => {$(
        fn $method<A: $access<'de>>(self, content: A) -> Result<Self::Value, A::Error> {
            $(self.1.is_object.get_or_init(|| $is_object);)?
            self.1.item_bytes.set(0);
            self.0.$method(Watched(content, self.1))
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.1.is_buffered.set(true);
        self.0.deserialize_any(Watched(visitor, self.1))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let text = <&RawValue>::deserialize(self.0)?.get();
        self.1.skipped.borrow_mut().push(text.as_ptr().addr());
        visitor.visit_unit()
    }

    /// Only a struct with `flatten` keeps the names of its fields. It counts also if it has nothing to buffer.
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        if std::mem::needs_drop::<V::Value>() {
            self.1.is_buffered.set(true);
        }
        self.0.deserialize_identifier(visitor)
    }

    scalars! {
        deserialize_bool deserialize_char deserialize_unit deserialize_f32 deserialize_f64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf
    }

    containers! {
        deserialize_option() deserialize_seq() deserialize_map() deserialize_tuple(len: usize)
        deserialize_unit_struct(name: &'static str) deserialize_newtype_struct(name: &'static str)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
        deserialize_tuple_struct(name: &'static str, len: usize)
        deserialize_struct(name: &'static str, fields: &'static [&'static str])
    }
}

/// For a container or a value of any type, serde_json calls only these methods.
impl<'de, V: Visitor<'de>> Visitor<'de> for Watched<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_none()
    }

    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_unit()
    }

    values! {
        visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_i128(i128) visit_u128(u128) visit_f64(f64)
        visit_str(&str) visit_borrowed_str(&'de str) visit_string(String)
    }

    contents! {
        visit_newtype_struct(Deserializer);
        visit_map(MapAccess) is_object: true;
        visit_some(Deserializer) is_object: false;
        visit_seq(SeqAccess) is_object: false;
        visit_enum(EnumAccess) is_object: false;
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Watched<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        let before = self.1.item_bytes.get();
        let value = self.0.deserialize(Watched(from, self.1));
        self.1.add(size_of::<S::Value>(), before);
        value
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let item = self.0.next_element_seed(Watched(seed, self.1));
        if matches!(item, Ok(None)) {
            self.1.end_collection(LIST_ITEMS_MIN * size_of::<S::Value>());
        }
        item
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let before = self.1.item_bytes.get();
        let key = self.0.next_key_seed(Watched(seed, self.1));
        // Only the values of a map count as its items.
        self.1.item_bytes.set(before);
        key
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(Watched(seed, self.1))
    }

    fn next_entry<K: Deserialize<'de>, T: Deserialize<'de>>(
        &mut self,
    ) -> Result<Option<(K, T)>, A::Error> {
        let Some(key) = self.next_key()? else {
            self.1.end_collection(MAP_ENTRIES_MIN * size_of::<(K, T)>());
            return Ok(None);
        };
        Ok(Some((key, self.next_value()?)))
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Watched<'a, A> {
    type Error = A::Error;
    type Variant = Watched<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, content) = self.0.variant_seed(seed)?;
        Ok((name, Watched(content, self.1)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(Watched(seed, self.1))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.0.tuple_variant(len, Watched(visitor, self.1))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.0.struct_variant(fields, Watched(visitor, self.1))
    }
}
