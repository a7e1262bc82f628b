//! The order of a schema's properties. A model writes them in that order, so its reasons must precede its verdict.

use serde::{Serialize, Serializer};
use serde_json::Value;

/// JSON whose schemas list their required properties in the order of `required`, which is that of the Rust type.
///
/// A [`Value`] sorts its keys, unless some crate of the program switches on serde_json's `preserve_order`.
#[derive(Debug)]
pub(crate) struct Declared<'a>(pub(crate) &'a Value);

/// A field of an object. With an order, its value has the properties of a schema.
struct Field<'a>(&'a Value, Option<&'a Vec<Value>>);

impl Serialize for Declared<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(items) => to.collect_seq(items.iter().map(Declared)),
            Value::Object(fields) => to.collect_map(fields.iter().map(|(name, value)| {
                (name, Field(value, self.0["required"].as_array().filter(|_| name == "properties")))
            })),
            other => other.serialize(to),
        }
    }
}

impl Serialize for Field<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self(Value::Object(properties), Some(required)) = self else {
            return Declared(self.0).serialize(to);
        };
        let rank = |name: &String| required.iter().position(|it| it == name);
        let mut ranked = Vec::from_iter(properties.keys().filter(|it| rank(it).is_some()));
        ranked.sort_by_cached_key(|it| rank(it));
        // The optional properties keep their places.
        let mut ranked = ranked.into_iter();
        let names = properties.keys().map(|it| rank(it).and_then(|_| ranked.next()).unwrap_or(it));
        to.collect_map(names.map(|it| (it, Declared(&properties[it]))))
    }
}

#[cfg(test)]
mod tests;
