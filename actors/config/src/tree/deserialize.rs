//! Deserialization of trees.

use std::convert::Infallible;
use std::fmt;

use serde::de::value::{self, MapDeserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, Unexpected,
    VariantAccess, Visitor,
};

use super::scalar::{self, Guess};
use super::{Tree, Value};
use crate::error::{JoinedKey, Problem};
use crate::place::Place;
use crate::secret::{SECRET, if_name, without_value};

/// The names that the `toml` crates use to request a date.
const DATE: (&str, &str) = ("$__toml_private_Datetime", "$__toml_private_datetime");

/// An error that collects its path: each level that it passes adds its key.
#[derive(Debug)]
pub struct Fault {
    why: String,
    /// The path to the value, in reverse order.
    path: Vec<String>,
    /// True if the path is complete. A value that was moved contributes its whole path in the file.
    is_rooted: bool,
    place: Option<Place>,
    is_missing: bool,
    joined: Option<Box<JoinedKey>>,
}

impl Fault {
    fn new(why: String) -> Self {
        Self {
            why,
            path: Vec::new(),
            is_rooted: false,
            place: None,
            is_missing: false,
            joined: None,
        }
    }

    fn at(mut self, tree: &Tree) -> Self {
        if self.place.is_none() {
            self.place = Some(tree.place.clone());
        }
        self
    }

    fn under(mut self, key: &str, value: &Tree) -> Self {
        if !self.is_rooted {
            self.is_rooted = value.written.is_some();
            self.path.push(value.written.as_deref().unwrap_or(key).to_owned());
        }
        self
    }

    /// Converts the error into the form for users.
    pub(super) fn problem(self, root: &Tree) -> Problem {
        let mut path = self.path;
        path.reverse();
        let mut place = self.place.unwrap_or_else(|| root.place.clone());
        if let (Place::Variable(name), true, Some(key)) = (&place, self.is_missing, path.last()) {
            let between = if name.ends_with('_') { "" } else { "__" };
            place = Place::Variable(format!("{name}{between}{}", key.to_uppercase()).into());
        }
        let meant = match (&place, &self.joined) {
            (Place::Variable(name), Some(joined)) => joined.with_two_underscores(name),
            _ => None,
        };
        let (key, why) = (path.join("."), self.why);
        Problem { key, why, place, is_missing: self.is_missing, meant }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl std::error::Error for Fault {}

impl Error for Fault {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self::new(without_value(&why.to_string()))
    }

    fn unknown_field(field: &str, expected: &'static [&'static str]) -> Self {
        let field = if_name(field);
        let joined = JoinedKey::of(field, expected).map(Box::new);
        Self { joined, ..Self::custom(value::Error::unknown_field(field, expected)) }
    }

    fn unknown_variant(variant: &str, expected: &'static [&'static str]) -> Self {
        Self::custom(value::Error::unknown_variant(if_name(variant), expected))
    }

    fn missing_field(field: &'static str) -> Self {
        let why = format!("missing field `{field}`");
        Self { path: vec![field.to_owned()], is_missing: true, ..Self::new(why) }
    }
}

impl Tree {
    fn unexpected(&self) -> Unexpected<'_> {
        match &self.value {
            Value::Null => Unexpected::Other("null"),
            Value::Bool(is) => Unexpected::Bool(*is),
            Value::Integer(_) => Unexpected::Other("integer"),
            Value::Float(number) => Unexpected::Float(*number),
            Value::Text(text) => Unexpected::Str(text),
            Value::Plain(word) => match scalar::guess(word) {
                Guess::Bool => Unexpected::Other("boolean"),
                Guess::Integer => Unexpected::Other("integer"),
                Guess::Float => Unexpected::Other("floating point"),
                Guess::Text => Unexpected::Str(word),
            },
            Value::List(_) => Unexpected::Seq,
            Value::Table(_) => Unexpected::Map,
            Value::Tagged(..) => Unexpected::Other("tag (a text that begins with ! needs quotes)"),
        }
    }

    /// Returns the value if it is a text or a word.
    fn word(&self) -> Option<&str> {
        match &self.value {
            Value::Text(word) | Value::Plain(word) => Some(word),
            _ => self.text.as_deref(),
        }
    }

    fn integer(&self) -> Option<i128> {
        match &self.value {
            Value::Integer(number) => Some(*number),
            _ => scalar::integer(self.word()?),
        }
    }

    /// Returns the entries of a table in the order of the file, so that the first error there is reported.
    fn entries(&self) -> Option<Vec<&(Self, Self)>> {
        match &self.value {
            Value::Table(table) => {
                let mut entries: Vec<_> = table.values().collect();
                entries.sort_by(|(one, _), (other, _)| one.place.cmp(&other.place));
                Some(entries)
            }
            Value::Null => Some(Vec::new()),
            _ => None,
        }
    }

    /// Passes a value to a visitor. `None` means that the value has another type.
    fn visit<'de, V: Visitor<'de>, T>(
        &'de self,
        visitor: V,
        value: Option<T>,
        visit: impl FnOnce(V, T) -> Result<V::Value, Fault>,
    ) -> Result<V::Value, Fault> {
        let visited = match value {
            None => Err(Fault::invalid_type(self.unexpected(), &visitor)),
            Some(value) => visit(visitor, value),
        };
        visited.map_err(|fault| fault.at(self))
    }
}

fn number<'de, V: Visitor<'de>>(visitor: V, number: i128) -> Result<V::Value, Fault> {
    match (u64::try_from(number), i64::try_from(number)) {
        (Ok(number), _) => visitor.visit_u64(number),
        (_, Ok(number)) => visitor.visit_i64(number),
        _ => visitor.visit_i128(number),
    }
}

macro_rules! integers {
    ($($deserialize:ident)*) => {$(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
            self.visit(visitor, self.integer(), number)
        }
    )*};
}

impl<'de> Deserializer<'de> for &'de Tree {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match &self.value {
            Value::Null => self.visit(visitor, Some(()), |visitor, ()| visitor.visit_unit()),
            Value::Bool(_) => self.deserialize_bool(visitor),
            Value::Integer(_) => self.deserialize_i128(visitor),
            // JSON would silently turn it into null.
            Value::Float(number) if !number.is_finite() => {
                self.visit(visitor, Some(number.to_string()), V::visit_string)
            }
            Value::Float(_) => self.deserialize_f64(visitor),
            Value::Text(_) => self.deserialize_str(visitor),
            Value::Plain(word) => match scalar::guess(word) {
                Guess::Bool => self.deserialize_bool(visitor),
                Guess::Integer => self.deserialize_i128(visitor),
                Guess::Float => self.deserialize_f64(visitor),
                Guess::Text => self.deserialize_str(visitor),
            },
            Value::List(_) => self.deserialize_seq(visitor),
            Value::Table(_) => self.deserialize_map(visitor),
            Value::Tagged(..) => self.visit(visitor, None, |_, never: Infallible| match never {}),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let value = match &self.value {
            Value::Bool(is) => Some(*is),
            _ => self.word().and_then(scalar::boolean),
        };
        self.visit(visitor, value, V::visit_bool)
    }

    integers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_f64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let value = match &self.value {
            Value::Float(number) => Some(*number),
            Value::Integer(number) => Some(*number as f64),
            _ => self.word().and_then(scalar::float),
        };
        self.visit(visitor, value, V::visit_f64)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_str(visitor)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.visit(visitor, self.word(), V::visit_borrowed_str)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_any(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match &self.value {
            Value::Null => self.visit(visitor, Some(()), |visitor, ()| visitor.visit_none()),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let value = matches!(self.value, Value::Null).then_some(());
        self.visit(visitor, value, |visitor, ()| visitor.visit_unit())
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        match self.word() {
            // A platform may pass an unset variable as an empty one.
            Some("") if name == SECRET && self.is_exact => {
                Err(Fault::custom("the secret is empty").at(self))
            }
            Some(_) if name == SECRET => self.deserialize_str(visitor),
            _ => visitor.visit_newtype_struct(self).map_err(|fault| fault.at(self)),
        }
    }

    /// An empty value in YAML is an empty list, because all its items may be commented out.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let items = match &self.value {
            Value::List(items) => Some(items.as_slice()),
            Value::Null => Some(&[][..]),
            _ => None,
        };
        self.visit(visitor, items, |visitor, items| visitor.visit_seq(Items(items.iter())))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deserialize_seq(visitor)
    }

    /// An empty value in YAML is also an empty table.
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.visit(visitor, self.entries(), |visitor, entries| {
            visitor.visit_map(Entries { rest: entries.into_iter(), value: None })
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        if self.is_exact
            && let Value::Table(table) = &self.value
            && let Some((unknown, (key, value))) =
                table.iter().find(|(key, _)| !fields.contains(&key.as_str()))
        {
            return Err(Fault::unknown_field(unknown, fields)
                .at(key)
                .under(if_name(unknown), value));
        }
        match self.word() {
            Some(date) if name == DATE.0 => {
                let date = MapDeserializer::new(std::iter::once((DATE.1, date)));
                visitor.visit_map(date).map_err(|fault: Fault| fault.at(self))
            }
            _ => self.deserialize_map(visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let variant = match &self.value {
            Value::Tagged(name, value) => Some((&**name, Some(&**value))),
            Value::Table(table) if table.len() == 1 => {
                let entry = table.values().next();
                entry.and_then(|(key, value)| Some((key.word()?, Some(value))))
            }
            _ => self.word().map(|name| (name, None)),
        };
        let visited = match variant {
            Some((name, value)) => visitor.visit_enum(Variant { name, value }),
            None => Err(Fault::invalid_type(self.unexpected(), &visitor)),
        };
        visited.map_err(|fault| fault.at(self))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_unit()
    }
}

struct Items<'de>(std::slice::Iter<'de, Tree>);

impl<'de> SeqAccess<'de> for Items<'de> {
    type Error = Fault;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Fault> {
        self.0.next().map(|item| seed.deserialize(item)).transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.0.len())
    }
}

struct Entries<'de> {
    rest: std::vec::IntoIter<&'de (Tree, Tree)>,
    value: Option<&'de (Tree, Tree)>,
}

impl<'de> MapAccess<'de> for Entries<'de> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        let Some(entry) = self.rest.next() else { return Ok(None) };
        self.value = Some(entry);
        let (key, value) = entry;
        let name = key.word().unwrap_or_default();
        seed.deserialize(key).map(Some).map_err(|fault| fault.under(if_name(name), value))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Fault> {
        let (key, value) = self.value.take().expect("serde asks for a key first");
        let name = key.word().unwrap_or_default();
        // A secret that has become a key has no value.
        let name = if matches!(value.value, Value::Null) { if_name(name) } else { name };
        seed.deserialize(value).map_err(|fault| fault.under(name, value))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.rest.len())
    }
}

struct Variant<'de> {
    name: &'de str,
    value: Option<&'de Tree>,
}

/// The value of a variant.
struct Inside<'de>(Option<&'de Tree>);

impl<'de> EnumAccess<'de> for Variant<'de> {
    type Error = Fault;
    type Variant = Inside<'de>;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Self::Variant), Fault> {
        let name = value::BorrowedStrDeserializer::new(self.name);
        Ok((seed.deserialize(name)?, Inside(self.value)))
    }
}

impl<'de> VariantAccess<'de> for Inside<'de> {
    type Error = Fault;

    fn unit_variant(self) -> Result<(), Fault> {
        self.0.map_or(Ok(()), serde::Deserialize::deserialize)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Fault> {
        seed.deserialize(self.value("newtype variant")?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        self.value("tuple variant")?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.value("struct variant")?.deserialize_map(visitor)
    }
}

impl<'de> Inside<'de> {
    fn value(self, expected: &str) -> Result<&'de Tree, Fault> {
        self.0.ok_or_else(|| Fault::invalid_type(Unexpected::UnitVariant, &expected))
    }
}
