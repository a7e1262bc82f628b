//! The names of the methods of a durable actor, which are the variants of its messages.

use serde::de::value::Error;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use serde::forward_to_deserialize_any;
use umbel_actors::supervision::__private::contained;

/// Returns the names of the variants of `M`, or none if serde does not read it as a plain enum.
pub(crate) fn of<M: DeserializeOwned>() -> Vec<&'static str> {
    let mut names = Vec::new();
    let _ = contained::run(|| drop(M::deserialize(Probe(&mut names))));
    names
}

/// Returns the position of the variant of an encoded message, or the number of `names` if it has none.
pub(crate) fn position(names: &[&str], json: &str) -> usize {
    let tag = json.split('"').nth(1);
    names.iter().position(|name| Some(*name) == tag).unwrap_or(names.len())
}

/// A deserializer that only notes the variants for which it is asked.
struct Probe<'a>(&'a mut Vec<&'static str>);

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("a probe has no value"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.extend(variants);
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
