//! The description of how a type is encoded, such as `u64 string` for a pair.
//!
//! A type shows its shape by the calls that its `Deserialize` makes. The shape has no names, because
//! the encoding has none: a newtype or a struct has the shape of its fields. Of an enum only the first
//! variant counts, so that others can be appended. Nodes of different releases compare shapes, so the
//! words must never change.

use serde::de::value::{Error, U32Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use umbel_actors::supervision::__private::contained;
use umbel_grants::{SHAPE_BYTES_MAX, SHAPE_CUT};

/// Maximum number of compound values that are entered. A recursive type would have no end.
const COMPOUNDS_MAX: usize = 32;

/// Returns the shape of a type. It is cut where it gets too long, or where the type rejects the sample.
pub(super) fn of<T: DeserializeOwned>() -> String {
    let mut tracer = Tracer::default();
    if contained::run(|| T::deserialize(&mut tracer).is_ok()) != Ok(true) {
        tracer.words.push(SHAPE_CUT);
    }
    tracer.words.join(" ")
}

/// A deserializer that records each call, and answers it with a sample.
#[derive(Default)]
struct Tracer {
    words: Vec<&'static str>,
    compounds: usize,
}

/// The parts of a compound value, and the number of those that are left.
struct Parts<'a>(&'a mut Tracer, usize);

impl Tracer {
    fn add(&mut self, word: &'static str) -> Result<(), Error> {
        let bytes: usize = self.words.iter().chain([&word]).map(|it| it.len() + 1).sum();
        if bytes + SHAPE_CUT.len() > SHAPE_BYTES_MAX {
            return Err(Error::custom("the shape is too long"));
        }
        self.words.push(word);
        Ok(())
    }

    fn enter(&mut self, parts: usize) -> Result<Parts<'_>, Error> {
        self.compounds += 1;
        if self.compounds > COMPOUNDS_MAX {
            return Err(Error::custom("the shape is too deep"));
        }
        Ok(Parts(self, parts))
    }

    /// Records the parts of a value between `open` and a closing bracket.
    fn within<T>(
        &mut self,
        open: &'static str,
        parts: usize,
        visit: impl FnOnce(Parts<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.add(open)?;
        let value = visit(self.enter(parts)?)?;
        self.add(")").map(|()| value)
    }
}

/// Implements the methods for values without parts.
macro_rules! samples {
    ($($method:ident $word:literal $visit:ident($sample:expr);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.add($word)?;
            visitor.$visit($sample)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Tracer {
    type Error = Error;

    // Numbers are not zero, and 16 bytes make a UUID.
    samples! {
        deserialize_bool "bool" visit_bool(true);
        deserialize_i8 "i8" visit_i8(1);
        deserialize_i16 "i16" visit_i16(1);
        deserialize_i32 "i32" visit_i32(1);
        deserialize_i64 "i64" visit_i64(1);
        deserialize_i128 "i128" visit_i128(1);
        deserialize_u8 "u8" visit_u8(1);
        deserialize_u16 "u16" visit_u16(1);
        deserialize_u32 "u32" visit_u32(1);
        deserialize_u64 "u64" visit_u64(1);
        deserialize_u128 "u128" visit_u128(1);
        deserialize_f32 "f32" visit_f32(1.0);
        deserialize_f64 "f64" visit_f64(1.0);
        deserialize_char "char" visit_char('a');
        deserialize_str "string" visit_borrowed_str("a");
        deserialize_string "string" visit_borrowed_str("a");
        deserialize_bytes "bytes" visit_borrowed_bytes(&[1; 16]);
        deserialize_byte_buf "bytes" visit_borrowed_bytes(&[1; 16]);
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("the encoding does not describe itself"))
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self.enter(1)?.0)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.within("option(", 1, |parts| visitor.visit_some(parts.0))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.within("list(", 1, |parts| visitor.visit_seq(parts))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.within("map(", 1, |parts| visitor.visit_map(parts))
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(self.enter(length)?)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.within("enum(", 1, |parts| visitor.visit_enum(parts))
    }
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.1.checked_sub(1) else { return Ok(None) };
        self.1 = left;
        seed.deserialize(&mut *self.0).map(Some)
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.0)
    }
}

impl<'de> EnumAccess<'de> for Parts<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(U32Deserializer::<Error>::new(0))?, self))
    }
}

impl<'de> VariantAccess<'de> for Parts<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.0)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_tuple(fields.len(), visitor)
    }
}

#[cfg(test)]
#[expect(dead_code, reason = "only the shapes of these types are read")]
mod tests {
    use std::collections::BTreeMap;
    use std::num::NonZeroU32;

    use serde::Deserialize;
    use umbel_protocol::Text;

    use super::*;

    #[derive(Deserialize)]
    struct Id(u64);

    #[derive(Deserialize)]
    struct Seat {
        room: Id,
        #[serde(alias = "label")]
        name: String,
    }

    #[derive(Deserialize)]
    enum Owner {
        User { id: Id },
        Nobody,
    }

    #[derive(Deserialize)]
    struct Endless(Box<Endless>);

    #[test]
    fn the_shape_of_a_type_never_changes() {
        assert_eq!([of::<()>(), of::<u64>(), of::<Id>(), of::<i64>()], ["", "u64", "u64", "i64"]);
        assert_eq!(of::<(Seat, u8)>(), "u64 string u8");
        assert_eq!(of::<(Owner, NonZeroU32)>(), "enum( u64 ) u32");
        assert_eq!(of::<Option<Vec<[u8; 2]>>>(), "option( list( u8 u8 ) )");
        assert_eq!(of::<BTreeMap<char, bool>>(), "map( char bool )");
    }

    #[test]
    fn a_shape_is_cut_where_the_type_rejects_the_sample_or_has_no_end() {
        assert_eq!(of::<(Text<0>, u8)>(), "string ..");
        assert_eq!(of::<(u8, Endless)>(), "u8 ..");
        let long = of::<[u128; 32]>();
        assert!(long.len() <= SHAPE_BYTES_MAX && long.ends_with("u128 .."), "{long}");
    }
}
