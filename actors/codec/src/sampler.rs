//! A deserializer that makes up small values. A type shows its parts by the calls that its `Deserialize`
//! makes, and a tuple shows an element only after it has got all before it.

use std::any::TypeId;

use serde::de::value::{Error, U32Deserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde::forward_to_deserialize_any;

/// Texts that common types accept. A new one would turn `?` in the files of users into a type.
const TEXTS: &[&str] = &[
    "a",
    "1",
    "2001-01-01T01:01:01Z",
    "2001-01-01T01:01:01+00:00[+00:00]",
    "2001-01-01T01:01:01",
    "2001-01-01",
    "01:01:01",
    "PT1S",
    "UTC",
    "https://example.com/",
    "a@example.com",
    "1.1.1",
    "192.0.2.1",
    "01010101-0101-4101-8101-010101010101",
];

/// Lengths of bytes: those of a UUID, a hash and a signature come first.
const LENGTHS: &[usize] = &[16, 32, 64, 20, 12, 8, 4, 0];

/// Maximum number of compound values in an outline. A recursive type would have no end.
const COMPOUNDS_MAX: usize = 32;

/// A source of values. After a type has rejected one, [`Sampler::advance`] changes the latest choice.
#[derive(Default)]
pub struct Sampler {
    /// The option that each choice takes, and the number of its options.
    choices: Vec<(usize, usize)>,
    made: usize,
    /// The visitors of the values that are being made.
    open: Vec<TypeId>,
    outline: Option<Outline>,
}

/// The words for the parts of a value. Nodes of different releases compare them, so they never change.
struct Outline {
    words: Vec<&'static str>,
    bytes_left: usize,
    compounds: usize,
}

/// The parts of a value, and the number of those that are left.
struct Parts<'a>(&'a mut Sampler, usize);

/// The variant with this index.
struct Variant<'a>(&'a mut Sampler, usize);

impl Sampler {
    /// Creates a sampler that notes a word for each part, and gives each option and collection a content.
    /// It fails when the words, each with a space, would exceed `bytes_max`.
    #[must_use]
    pub fn outlining(bytes_max: usize) -> Self {
        let outline = Outline { words: Vec::new(), bytes_left: bytes_max, compounds: 0 };
        Self { outline: Some(outline), ..Self::default() }
    }

    /// Returns the words that it has noted.
    #[must_use]
    pub fn into_words(self) -> Vec<&'static str> {
        self.outline.map(|outline| outline.words).unwrap_or_default()
    }

    /// Prepares the next attempt. Returns `false` if all choices were tried.
    pub fn advance(&mut self) -> bool {
        self.choices.truncate(std::mem::take(&mut self.made));
        self.open.clear();
        while let Some((taken, options)) = self.choices.pop() {
            if taken + 1 < options {
                self.choices.push((taken + 1, options));
                return true;
            }
        }
        false
    }

    fn choose(&mut self, options: usize) -> usize {
        if self.made == self.choices.len() {
            self.choices.push((0, options));
        }
        self.made += 1;
        self.choices[self.made - 1].0 % options.max(1)
    }

    fn choose_length(&mut self) -> usize {
        if self.outline.is_some() { 1 } else { self.choose(2) }
    }

    fn note(&mut self, word: &'static str) -> Result<(), Error> {
        let Some(outline) = &mut self.outline else { return Ok(()) };
        let left = outline.bytes_left.checked_sub(word.len() + 1);
        outline.bytes_left = left.ok_or_else(|| Error::custom("the outline is too long"))?;
        outline.words.push(word);
        Ok(())
    }

    /// Counts a value with parts.
    fn count(&mut self) -> Result<(), Error> {
        let Some(outline) = &mut self.outline else { return Ok(()) };
        outline.compounds += 1;
        if outline.compounds > COMPOUNDS_MAX {
            Err(Error::custom("the outline is too deep"))
        } else {
            Ok(())
        }
    }

    /// Begins a value with parts. The smallest value of a type never contains that type again.
    fn begin(&mut self, bracket: Option<&'static str>, visitor: TypeId) -> Result<(), Error> {
        if let Some(bracket) = bracket {
            self.note(bracket)?;
        }
        self.count()?;
        if self.outline.is_none() && self.open.contains(&visitor) {
            return Err(Error::custom("the value contains itself"));
        }
        self.open.push(visitor);
        Ok(())
    }

    /// Makes a value with parts. With an opening bracket, their words stand between that and a closing one.
    fn enter<V, T>(
        &mut self,
        bracket: Option<&'static str>,
        visitor: V,
        visit: impl FnOnce(V, &mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.begin(bracket, typeid::of::<V>())?;
        let value = visit(visitor, self);
        self.open.pop();
        if bracket.is_some() && value.is_ok() {
            self.note(")")?;
        }
        value
    }
}

/// Implements the methods for values without parts.
macro_rules! samples {
    ($($($method:ident)+ => $word:literal $visit:ident($options:expr);)*) => {$($(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.note($word)?;
            let options = $options;
            visitor.$visit(options[self.choose(options.len())])
        }
    )+)*};
}

impl<'de> Deserializer<'de> for &mut Sampler {
    type Error = Error;

    samples! {
        deserialize_bool => "bool" visit_bool([true, false]);
        deserialize_i8 => "i8" visit_i8([1, 0]);
        deserialize_i16 => "i16" visit_i16([1, 0]);
        deserialize_i32 => "i32" visit_i32([1, 0]);
        deserialize_i64 => "i64" visit_i64([1, 0]);
        deserialize_i128 => "i128" visit_i128([1, 0]);
        deserialize_u8 => "u8" visit_u8([1, 0]);
        deserialize_u16 => "u16" visit_u16([1, 0]);
        deserialize_u32 => "u32" visit_u32([1, 0]);
        deserialize_u64 => "u64" visit_u64([1, 0]);
        deserialize_u128 => "u128" visit_u128([1, 0]);
        deserialize_f32 => "f32" visit_f32([1.0, 0.0]);
        deserialize_f64 => "f64" visit_f64([1.0, 0.0]);
        deserialize_char => "char" visit_char(['a', '1']);
        deserialize_str deserialize_string => "string" visit_borrowed_str(TEXTS);
    }

    forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("the encoding does not describe itself"))
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.note("bytes")?;
        visitor.visit_borrowed_bytes(&[1; 64][..LENGTHS[self.choose(LENGTHS.len())]])
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.outline.is_none() {
            return visitor.visit_none();
        }
        self.enter(Some("option("), visitor, |visitor, it| visitor.visit_some(it))
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enter(None, visitor, |visitor, it| visitor.visit_newtype_struct(it))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let length = self.choose_length();
        self.enter(Some("list("), visitor, |visitor, it| visitor.visit_seq(Parts(it, length)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let length = self.choose_length();
        self.enter(Some("map("), visitor, |visitor, it| visitor.visit_map(Parts(it, length)))
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enter(None, visitor, |visitor, it| visitor.visit_seq(Parts(it, length)))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enter(Some("enum("), visitor, |visitor, it| {
            let index = it.choose(variants.len());
            visitor.visit_enum(Variant(it, index))
        })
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

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(U32Deserializer::<Error>::new(self.1 as u32))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.0)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.0.count()?;
        visitor.visit_seq(Parts(self.0, length))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.tuple_variant(fields.len(), visitor)
    }
}
