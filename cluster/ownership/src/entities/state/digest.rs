//! Hashes by which states are compared, because they need not implement `PartialEq`.
//!
//! The order in sequences and maps does not count, because it differs between equal hash sets.

use std::fmt::Error;

use serde::ser::{self, Serialize, Serializer};

/// Returns a hash of everything that a state serializes.
pub(super) fn of_value(state: &impl Serialize) -> Option<u64> {
    Digest::new(true).of(state)
}

/// Returns a hash of the names, the order and the types of the fields in a state. Other nodes compare
/// it, so it never changes.
pub(super) fn of_layout(state: &impl Serialize) -> Option<u64> {
    Digest::new(false).of(state)
}

/// An FNV-1a hash.
struct Digest {
    hash: u64,
    has_values: bool,
}

/// The sum of the hashes of the entries in a sequence or a map.
struct Entries<'a> {
    outer: &'a mut Digest,
    entry: Digest,
    sum: u64,
}

type Done = Result<(), Error>;

impl Digest {
    fn new(has_values: bool) -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, has_values }
    }

    fn of(mut self, state: &impl Serialize) -> Option<u64> {
        state.serialize(&mut self).ok().map(|()| self.hash)
    }

    /// Adds some bytes, and an end that no text contains.
    fn add(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        for byte in bytes.as_ref().iter().chain(&[0xff]) {
            self.hash = (self.hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
        self
    }

    fn leaf(&mut self, sort: &str, value: impl AsRef<[u8]>) -> Done {
        self.add(sort);
        if self.has_values {
            self.add(value);
        }
        Ok(())
    }
}

macro_rules! integers {
    ($sort:literal: $($method:ident($type:ty)),*) => {$(
        fn $method(self, value: $type) -> Done {
            self.leaf($sort, value.to_le_bytes())
        }
    )*};
}

impl<'a> Serializer for &'a mut Digest {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Entries<'a>;
    type SerializeMap = Entries<'a>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    // The integers of one line have the same encoding, so a new version may widen them.
    integers!("u8": serialize_u8(u8));
    integers!("i8": serialize_i8(i8));
    integers!("u": serialize_u16(u16), serialize_u32(u32), serialize_u64(u64), serialize_u128(u128));
    integers!("i": serialize_i16(i16), serialize_i32(i32), serialize_i64(i64), serialize_i128(i128));

    fn serialize_f32(self, value: f32) -> Done {
        self.add("f32").serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Done {
        self.leaf("f", if value.is_nan() { f64::NAN } else { value }.to_le_bytes())
    }

    fn serialize_bool(self, value: bool) -> Done {
        self.leaf("bool", [u8::from(value)])
    }

    fn serialize_char(self, value: char) -> Done {
        self.leaf("char", u32::from(value).to_le_bytes())
    }

    fn serialize_str(self, value: &str) -> Done {
        self.leaf("str", value)
    }

    fn serialize_bytes(self, value: &[u8]) -> Done {
        self.leaf("bytes", value)
    }

    fn serialize_none(self) -> Done {
        self.leaf("None", [])
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Done {
        value.serialize(self.add("Some"))
    }

    fn serialize_unit(self) -> Done {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &str) -> Done {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &str, _: u32, name: &str) -> Done {
        self.leaf(name, [])
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Done {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T>(self, _: &str, _: u32, name: &str, value: &T) -> Done
    where
        T: Serialize + ?Sized,
    {
        value.serialize(self.add(name))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Entries<'a>, Error> {
        Ok(Entries { entry: Digest::new(self.has_values), outer: self, sum: 0 })
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Entries<'a>, Error> {
        self.serialize_seq(length)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, name: &str, _: usize) -> Result<Self, Error> {
        Ok(self.add(name))
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        name: &str,
        _: usize,
    ) -> Result<Self, Error> {
        Ok(self.add(name))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! fields {
    ($($trait:ident::$method:ident($($name:ident)?)),*) => {$(
        impl ser::$trait for &mut Digest {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &str,)? value: &T) -> Done {
                $(self.add($name);)?
                value.serialize(&mut **self)
            }

            fn end(self) -> Done {
                self.leaf(")", [])
            }
        }
    )*};
}

fields!(
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(name),
    SerializeStructVariant::serialize_field(name)
);

impl ser::SerializeSeq for Entries<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Done {
        let entry = std::mem::replace(&mut self.entry, Digest::new(self.outer.has_values));
        let hash = entry.of(&value).ok_or(Error)?;
        // FNV is almost linear in its last bytes, so two changes could cancel out in a plain sum.
        self.sum = self.sum.wrapping_add(Digest::new(true).add(hash.to_le_bytes()).hash);
        Ok(())
    }

    fn end(self) -> Done {
        self.outer.add(self.sum.to_le_bytes());
        Ok(())
    }
}

impl ser::SerializeMap for Entries<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Done {
        key.serialize(&mut self.entry)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Done {
        ser::SerializeSeq::serialize_element(self, value)
    }

    fn end(self) -> Done {
        ser::SerializeSeq::end(self)
    }
}
