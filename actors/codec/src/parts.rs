use std::any::TypeId;

use serde::Serialize;
use serde::ser::{
    Error as _, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
    SerializeTuple, SerializeTupleStruct, SerializeTupleVariant,
};

use super::EncodeError;
use super::encoder::Encoder;
use super::fault::Fault;
use super::sites::Site;
use super::token::tag;

/// The content of a sequence, map, tuple or struct.
pub(super) struct Parts<'a, 'o> {
    encoder: Encoder<'a, 'o>,
    site: Site,
    /// False for a struct of primitive fields, all of whose values are alike.
    pub(super) is_site: bool,
    /// The size of the latest key. It tells apart the arguments of a method that have the same type.
    key_size: usize,
    /// The number of parts so far.
    len: usize,
    /// The length that a sequence or map has announced.
    announced: usize,
    /// The position of the first part, in the named form.
    start: usize,
}

impl<'a, 'o> Parts<'a, 'o> {
    #[inline]
    pub(super) fn new(encoder: Encoder<'a, 'o>, announced: usize) -> Self {
        let site = encoder.output.sites.current;
        Self { encoder, site, is_site: true, key_size: 0, len: 0, announced, start: 0 }
    }

    /// Begins a sequence or map in the named form. Its length is set at its end.
    #[inline]
    pub(super) fn named(encoder: Encoder<'a, 'o>, tag: u8) -> Result<Self, Fault<EncodeError>> {
        encoder.output.token(tag, 0_u8)?;
        Ok(Self { start: encoder.output.written(), ..Self::new(encoder, 0) })
    }

    /// Returns the encoder for the next element or key.
    #[inline]
    fn part(&mut self) -> Encoder<'_, 'o> {
        self.len += 1;
        self.encoder.output.sites.current = self.site;
        self.encoder.again()
    }

    /// Returns the encoder for the next field of a tuple or struct.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn field(&mut self, of: TypeId) -> Encoder<'_, 'o> {
        if is_primitive(of) {
            self.len += 1;
            self.site = self.site.skip(1);
            return self.encoder.again();
        }
        self.site = self.site.then_type(of);
        self.is_site = true;
        self.part()
    }

    #[inline]
    fn name(&mut self, name: &str) -> Result<(), Fault<EncodeError>> {
        let output = &mut *self.encoder.output;
        if self.encoder.level.has_names() { output.token(tag::TEXT, name) } else { Ok(()) }
    }

    /// Writes an element of a container whose length is in the encoding. The receiver counts it if
    /// it takes no bytes.
    #[inline]
    fn announced<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Fault<EncodeError>> {
        let before = self.encoder.output.written();
        value.serialize(self.part())?;
        if self.encoder.output.written() == before {
            self.encoder.output.pay_for_empty()?;
        }
        Ok(())
    }

    /// Writes all elements of a sequence of bytes, by position.
    #[inline]
    pub(super) fn bytes(
        &mut self,
        bytes: impl Iterator<Item = u8>,
    ) -> Result<(), Fault<EncodeError>> {
        let output = &mut *self.encoder.output;
        output.check_room(self.announced)?;
        let before = output.written();
        // One more byte shows that the iterator has announced too few.
        output.into.extend(bytes.take(self.announced + 1));
        self.len = output.written() - before;
        output.into.truncate(before + self.announced);
        Ok(())
    }

    #[inline]
    fn end_announced(self) -> Result<(), Fault<EncodeError>> {
        if self.len != self.announced && !self.encoder.level.has_names() {
            return Err(Fault::custom(
                "the length of a sequence or map differs from the announced one",
            ));
        }
        self.finish()
    }

    #[inline]
    fn finish(self) -> Result<(), Fault<EncodeError>> {
        let output = self.encoder.output;
        if self.is_site {
            output.sites.reach(self.site);
        }
        if self.encoder.level.has_names() { output.set_len(self.start, self.len) } else { Ok(()) }
    }
}

/// Returns whether a type has no sites. The compiler decides that, once it is inlined.
#[cfg_attr(not(debug_assertions), inline(always))]
fn is_primitive(of: TypeId) -> bool {
    macro_rules! is_among {
        ($($type:ty),*) => { $(of == const { TypeId::of::<$type>() })||* };
    }
    is_among!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64, bool, char, str, ())
}

impl SerializeSeq for Parts<'_, '_> {
    type Ok = ();
    type Error = Fault<EncodeError>;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(
        &mut self,
        value: &T,
    ) -> Result<(), Fault<EncodeError>> {
        self.announced(value)
    }

    #[inline]
    fn end(self) -> Result<(), Fault<EncodeError>> {
        self.end_announced()
    }
}

impl SerializeMap for Parts<'_, '_> {
    type Ok = ();
    type Error = Fault<EncodeError>;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Fault<EncodeError>> {
        self.key_size = size_of_val(key);
        self.announced(key)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(
        &mut self,
        value: &T,
    ) -> Result<(), Fault<EncodeError>> {
        self.encoder.output.sites.reach(self.site.then(self.key_size).then_type(typeid::of::<T>()));
        value.serialize(self.encoder.again())
    }

    #[inline]
    fn end(self) -> Result<(), Fault<EncodeError>> {
        self.end_announced()
    }
}

macro_rules! unnamed_fields {
    ($($serialize:ident::$method:ident),*) => {
        $(impl $serialize for Parts<'_, '_> {
            type Ok = ();
            type Error = Fault<EncodeError>;

            #[inline]
            fn $method<T: Serialize + ?Sized>(
                &mut self,
                value: &T,
            ) -> Result<(), Fault<EncodeError>> {
                value.serialize(self.field(typeid::of::<T>()))
            }

            #[inline]
            fn end(self) -> Result<(), Fault<EncodeError>> {
                self.finish()
            }
        })*
    };
}

macro_rules! named_fields {
    ($($serialize:ident),*) => {
        $(impl $serialize for Parts<'_, '_> {
            type Ok = ();
            type Error = Fault<EncodeError>;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<(), Fault<EncodeError>> {
                if size_of::<&T>() == size_of::<&str>() && self.len == 0 {
                    self.encoder.output.may_have_tag = true;
                }
                self.name(name)?;
                value.serialize(self.field(typeid::of::<T>()))
            }

            /// Called for `skip_serializing_if`. By position, the receiver would read the next field
            /// in place of this one.
            fn skip_field(&mut self, name: &'static str) -> Result<(), Fault<EncodeError>> {
                if self.encoder.output.style.shows_skipped {
                    return $serialize::serialize_field(self, name, &());
                }
                if self.encoder.level.has_names() {
                    return Ok(());
                }
                self.encoder.output.lacks_names = true;
                Err(Fault::custom(format_args!(
            "the field `{name}` is omitted (`skip_serializing_if`), which this format does not \
             support"
                )))
            }

            #[inline]
            fn end(self) -> Result<(), Fault<EncodeError>> {
                self.finish()
            }
        })*
    };
}

unnamed_fields!(
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);
named_fields!(SerializeStruct, SerializeStructVariant);
