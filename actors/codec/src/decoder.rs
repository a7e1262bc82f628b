use serde::de::{Deserialize, Deserializer, Error as _, Visitor};

use super::containers::{Elements, Entries, Variant};
use super::fault::Fault;
use super::input::Input;
use super::level::Level;
use super::token::{Token, tag};
use super::{DecodeError, bytes, pass};

/// The serde deserializer at one level of nesting.
///
/// The depth is passed by value to nested values, so it does not have to be restored afterwards.
///
/// It reads both forms, so that the `Deserialize` of each type is compiled once.
pub(super) struct Decoder<'a, 'de> {
    pub(super) input: &'a mut Input<'de>,
    pub(super) level: Level,
}

impl<'a, 'de> Decoder<'a, 'de> {
    #[inline]
    pub(super) fn new(input: &'a mut Input<'de>) -> Self {
        let level = Level::top(input.limits().depth_max, input.has_names);
        Self { input, level }
    }

    /// Returns the decoder for the content of the current value.
    #[inline]
    pub(super) fn descend(self) -> Result<Self, Fault<DecodeError>> {
        match self.level.below() {
            Some(level) => Ok(Self { input: self.input, level }),
            None => Err(DecodeError::TooDeep { depth_max: self.input.limits().depth_max }.into()),
        }
    }

    /// Returns the decoder for one more value at the same level.
    #[inline]
    pub(super) fn again(&mut self) -> Decoder<'_, 'de> {
        Decoder { input: self.input, level: self.level }
    }

    /// Fails unless the input is in the named form. `why` is the request of the type.
    fn need_names(&mut self, why: &'static str) -> Result<(), Fault<DecodeError>> {
        if self.level.has_names() {
            return Ok(());
        }
        self.input.lacks_names = true;
        Err(DecodeError::Undecodable(why).into())
    }

    /// Reads a value without parts.
    #[inline]
    fn scalar<T: bincode::Decode<()> + Deserialize<'de>>(self) -> Result<T, Fault<DecodeError>> {
        if self.level.has_names() { self.token_as() } else { self.input.read() }
    }

    #[cold]
    #[inline(never)]
    fn token_as<T: Deserialize<'de>>(self) -> Result<T, Fault<DecodeError>> {
        T::deserialize(Token::read(self.input)?)
    }

    #[inline]
    fn bytes(self) -> Result<&'de [u8], Fault<DecodeError>> {
        if self.level.has_names() { self.token_as() } else { self.input.read_bytes() }
    }

    #[inline]
    pub(super) fn text(self) -> Result<&'de str, Fault<DecodeError>> {
        str::from_utf8(self.bytes()?).map_err(Fault::custom)
    }

    /// Reads an option, and returns the decoder for its content.
    #[inline]
    fn option(self) -> Result<Option<Self>, Fault<DecodeError>> {
        if self.level.has_names() {
            match self.input.rest() {
                [tag::NULL | tag::SOME, ..] => {}
                [tag::NONE, ..] => return self.input.read::<u8>().map(|_| None),
                _ => return self.descend().map(Some),
            }
        }
        // Both forms have the same numbers here.
        match self.input.read::<u8>()? {
            tag::NULL => Ok(None),
            tag::SOME => self.descend().map(Some),
            found => Err(Fault::custom(format_args!("an option is {found}, neither 0 nor 1"))),
        }
    }

    /// Reads the length of a sequence or map.
    #[inline]
    fn len(&mut self, tag: u8) -> Result<usize, Fault<DecodeError>> {
        if self.level.has_names() { self.again().named_len(tag) } else { self.input.read_len() }
    }

    #[cold]
    #[inline(never)]
    fn named_len(self, tag: u8) -> Result<usize, Fault<DecodeError>> {
        match (tag, Token::read(self.input)?) {
            (tag::SEQUENCE, Token::Sequence(len)) | (tag::MAP, Token::Map(len)) => Ok(len),
            (tag::MAP, other) => Err(other.instead_of(&"a map")),
            (_, other) => Err(other.instead_of(&"a sequence")),
        }
    }

    #[inline]
    fn elements(self) -> Result<Elements<'a, 'de>, Fault<DecodeError>> {
        let mut inside = self.descend()?;
        let len = inside.len(tag::SEQUENCE)?;
        Ok(Elements::counted(inside, len))
    }

    #[inline]
    pub(super) fn entries(self) -> Result<Entries<'a, 'de>, Fault<DecodeError>> {
        let mut inside = self.descend()?;
        let len = inside.len(tag::MAP)?;
        Ok(Entries::counted(inside, len))
    }

    /// Returns the fields of a tuple that has at most `len` of them.
    #[inline]
    pub(super) fn fields(self, len: usize) -> Result<Elements<'a, 'de>, Fault<DecodeError>> {
        let mut inside = self.descend()?;
        let found = if inside.level.has_names() { inside.len(tag::SEQUENCE)? } else { len };
        if found > len {
            return Err(Fault::invalid_length(found, &"a shorter tuple"));
        }
        Ok(Elements::fixed(inside, found))
    }

    /// Returns the fields of a struct in the named form, without the one that serde's `tag` adds.
    #[cold]
    #[inline(never)]
    fn named_fields(
        self,
        name: &str,
        fields: &'static [&'static str],
    ) -> Result<Entries<'a, 'de>, Fault<DecodeError>> {
        self.input.note_struct(fields);
        let mut inside = self.descend()?;
        let mut len = inside.len(tag::MAP)?;
        let mut ahead = Input::new(inside.input.rest(), *inside.input.limits());
        if len > 0
            && matches!(Token::read(&mut ahead)?, Token::Text(key) if !fields.contains(&key))
            && matches!(Token::read(&mut ahead)?, Token::Text(value) if value == name)
        {
            Token::read(inside.input)?;
            Token::read(inside.input)?;
            inside.input.has_tag = true;
            len -= 1;
        }
        Ok(Entries::counted(inside, len))
    }

    fn field(mut self) -> Result<&'de str, Fault<DecodeError>> {
        self.need_names("asks for the name of a field")?;
        self.input.field = self.again().text()?;
        Ok(self.input.field)
    }
}

macro_rules! read_by_bincode {
    ($($deserialize:ident => $visit:ident),* $(,)?) => {
        $(
            #[inline]
            fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault<DecodeError>> {
                visitor.$visit(self.scalar()?)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for Decoder<'_, 'de> {
    type Error = Fault<DecodeError>;

    read_by_bincode! {
        deserialize_bool => visit_bool,
        deserialize_i8 => visit_i8,
        deserialize_i16 => visit_i16,
        deserialize_i32 => visit_i32,
        deserialize_i64 => visit_i64,
        deserialize_i128 => visit_i128,
        deserialize_u8 => visit_u8,
        deserialize_u16 => visit_u16,
        deserialize_u32 => visit_u32,
        deserialize_u64 => visit_u64,
        deserialize_u128 => visit_u128,
        deserialize_f32 => visit_f32,
        deserialize_f64 => visit_f64,
        deserialize_char => visit_char,
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_borrowed_str(self.text()?)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_bytes<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_borrowed_bytes(self.bytes()?)
    }

    #[inline]
    fn deserialize_byte_buf<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        match self.option()? {
            None => visitor.visit_none(),
            Some(content) => visitor.visit_some(content),
        }
    }

    #[inline]
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault<DecodeError>> {
        self.scalar::<()>()?;
        visitor.visit_unit()
    }

    #[inline]
    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        self.scalar::<()>()?;
        visitor.visit_unit()
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_newtype_struct(self.descend()?)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault<DecodeError>> {
        if bytes::is_visitor::<V>() && !self.level.has_names() {
            let input = self.descend()?.input;
            let bytes = input.read_bytes()?;
            input.reserve(bytes.len());
            return visitor.visit_seq(bytes::Bytes(bytes));
        }
        if self.level.has_names()
            && self.input.rest().starts_with(&[tag::BYTES])
            && pass::is_trial()
        {
            // A comparison has packed the sequence.
            return visitor.visit_seq(bytes::Bytes(self.bytes()?));
        }
        visitor.visit_seq(self.elements()?)
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_seq(self.fields(len)?)
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        self.deserialize_tuple(len, visitor)
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_map(self.entries()?)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        if self.level.has_names() {
            return visitor.visit_map(self.named_fields(name, fields)?);
        }
        visitor.visit_seq(self.fields(fields.len())?)
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_enum(Variant::new(self.descend()?, variants))
    }

    fn deserialize_any<V: Visitor<'de>>(
        mut self,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        self.need_names("asks what value comes next")?;
        // If a visitor leaves parts unread, as many tokens remain at the end, which fails the message.
        match Token::read(self.input)? {
            Token::Some => visitor.visit_some(self.descend()?),
            Token::Sequence(len) => visitor.visit_seq(Elements::counted(self.descend()?, len)),
            Token::Map(len) => visitor.visit_map(Entries::counted(self.descend()?, len)),
            token => token.deserialize_any(visitor),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        visitor.visit_str(self.field()?)
    }

    /// In a message, skips only a null. Any other value would be lost without an error.
    fn deserialize_ignored_any<V: Visitor<'de>>(
        mut self,
        visitor: V,
    ) -> Result<V::Value, Fault<DecodeError>> {
        self.need_names("asks to skip a value")?;
        if self.input.skips_unknown {
            return self.deserialize_any(visitor);
        }
        match Token::read(self.input)? {
            Token::Null => visitor.visit_unit(),
            _ => Err(Fault::custom(format_args!("unknown field `{}`", self.input.field))),
        }
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.level.has_names() && !self.input.is_compact
    }
}
