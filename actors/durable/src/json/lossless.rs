//! The check for values that serde_json writes as `null`, and so would change without an error.

use serde::ser::{self, Error as _};
use serde::{Serialize, Serializer};
use serde_json::Error;

type Checked = Result<(), Error>;

/// A serializer that writes nothing.
#[derive(Clone, Copy)]
struct Check {
    /// True for the value directly in a `Some`.
    is_in_some: bool,
}

pub(super) fn check<T: Serialize + ?Sized>(value: &T) -> Checked {
    value.serialize(Check { is_in_some: false })
}

impl Check {
    fn null(self) -> Checked {
        match self.is_in_some {
            true => Err(Error::custom("JSON would turn a `Some` of nothing into `None`")),
            false => Ok(()),
        }
    }
}

macro_rules! accept {
    ($result:ty = $value:ident: $($method:ident($($parameter:ty),*))*) => {
        $(fn $method(self, $(_: $parameter),*) -> Result<$result, Error> {
            Ok(Self::$value(self))
        })*
    };
}

macro_rules! check_items {
    ($($compound:ident: $($method:ident($($name:ty)?))+;)*) => {
        $(impl ser::$compound for Check {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? item: &T) -> Checked {
                check(item)
            })+

            fn end(self) -> Checked {
                Ok(())
            }
        })*
    };
}

impl Check {
    fn scalar(self) {}

    fn compound(self) -> Self {
        self
    }
}

impl Serializer for Check {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    accept! { () = scalar:
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_unit_variant(&'static str, u32, &'static str)
    }

    accept! { Self = compound:
        serialize_seq(Option<usize>) serialize_tuple(usize) serialize_map(Option<usize>)
        serialize_tuple_struct(&'static str, usize) serialize_struct(&'static str, usize)
        serialize_tuple_variant(&'static str, u32, &'static str, usize)
        serialize_struct_variant(&'static str, u32, &'static str, usize)
    }

    fn serialize_f32(self, number: f32) -> Checked {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Checked {
        match number.is_finite() {
            true => Ok(()),
            false => Err(Error::custom(format_args!("JSON has no number {number}"))),
        }
    }

    fn serialize_none(self) -> Checked {
        self.null()
    }

    fn serialize_unit(self) -> Checked {
        self.null()
    }

    fn serialize_unit_struct(self, _: &'static str) -> Checked {
        self.null()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Checked {
        value.serialize(Self { is_in_some: true })
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Checked {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Checked {
        check(value)
    }
}

check_items! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(&'static str);
    SerializeStructVariant: serialize_field(&'static str);
}
