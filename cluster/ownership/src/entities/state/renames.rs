//! A reader of RON whose names serde has renamed only for writing.
//!
//! An unknown name stands for the known one with the same letters, as `paidCents` does for `paid_cents`.
//! Otherwise a field is identified by its position. These are guesses, which the caller must check.

use std::cell::Cell;
use std::fmt;

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error, IntoDeserializer,
    MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// Returns the state, if the text has unknown names and can be read with guesses for them.
pub(super) fn read<T: DeserializeOwned>(text: &str) -> Option<T> {
    let has_guessed = &Cell::new(false);
    let inner = &mut ron::Deserializer::from_str(text).ok()?;
    let state = T::deserialize(Adapter { inner, has_guessed, names: &[], position: 0 });
    state.ok().filter(|_| has_guessed.get())
}

type Names = &'static [&'static str];

/// A wrapper for each of serde's roles, which wraps everything that it passes on.
struct Adapter<'a, T> {
    inner: T,
    has_guessed: &'a Cell<bool>,
    /// The known names, if the current value is a struct or an enum.
    names: Names,
    /// The number of fields that have been read.
    position: u64,
}

/// The reader of one name.
struct Name<'a, S> {
    seed: Adapter<'a, S>,
    /// The position of a field. A variant has none.
    position: Option<u64>,
}

impl<'a, T> Adapter<'a, T> {
    fn wrap<U>(&self, inner: U, names: Names) -> Adapter<'a, U> {
        Adapter { inner, has_guessed: self.has_guessed, names, position: 0 }
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Name<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        from.deserialize_identifier(self)
    }
}

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for Name<'_, S> {
    type Value = S::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field or a variant")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<S::Value, E> {
        let Adapter { inner, has_guessed, names, .. } = self.seed;
        if names.contains(&name) {
            return inner.deserialize(name.into_deserializer());
        }
        has_guessed.set(true);
        let similar = names.iter().copied().find(|known| letters(known).eq(letters(name)));
        match (similar, self.position) {
            (None, Some(position)) => inner.deserialize(position.into_deserializer()),
            _ => inner.deserialize(similar.unwrap_or(name).into_deserializer()),
        }
    }
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase)
}

/// Writes methods that wrap their visitor, and give it the names after the arrow.
macro_rules! with_visitor {
    ($([$($method:ident)+] $arguments:tt => $names:expr;)*) => {
        $($(with_visitor!(@one $method $arguments $names);)+)*
    };
    (@one $method:ident($($argument:ident: $type:ty),*) $names:expr) => {
        fn $method<V>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, Self::Error>
        where
            V: Visitor<'de>,
        {
            let visitor = self.wrap(visitor, $names);
            self.inner.$method($($argument,)* visitor)
        }
    };
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Adapter<'_, D> {
    type Error = D::Error;

    with_visitor! {
        [
            deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
            deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
            deserialize_f32 deserialize_f64 deserialize_bool deserialize_char deserialize_str
            deserialize_string deserialize_bytes deserialize_byte_buf deserialize_option
            deserialize_unit deserialize_seq deserialize_map deserialize_identifier
            deserialize_any deserialize_ignored_any
        ]() => &[];
        [deserialize_unit_struct deserialize_newtype_struct](name: &'static str) => &[];
        [deserialize_tuple](length: usize) => &[];
        [deserialize_tuple_struct](name: &'static str, length: usize) => &[];
        [deserialize_struct deserialize_enum](name: &'static str, names: Names) => names;
    }
}

macro_rules! visit_plain {
    ($($method:ident($($value:ident: $type:ty)?))*) => {$(
        fn $method<E: Error>(self, $($value: $type)?) -> Result<Self::Value, E> {
            self.inner.$method($($value)?)
        }
    )*};
}

macro_rules! visit_nested {
    ($($method:ident($role:ident))*) => {$(
        fn $method<A: $role<'de>>(self, content: A) -> Result<Self::Value, A::Error> {
            let content = self.wrap(content, self.names);
            self.inner.$method(content)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Adapter<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    visit_plain! {
        visit_u8(it: u8) visit_u16(it: u16) visit_u32(it: u32) visit_u64(it: u64) visit_u128(it: u128)
        visit_i8(it: i8) visit_i16(it: i16) visit_i32(it: i32) visit_i64(it: i64) visit_i128(it: i128)
        visit_f32(it: f32) visit_f64(it: f64) visit_bool(it: bool) visit_char(it: char)
        visit_str(it: &str) visit_borrowed_str(it: &'de str) visit_string(it: String)
        visit_bytes(it: &[u8]) visit_borrowed_bytes(it: &'de [u8]) visit_byte_buf(it: Vec<u8>)
        visit_none() visit_unit()
    }

    visit_nested! {
        visit_some(Deserializer) visit_newtype_struct(Deserializer)
        visit_seq(SeqAccess) visit_map(MapAccess) visit_enum(EnumAccess)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Adapter<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        let from = self.wrap(from, &[]);
        self.inner.deserialize(from)
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Adapter<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(self.wrap(seed, &[]))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Adapter<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let seed = self.wrap(seed, self.names);
        if self.names.is_empty() {
            return self.inner.next_key_seed(seed);
        }
        self.inner.next_key_seed(Name { seed, position: Some(self.position) })
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.position += 1;
        self.inner.next_value_seed(self.wrap(seed, &[]))
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Adapter<'a, A> {
    type Error = A::Error;
    type Variant = Adapter<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let name = Name { seed: self.wrap(seed, self.names), position: None };
        let (variant, inner) = self.inner.variant_seed(name)?;
        Ok((variant, Adapter { inner, has_guessed: self.has_guessed, names: &[], position: 0 }))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Adapter<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let seed = self.wrap(seed, &[]);
        self.inner.newtype_variant_seed(seed)
    }

    with_visitor! {
        [tuple_variant](length: usize) => &[];
        [struct_variant](names: Names) => names;
    }
}
