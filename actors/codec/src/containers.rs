use serde::de::{Deserialize, DeserializeSeed, EnumAccess, Error as _};
use serde::de::{MapAccess, SeqAccess, VariantAccess, Visitor};

use super::DecodeError;
use super::decoder::Decoder;
use super::fault::Fault;
use super::token::{Identifier, Token};

/// The elements of a sequence, whose number is in the input, or of a tuple or struct, whose number
/// is in its type.
pub(super) struct Elements<'a, 'de> {
    decoder: Decoder<'a, 'de>,
    left: usize,
    size_hint: usize,
    /// True if the number is in the input. An attacker may have chosen it, so elements without
    /// bytes are counted.
    counted: bool,
}

impl<'a, 'de> Elements<'a, 'de> {
    #[inline]
    pub(super) fn counted(decoder: Decoder<'a, 'de>, left: usize) -> Self {
        let size_hint = decoder.input.reserve(left);
        Self { decoder, left, size_hint, counted: true }
    }

    #[inline]
    pub(super) fn fixed(decoder: Decoder<'a, 'de>, len: usize) -> Self {
        Self { decoder, left: len, size_hint: len, counted: false }
    }
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Fault<DecodeError>;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Fault<DecodeError>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        if !self.counted {
            return seed.deserialize(self.decoder.again()).map(Some);
        }
        let before = self.decoder.input.remaining();
        let element = seed.deserialize(self.decoder.again())?;
        if self.decoder.input.remaining() == before {
            self.decoder.input.pay_for_empty()?;
        }
        Ok(Some(element))
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.size_hint.min(self.left))
    }
}

/// The entries of a map, whose number is in the input.
pub(super) struct Entries<'a, 'de> {
    decoder: Decoder<'a, 'de>,
    left: usize,
    size_hint: usize,
}

impl<'a, 'de> Entries<'a, 'de> {
    #[inline]
    pub(super) fn counted(decoder: Decoder<'a, 'de>, left: usize) -> Self {
        let size_hint = decoder.input.reserve(left);
        Self { decoder, left, size_hint }
    }
}

impl<'de> MapAccess<'de> for Entries<'_, 'de> {
    type Error = Fault<DecodeError>;

    /// Counts an entry if its key takes no bytes, even if its value takes some: a valid map has at
    /// most one such key.
    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault<DecodeError>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        let before = self.decoder.input.remaining();
        let key = seed.deserialize(self.decoder.again())?;
        if self.decoder.input.remaining() == before {
            self.decoder.input.pay_for_empty()?;
        }
        Ok(Some(key))
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        seed.deserialize(self.decoder.again())
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.size_hint.min(self.left))
    }
}

/// A variant of an enum: its index or name and then its content, one level below the enum.
pub(super) struct Variant<'a, 'de> {
    decoder: Decoder<'a, 'de>,
    /// The names of all variants of the enum.
    names: &'static [&'static str],
    /// True if the input has a name without content.
    is_bare: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    #[inline]
    pub(super) fn new(decoder: Decoder<'a, 'de>, names: &'static [&'static str]) -> Self {
        Self { decoder, names, is_bare: false }
    }

    #[inline]
    fn identifier(&mut self) -> Result<Identifier<'de>, Fault<DecodeError>> {
        if !self.decoder.level.has_names() {
            return self.decoder.input.read().map(Identifier::Index);
        }
        let name;
        (name, self.is_bare) = Self::name(self.decoder.again())?;
        Ok(Identifier::Name(name))
    }

    /// Reads the name of a variant. Also returns whether it has no content.
    #[cold]
    #[inline(never)]
    fn name(decoder: Decoder<'_, 'de>) -> Result<(&'de str, bool), Fault<DecodeError>> {
        match Token::read(decoder.input)? {
            Token::Text(name) => Ok((name, true)),
            Token::Map(1) => Ok((decoder.text()?, false)),
            other => Err(other.instead_of(&"a variant")),
        }
    }

    #[inline]
    fn content(self) -> Result<Decoder<'a, 'de>, Fault<DecodeError>> {
        if self.is_bare {
            Err(Fault::custom("a variant lacks its content"))
        } else {
            Ok(self.decoder)
        }
    }

    #[inline]
    fn fields(self, len: usize) -> Result<Elements<'a, 'de>, Fault<DecodeError>> {
        let content = self.content()?;
        if content.level.has_names() {
            content.fields(len)
        } else {
            Ok(Elements::fixed(content, len))
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Fault<DecodeError>;
    type Variant = Self;

    #[inline]
    fn variant_seed<V: DeserializeSeed<'de>>(
        mut self,
        seed: V,
    ) -> Result<(V::Value, Self), Fault<DecodeError>> {
        let identifier = self.identifier()?;
        let variant = seed.deserialize(identifier)?;
        if let Some(variants) = self.decoder.input.variants {
            variants.note(self.names, identifier, &variant);
        }
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Fault<DecodeError>;

    #[inline]
    fn unit_variant(self) -> Result<(), Fault<DecodeError>> {
        if self.is_bare { Ok(()) } else { Deserialize::deserialize(self.decoder) }
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<T::Value, Fault<DecodeError>> {
        seed.deserialize(self.content()?)
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_seq(self.fields(len)?)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        if self.decoder.level.has_names() {
            self.decoder.input.note_struct(fields);
            return visitor.visit_map(self.content()?.entries()?);
        }
        visitor.visit_seq(self.fields(fields.len())?)
    }
}
