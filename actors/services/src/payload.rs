//! Requests and answers of any type.

mod exact;

use std::any::Any;
use std::fmt;

use serde::de::{DeserializeOwned, Error as _, Visitor};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use thiserror::Error;
use umbel_actors::codec::__private::damage_in_json;
use umbel_actors::supervision::__private::contained;
use umbel_derive::DebugAsDisplay;

use self::exact::RoundTrip;

/// A request or an answer of any type.
///
/// Within one process, a payload is the value itself and is not encoded. Over a link it is sent as
/// JSON, which describes its own structure. Two versions of a program that differ in a field
/// therefore understand each other or report an error; they never misread a value.
///
/// If JSON cannot represent a value, encoding fails, and the sender gets an error with the name of
/// the field. Examples are infinity and NaN, `Some(None)` and `Some(())`, which would be read as
/// `None`, and maps whose keys are neither strings nor numbers. A type whose own deserializer
/// restores such values can be sent: see [`Payload::checked`].
#[derive(Clone)]
pub struct Payload(Form);

enum Form {
    Typed(Box<dyn Typed>, Option<&'static Checks>),
    Tree(Value),
    /// JSON, as received over a link.
    Text(Vec<u8>),
}

/// The checks of a value whose type can also be deserialized.
struct Checks {
    round_trip: RoundTrip,
    damage: fn(&dyn Any, &[u8]) -> Option<String>,
    /// True if a link refuses a value that would be damaged.
    is_enforced: bool,
}

impl Checks {
    const fn of<T: Serialize + DeserializeOwned + 'static>() -> Self {
        Self {
            round_trip: exact::round_trip::<T>,
            damage: |value, text| damage::<T>(value.downcast_ref()?, text),
            is_enforced: true,
        }
    }
}

/// The payload is not of the expected type, or cannot be represented as JSON.
#[derive(DebugAsDisplay, Error)]
#[error("{0}")]
pub struct PayloadError(#[from] serde_json::Error);

trait Typed: Any + Send + Sync {
    fn clone_box(&self) -> Box<dyn Typed>;
    fn text(&self, checks: Option<&Checks>) -> Result<Vec<u8>, serde_json::Error>;
}

impl<T: Serialize + Clone + Send + Sync + 'static> Typed for T {
    fn clone_box(&self) -> Box<dyn Typed> {
        Box::new(self.clone())
    }

    fn text(&self, checks: Option<&Checks>) -> Result<Vec<u8>, serde_json::Error> {
        exact::write(self, checks.map(|it| it.round_trip))
    }
}

impl Payload {
    /// Creates a payload from a value.
    #[must_use]
    pub fn new<T: Serialize + Clone + Send + Sync + 'static>(value: T) -> Self {
        Self(Form::Typed(Box::new(value), None))
    }

    /// Creates a payload from a value whose type can also be deserialized.
    ///
    /// If JSON may not represent the value exactly, the value is read back before it is sent, and
    /// refused only if it has changed. So a field of type `Option<Option<T>>` arrives unchanged if
    /// its deserializer distinguishes `null` from a missing field. Requests and events are
    /// created by this function.
    ///
    /// A link also refuses a value that its own type would read as another one. The usual cause is an
    /// `untagged` enum in which an earlier variant fits too.
    #[must_use]
    pub fn checked<T>(value: T) -> Self
    where
        T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    {
        Self(Form::Typed(Box::new(value), Some(const { &Checks::of::<T>() })))
    }

    /// Creates the payload of an answer. A link takes it even if its type would read another value, because
    /// the caller may read it as JSON, and a request does not say so.
    pub(crate) fn answer<T>(value: T) -> Self
    where
        T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    {
        let checks = const { &Checks { is_enforced: false, ..Checks::of::<T>() } };
        Self(Form::Typed(Box::new(value), Some(checks)))
    }

    /// Returns whether the payload was received over a link.
    pub(crate) fn is_received(&self) -> bool {
        matches!(self.0, Form::Text(_))
    }

    /// Describes how the value's own type would change it on another node.
    pub(crate) fn damage(&self) -> Option<String> {
        let Form::Typed(value, Some(checks)) = &self.0 else { return None };
        (checks.damage)(&**value as &dyn Any, &contained::run(|| self.text()).ok()?.ok()?)
    }

    /// Creates a payload from a JSON value.
    #[must_use]
    pub fn json(value: Value) -> Self {
        Self(Form::Tree(value))
    }

    /// Returns the value as a `T`: the value itself if it has this type, or else converted through
    /// JSON.
    ///
    /// # Errors
    /// Returns a [`PayloadError`] if the value is not a valid `T`. The payload is then lost.
    pub fn take<T: DeserializeOwned + 'static>(self) -> Result<T, PayloadError> {
        match self.0 {
            Form::Typed(value, checks) => {
                if (&*value as &dyn Any).is::<T>() {
                    let value: Box<dyn Any> = value;
                    return Ok(*value.downcast().expect("the type was just checked"));
                }
                Ok(serde_json::from_slice(&value.text(checks)?)?)
            }
            Form::Tree(value) => Ok(serde_json::from_value(value)?),
            Form::Text(text) => Ok(serde_json::from_slice(&text)?),
        }
    }

    /// Returns a reference to the value, if it is a `T` and was not received over a link.
    #[must_use]
    pub fn peek<T: 'static>(&self) -> Option<&T> {
        match &self.0 {
            Form::Typed(value, _) => (&**value as &dyn Any).downcast_ref(),
            Form::Tree(_) | Form::Text(_) => None,
        }
    }

    /// Returns the value as JSON.
    ///
    /// # Errors
    /// Returns a [`PayloadError`] if JSON cannot represent the value, or if the bytes received over
    /// a link are not valid JSON.
    pub fn to_json(&self) -> Result<Value, PayloadError> {
        Ok(match &self.0 {
            Form::Typed(value, checks) => exact::tree(&value.text(*checks)?)?,
            Form::Tree(value) => value.clone(),
            Form::Text(text) => exact::tree(text)?,
        })
    }

    /// Returns the number of bytes received over a link, or 0 for a local value.
    pub(crate) fn encoded_bytes(&self) -> usize {
        match &self.0 {
            Form::Text(text) => text.len(),
            Form::Typed(..) | Form::Tree(_) => 0,
        }
    }

    /// Returns JSON text that is equal for equal values, also with serde_json's `preserve_order`.
    pub(crate) fn cache_key(&self) -> Result<Vec<u8>, PayloadError> {
        let Form::Tree(value) = &self.0 else { return self.text() };
        let mut value = value.clone();
        value.sort_all_objects();
        Ok(serde_json::to_vec(&value)?)
    }

    /// Returns the value as JSON text, with its keys in the order of the type's fields.
    pub(crate) fn text(&self) -> Result<Vec<u8>, PayloadError> {
        Ok(match &self.0 {
            Form::Typed(value, checks) => value.text(*checks)?,
            Form::Tree(value) => serde_json::to_vec(value)?,
            Form::Text(text) => text.clone(),
        })
    }
}

/// Describes how a value's own type would change it when it reads `text`, which is its JSON.
pub(crate) fn damage<T: Serialize + DeserializeOwned>(value: &T, text: &[u8]) -> Option<String> {
    let read = |json: &str| serde_json::from_str(json).ok();
    let write = |value: &T| serde_json::to_string(value).ok();
    damage_in_json(value, str::from_utf8(text).ok()?, read, write).map(|it| format!("it {it}"))
}

/// Returns a value as JSON, unless it would be read as another one.
pub(crate) fn exact_text(value: &impl Serialize) -> Option<String> {
    String::from_utf8(exact::write(value, None).ok()?).ok()
}

impl Clone for Form {
    fn clone(&self) -> Self {
        match self {
            Self::Typed(value, checks) => Self::Typed((**value).clone_box(), *checks),
            Self::Tree(value) => Self::Tree(value.clone()),
            Self::Text(text) => Self::Text(text.clone()),
        }
    }
}

impl fmt::Debug for Payload {
    /// Omits the value, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.0 {
            Form::Typed(..) => "Payload(typed)",
            Form::Tree(_) => "Payload(JSON)",
            Form::Text(_) => "Payload(encoded)",
        })
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Form::Text(text) = &self.0 {
            return serializer.serialize_bytes(text);
        }
        let text = self.text().map_err(S::Error::custom)?;
        if let Form::Typed(value, Some(checks)) = &self.0
            && checks.is_enforced
            && let Some(why) = (checks.damage)(&**value as &dyn Any, &text)
        {
            return Err(S::Error::custom(why));
        }
        serializer.serialize_bytes(&text)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Vec<u8>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }
            fn visit_byte_buf<E: serde::de::Error>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
                Ok(bytes)
            }
        }
        let text = deserializer.deserialize_byte_buf(Text)?;
        if text.is_empty() {
            return Err(D::Error::custom("empty payload"));
        }
        Ok(Self(Form::Text(text)))
    }
}

#[cfg(test)]
mod tests;
