//! A deserializer that walks to one part of a type, notes what that part asks for, and gives up.
//!
//! It reaches a field by its name, and a variant by its index. So it needs no values for the other parts, and
//! a type that validates its input hides nothing. Only in a tuple does it need [samples](Sampler).

use std::any::type_name;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::de::value::{BorrowedStrDeserializer, Error, U32Deserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde::forward_to_deserialize_any;

use crate::__private::sampler::Sampler;
use crate::shapes::required::{self, Refusal};
use crate::shapes::shape::{NULL, OPAQUE};

type Names = &'static [&'static str];

/// The deserializer. `path` is the rest of the way.
pub(crate) struct Probe<'a> {
    pub(crate) path: &'a [Step],
    pub(crate) search: &'a mut Search,
}

/// The state of one walk.
#[derive(Default)]
pub(crate) struct Search {
    pub(crate) found: Option<Part>,
    pub(crate) sampler: Sampler,
    /// The name of the innermost Rust type on the way that serde has revealed.
    pub(crate) within: &'static str,
    /// True if the type should behave as it does for JSON.
    pub(crate) is_json: bool,
    /// True if the type must get no made-up value.
    pub(crate) avoids_samples: bool,
    /// The fields that a struct gets after [`Step::Missing`].
    pub(crate) offered: Vec<&'static str>,
}

/// The way from a value to one of its parts.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    /// An element or a variant. In a map, 0 is the key and 1 the value.
    Index(usize),
    Field(&'static str),
    /// The content of an option or a newtype.
    Content,
    /// The name of a field or a variant, which leads to a [`Kind::Identifier`].
    Identifier(&'static str),
    /// The first field that a struct misses, which leads to a [`Kind::Missing`].
    Missing,
}

/// A part of a type, without its own parts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part {
    pub(crate) kind: Kind,
    /// The name that serde gives a struct or an enum.
    pub(crate) name: Option<&'static str>,
    /// The Rust type of the visitor. It distinguishes types within one run, and is never stored.
    pub(crate) visitor: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Plain(&'static str),
    Option,
    List,
    Map,
    Newtype,
    Tuple(usize),
    Struct(Names),
    Enum(Names),
    /// A number that a name shares with its aliases.
    Identifier(u64),
    /// A field that a struct needs, or `None` if it has all of those.
    Missing(Option<&'static str>),
}

/// The parts of a value, of which `Step` selects one.
struct Parts<'a>(Step, Probe<'a>);

fn give_up<T>() -> Result<T, Error> {
    Err(Error::custom("the probe has ended"))
}

impl<'a> Probe<'a> {
    /// Takes the next step. At the end of the way, notes the part and gives up.
    fn step<V>(self, kind: Kind, name: Option<&'static str>) -> Result<Parts<'a>, Error> {
        let Some((step, path)) = self.path.split_first() else {
            self.search.found.get_or_insert(Part { kind, name, visitor: type_name::<V>() });
            return give_up();
        };
        Ok(Parts(*step, Probe { path, search: self.search }))
    }

    fn end<T>(self, kind: Kind) -> Result<T, Error> {
        self.step::<()>(kind, None).and_then(|_| give_up())
    }

    fn unit<T>(self) -> Result<T, Error> {
        let kind = if self.search.is_json { Kind::Plain(NULL) } else { Kind::Tuple(0) };
        self.end(kind)
    }

    /// Notes the first field that a struct misses.
    fn missing<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Search { offered, sampler, .. } = &mut *self.search;
        match required::offer(offered, sampler, visitor) {
            Ok(()) => self.end(Kind::Missing(None)),
            Err(Refusal::Missing(name)) => self.end(Kind::Missing(Some(name))),
            Err(Refusal::Sample) => give_up(),
        }
    }

    fn enter<'de, S: DeserializeSeed<'de>, T>(&mut self, seed: S) -> Result<T, Error> {
        self.search.within = type_name::<S::Value>();
        seed.deserialize(Probe { path: self.path, search: self.search }).and_then(|_| give_up())
    }

    /// Notes the identifier for a name. serde lists aliases among the names, and does not mark them.
    fn identify<'de, S: DeserializeSeed<'de>, T>(
        &mut self,
        seed: S,
        name: &'static str,
    ) -> Result<T, Error> {
        let identifier = seed.deserialize(BorrowedStrDeserializer::<Error>::new(name))?;
        // Only the derived identifier is known to be an enum.
        if !type_name::<S::Value>().ends_with("__Field") {
            return give_up();
        }
        let mut hasher = DefaultHasher::new();
        std::mem::discriminant(&identifier).hash(&mut hasher);
        Probe { path: &[], search: self.search }.end(Kind::Identifier(hasher.finish()))
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        kind: Kind,
        name: Option<&'static str>,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.step::<V>(kind, name)? {
            Parts(Step::Content, content) => visitor.visit_newtype_struct(content),
            Parts(Step::Missing, probe) => probe.missing(visitor),
            parts @ Parts(Step::Index(_), _) => visitor.visit_seq(parts),
            parts => visitor.visit_map(parts),
        }
    }
}

/// Implements the methods for values without parts.
macro_rules! plain {
    ($($method:ident $word:expr,)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
            self.end(Kind::Plain($word))
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    plain! {
        deserialize_bool "bool", deserialize_char "char", deserialize_f32 "f32", deserialize_f64 "f64",
        deserialize_i8 "i8", deserialize_i16 "i16", deserialize_i32 "i32", deserialize_i64 "i64",
        deserialize_u8 "u8", deserialize_u16 "u16", deserialize_u32 "u32",
        deserialize_i128 "i128", deserialize_u128 "u128",
        deserialize_str "string", deserialize_string "string",
        deserialize_bytes "bytes", deserialize_byte_buf "bytes",
        deserialize_any OPAQUE,
    }

    forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        self.search.is_json
    }

    /// Returns a number, because a `Reply` shows itself only by passing that number to the wire.
    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.search.avoids_samples {
            return self.end(Kind::Plain("u64"));
        }
        drop(self.end::<()>(Kind::Plain("u64")));
        visitor.visit_u64(crate::shapes::trace::PROBED)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        self.unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, _: V) -> Result<V::Value, Error> {
        self.unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self.step::<V>(Kind::Option, None)?.1)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(Kind::Newtype, Some(name), visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.fields(Kind::List, None, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.step::<V>(Kind::Map, None)?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(Kind::Tuple(length), None, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(Kind::Tuple(length), Some(name), visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(Kind::Struct(fields), Some(name), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(self.step::<V>(Kind::Enum(variants), Some(name))?)
    }
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Step::Index(before @ 1..) = &mut self.0 else { return self.1.enter(seed) };
        if self.1.search.avoids_samples {
            return give_up();
        }
        *before -= 1;
        seed.deserialize(&mut self.1.search.sampler).map(Some)
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        match self.0 {
            Step::Field(name) => seed.deserialize(BorrowedStrDeserializer::new(name)).map(Some),
            Step::Identifier(name) => self.1.identify(seed, name),
            Step::Index(_) | Step::Content | Step::Missing => self.next_element_seed(seed),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.1.enter(seed)
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>, Error> {
        if matches!(self.0, Step::Index(0)) { self.1.enter(key) } else { self.1.enter(value) }
    }
}

impl<'a, 'de> EnumAccess<'de> for Parts<'a> {
    type Error = Error;
    type Variant = Probe<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        mut self,
        seed: S,
    ) -> Result<(S::Value, Probe<'a>), Error> {
        match self.0 {
            Step::Index(index) => {
                Ok((seed.deserialize(U32Deserializer::<Error>::new(index as u32))?, self.1))
            }
            Step::Identifier(name) => self.1.identify(seed, name),
            Step::Field(_) | Step::Content | Step::Missing => give_up(),
        }
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.unit()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(mut self, seed: S) -> Result<S::Value, Error> {
        self.enter(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.fields(Kind::Tuple(length), None, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        self.fields(Kind::Struct(fields), None, visitor)
    }
}
