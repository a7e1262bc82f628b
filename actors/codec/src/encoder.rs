use serde::Serialize;
use serde::ser::{Error as _, SerializeSeq, Serializer};

use super::fault::Fault;
use super::level::Level;
use super::output::Output;
use super::parts::Parts;
use super::token::tag;
use super::{EncodeError, bytes};

/// The serde serializer at one level of nesting. Levels are counted in the same way as by the
/// receiver's decoder.
///
/// It writes both forms, so that the `Serialize` of each type is compiled once.
pub(super) struct Encoder<'a, 'o> {
    pub(super) output: &'a mut Output<'o>,
    pub(super) level: Level,
}

impl<'a, 'o> Encoder<'a, 'o> {
    #[inline]
    pub(super) fn new(output: &'a mut Output<'o>) -> Self {
        let level = Level::top(output.limits().depth_max, output.has_names);
        Self { output, level }
    }

    /// Returns the encoder for the content of the current value.
    #[inline]
    fn descend(self) -> Result<Self, Fault<EncodeError>> {
        match self.level.below() {
            Some(level) => Ok(Self { output: self.output, level }),
            None => Err(EncodeError::TooDeep { depth_max: self.output.limits().depth_max }.into()),
        }
    }

    /// Returns the encoder for one more value at the same level.
    #[inline]
    pub(super) fn again(&mut self) -> Encoder<'_, 'o> {
        Encoder { output: self.output, level: self.level }
    }

    /// Writes the length of a sequence or map, and returns the encoder for its content.
    #[inline]
    fn counted(self, tag: u8, len: Option<usize>) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        let inside = self.descend()?;
        if inside.level.has_names() {
            return Parts::named(inside, tag);
        }
        let Some(len) = len else { return Err(inside.unknown_length(tag)) };
        inside.output.write(&(len as u64))?;
        let sites = &mut inside.output.sites;
        sites.current = sites.current.then(len.min(1));
        Ok(Parts::new(inside, len))
    }

    #[cold]
    #[inline(never)]
    fn unknown_length(self, tag: u8) -> Fault<EncodeError> {
        self.output.lacks_names = true;
        let what = if tag == tag::MAP { "map" } else { "sequence" };
        Fault::custom(format_args!(
            "the length of a {what} is not known before its elements (serde's `flatten` causes this)"
        ))
    }

    /// Returns the encoder for the fields of a tuple or struct.
    #[inline]
    fn fields(self, tag: u8) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        let inside = self.descend()?;
        if inside.level.has_names() { Parts::named(inside, tag) } else { Ok(Parts::new(inside, 0)) }
    }

    /// Returns the encoder for the fields of a variant. Only the named form has a level for them.
    #[inline]
    fn variant_fields(self, tag: u8) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        if self.level.has_names() { self.fields(tag) } else { Ok(Parts::new(self, 0)) }
    }

    /// Writes a variant, and returns the encoder for its content.
    #[inline]
    fn variant(self, of: &'static str, index: u32, name: &str) -> Result<Self, Fault<EncodeError>> {
        let inside = self.descend()?;
        inside.output.has_variant = true;
        inside.output.sites.enter(of, index);
        if inside.level.has_names() {
            inside.output.token(tag::MAP, 1_u8)?;
            inside.output.token(tag::TEXT, name)?;
        } else {
            inside.output.write(&index)?;
        }
        Ok(inside)
    }

    /// Writes `Some`, and returns the encoder for its content.
    #[inline]
    fn some(self) -> Result<Self, Fault<EncodeError>> {
        let inside = self.descend()?;
        if inside.level.has_names() {
            inside.output.somes += 1;
        } else {
            inside.output.write(&1_u8)?;
            inside.output.sites.reach(inside.output.sites.current.then(1));
        }
        Ok(inside)
    }

    /// Writes the only content of a struct or variant.
    #[inline]
    fn newtype<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Fault<EncodeError>> {
        self.output.sites.reach(self.output.sites.current.then_type(typeid::of::<T>()));
        value.serialize(self)
    }
}

macro_rules! written_by_bincode {
    ($($tag:ident as $wide:ty { $($serialize:ident: $type:ty),* })*) => {
        $($(
            #[inline]
            fn $serialize(self, value: $type) -> Result<(), Fault<EncodeError>> {
                if self.level.has_names() {
                    return self.output.token(tag::$tag, <$wide>::from(value));
                }
                self.output.write(&value)
            }
        )*)*
    };
}

impl<'a, 'o> Serializer for Encoder<'a, 'o> {
    type Ok = ();
    type Error = Fault<EncodeError>;
    type SerializeSeq = Parts<'a, 'o>;
    type SerializeTuple = Parts<'a, 'o>;
    type SerializeTupleStruct = Parts<'a, 'o>;
    type SerializeTupleVariant = Parts<'a, 'o>;
    type SerializeMap = Parts<'a, 'o>;
    type SerializeStruct = Parts<'a, 'o>;
    type SerializeStructVariant = Parts<'a, 'o>;

    written_by_bincode! {
        BOOL as bool { serialize_bool: bool }
        SIGNED as i64 { serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64 }
        SIGNED as i128 { serialize_i128: i128 }
        UNSIGNED as u64 { serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64 }
        UNSIGNED as u128 { serialize_u128: u128 }
        F32 as f32 { serialize_f32: f32 }
        F64 as f64 { serialize_f64: f64 }
        TEXT as &str { serialize_str: &str }
        BYTES as &[u8] { serialize_bytes: &[u8] }
    }

    #[inline]
    fn serialize_char(self, value: char) -> Result<(), Fault<EncodeError>> {
        if !self.level.has_names() {
            self.output.write(&value)
        } else if self.output.style.is_explicit {
            self.output.token(tag::CHAR, value)
        } else {
            self.serialize_str(value.encode_utf8(&mut [0; 4]))
        }
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Fault<EncodeError>> {
        if !self.level.has_names() {
            return self.output.write(&0_u8);
        }
        self.output.token(if self.output.style.is_explicit { tag::NONE } else { tag::NULL }, ())
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Fault<EncodeError>> {
        value.serialize(self.some()?)
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Fault<EncodeError>> {
        if self.level.has_names() { self.output.token(tag::NULL, ()) } else { Ok(()) }
    }

    #[inline]
    fn serialize_unit_struct(self, _name: &'static str) -> Result<(), Fault<EncodeError>> {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<(), Fault<EncodeError>> {
        let Self { output, level } = self.descend()?;
        output.has_variant = true;
        // Behind a variant with serde's `skip`, the index is read as another variant.
        output.sites.enter(name, index);
        output.sites.reach(output.sites.current);
        if level.has_names() { output.token(tag::TEXT, variant) } else { output.write(&index) }
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Fault<EncodeError>> {
        self.output.sites.enter(name, 0);
        self.descend()?.newtype(value)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Fault<EncodeError>> {
        self.variant(name, index, variant)?.newtype(value)
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        self.counted(tag::SEQUENCE, len)
    }

    #[inline]
    fn collect_seq<I>(self, items: I) -> Result<(), Fault<EncodeError>>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let mut items = items.into_iter();
        let (len, len_max) = items.size_hint();
        if bytes::is_byte::<I::Item>() && len >= bytes::PACKED_MIN && self.output.style.packs_bytes
        {
            return self.serialize_bytes(&items.map(bytes::value).collect::<Vec<_>>());
        }
        let are_bytes = bytes::is_byte::<I::Item>() && !self.level.has_names();
        let mut parts = self.serialize_seq(len_max.filter(|max| *max == len))?;
        if are_bytes {
            parts.bytes(items.map(bytes::value))?;
        } else {
            items.try_for_each(|item| parts.serialize_element(&item))?;
        }
        parts.end()
    }

    #[inline]
    fn serialize_tuple(self, _len: usize) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        self.fields(tag::SEQUENCE)
    }

    #[inline]
    fn serialize_tuple_struct(
        self,
        name: &'static str,
        _len: usize,
    ) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        self.output.sites.enter(name, 0);
        self.fields(tag::SEQUENCE)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        _len: usize,
    ) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        self.variant(name, index, variant)?.variant_fields(tag::SEQUENCE)
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        let hides_skipped = len.is_none() && self.output.style.shows_skipped;
        let mut entries = self.counted(tag::MAP, len)?;
        if hides_skipped {
            serde::ser::SerializeMap::serialize_entry(&mut entries, &(), &())?;
        }
        Ok(entries)
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        _len: usize,
    ) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        self.output.sites.enter(name, 0);
        let mut fields = self.fields(tag::MAP)?;
        fields.is_site = false;
        Ok(fields)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        _len: usize,
    ) -> Result<Parts<'a, 'o>, Fault<EncodeError>> {
        self.variant(name, index, variant)?.variant_fields(tag::MAP)
    }

    /// serde reads tagged and flattened values from a buffer, which always claims to be readable.
    #[inline]
    fn is_human_readable(&self) -> bool {
        self.level.has_names() && !self.output.style.is_compact
    }
}
