//! The check for values that JSON would change without an error.
//!
//! `serde_json` writes infinity, `Some(None)` and `Some(())` as `null`, which is read as `None`.
//! The serializer in this module wraps that of `serde_json` and notices such values.

use std::cell::Cell;
use std::fmt::Display;

use serde::{Serialize, Serializer, ser};

/// The nesting depth from which a value may be too deep to be read: `serde_json` reads 127 levels.
const DEEP: u8 = 64;

/// The issues found while a value is written.
pub struct Issues {
    null_counts: Cell<NullCounts>,
    has_any: Cell<bool>,
    error: fn(Issue) -> Option<&'static str>,
}

/// The number of values that were written as `null` although they are not `null`, by kind.
pub type NullCounts = [u32; 4];

/// A value that JSON may not represent exactly.
#[derive(Clone, Copy)]
pub enum Issue {
    /// The value is written as `null`.
    Null(Null),
    /// An integer of more than 64 bits, which a type that serde buffers cannot read back.
    Wide,
    /// A value that may be nested too deeply.
    Deep,
}

/// A value that is written as `null`.
#[derive(Clone, Copy)]
pub enum Null {
    /// Not a number.
    Nan,
    /// Positive infinity.
    Infinity,
    /// Negative infinity.
    MinusInfinity,
    /// `Some` of a unit or of `None`.
    SomeEmpty,
}

impl Issues {
    /// Begins a value. `error` returns a text for each issue that must fail it.
    #[must_use]
    pub fn new(error: fn(Issue) -> Option<&'static str>) -> Self {
        Self { null_counts: Cell::default(), has_any: Cell::new(false), error }
    }

    /// Wraps a value, so that its issues are noted while it is written.
    pub fn of<'a, T: Serialize + ?Sized>(&'a self, value: &'a T) -> impl Serialize + 'a {
        Checked(value, Place { issues: self, is_in_some: false, depth: 0 })
    }

    /// Returns the counts of the issues that were no errors, or `None` if there was no issue.
    pub fn found(&self) -> Option<NullCounts> {
        self.has_any.get().then(|| self.null_counts.get())
    }

    fn note<E: ser::Error>(&self, issue: Issue) -> Result<(), E> {
        if let Some(text) = (self.error)(issue) {
            return Err(E::custom(text));
        }
        self.has_any.set(true);
        if let Issue::Null(null) = issue {
            let mut null_counts = self.null_counts.get();
            null_counts[null as usize] += 1;
            self.null_counts.set(null_counts);
        }
        Ok(())
    }
}

/// A value, a serializer, or the serializer of a value's parts.
struct Checked<'a, T>(T, Place<'a>);

/// The place of a value within the whole.
#[derive(Clone, Copy)]
struct Place<'a> {
    issues: &'a Issues,
    /// True if the value is directly inside a `Some`.
    is_in_some: bool,
    depth: u8,
}

impl Place<'_> {
    #[inline]
    fn below(self) -> Self {
        Self { is_in_some: false, depth: self.depth.saturating_add(1), ..self }
    }

    /// Returns the issue of a value that is written as `null` here.
    #[inline]
    fn empty(self) -> Option<Issue> {
        self.is_in_some.then_some(Issue::Null(Null::SomeEmpty))
    }
}

#[inline]
fn float(value: f64) -> Option<Issue> {
    Some(Issue::Null(match value {
        _ if value.is_finite() => return None,
        _ if value.is_nan() => Null::Nan,
        _ if value > 0.0 => Null::Infinity,
        _ => Null::MinusInfinity,
    }))
}

impl<T: Serialize + ?Sized> Serialize for Checked<'_, &T> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Checked(json, self.1))
    }
}

type Name = &'static str;

/// Implements the methods for values without parts. Each can have an expression for its issue.
macro_rules! leaves {
    ($self:ident: $($method:ident($($argument:ident: $type:ty),*) $(=> $issue:expr)?;)*) => {$(
        fn $method($self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            $(if let Some(issue) = $issue {
                $self.1.issues.note(issue)?;
            })?
            $self.0.$method($($argument),*)
        }
    )*};
}

/// Implements the methods that begin a value with parts.
macro_rules! compounds {
    ($($method:ident($($argument:ident: $type:ty),*) -> $parts:ident;)*) => {$(
        type $parts = Checked<'a, S::$parts>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$parts, S::Error> {
            let below = self.1.below();
            if below.depth >= DEEP {
                below.issues.note(Issue::Deep)?;
            }
            Ok(Checked(self.0.$method($($argument),*)?, below))
        }
    )*};
}

impl<'a, S: Serializer> Serializer for Checked<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    leaves! { self:
        serialize_bool(it: bool); serialize_char(it: char); serialize_str(it: &str); serialize_bytes(it: &[u8]);
        serialize_i8(it: i8); serialize_i16(it: i16); serialize_i32(it: i32); serialize_i64(it: i64);
        serialize_u8(it: u8); serialize_u16(it: u16); serialize_u32(it: u32); serialize_u64(it: u64);
        serialize_unit_variant(name: Name, index: u32, variant: Name);
        serialize_i128(it: i128) => (it < i64::MIN.into() || it > u64::MAX.into()).then_some(Issue::Wide);
        serialize_u128(it: u128) => (it > u64::MAX.into()).then_some(Issue::Wide);
        serialize_f32(it: f32) => float(it.into());
        serialize_f64(it: f64) => float(it);
        serialize_none() => self.1.empty();
        serialize_unit() => self.1.empty();
        serialize_unit_struct(name: Name) => self.1.empty();
    }

    compounds! {
        serialize_seq(len: Option<usize>) -> SerializeSeq;
        serialize_tuple(len: usize) -> SerializeTuple;
        serialize_tuple_struct(name: Name, len: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(name: Name, index: u32, variant: Name, len: usize) -> SerializeTupleVariant;
        serialize_map(len: Option<usize>) -> SerializeMap;
        serialize_struct(name: Name, len: usize) -> SerializeStruct;
        serialize_struct_variant(name: Name, index: u32, variant: Name, len: usize) -> SerializeStructVariant;
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.serialize_some(&Checked(value, Place { is_in_some: true, ..self.1 }))
    }

    /// JSON does not show a newtype around a value, so the place stays the same.
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_newtype_struct(name, &Checked(value, self.1))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_newtype_variant(name, index, variant, &Checked(value, self.1.below()))
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.collect_str(value)
    }
}

/// Passes each part to the inner serializer.
macro_rules! parts {
    ($($kind:ident: $($method:ident($($key:ident)?))+;)*) => {$(
        impl<P: ser::$kind> ser::$kind for Checked<'_, P> {
            type Ok = P::Ok;
            type Error = P::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($key: Name,)? part: &T) -> Result<(), P::Error> {
                self.0.$method($($key,)? &Checked(part, self.1))
            })+

            fn end(self) -> Result<P::Ok, P::Error> {
                self.0.end()
            }
        }
    )*};
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(key);
    SerializeStructVariant: serialize_field(key);
}
