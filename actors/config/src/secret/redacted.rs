//! The text that prints as `***`.

use std::fmt;
use std::sync::Arc;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use subtle::ConstantTimeEq;

/// A text that is never printed, such as a token or a password.
///
/// [`Debug`], [`Display`](fmt::Display) and [`Serialize`] write `***` instead, so a configuration
/// that contains a secret can be printed. A secret is deserialized from a text. An integer or a
/// boolean is converted to a text (`token = 987654321`). Use quotes in TOML, because `0x1F` would
/// become 31. In YAML and in environment variables, the text is kept as it was written. A
/// deserialization error never repeats the value.
///
/// ```
/// use umbel::http::Secret;
///
/// let token = Secret::from("open sesame");
/// assert_eq!(format!("{token} {token:?}"), "*** ***");
/// assert_eq!(token.expose(), "open sesame");
/// ```
#[derive(Clone)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Returns the text.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns whether the text is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether `other` is the same text. The comparison takes constant time, so its
    /// duration reveals only the length.
    #[must_use]
    pub fn is(&self, other: &[u8]) -> bool {
        self.0.as_bytes().ct_eq(other).into()
    }
}

const HIDDEN: &str = "***";

/// The name that [`Secret`] passes to `deserialize_newtype_struct` to request the text.
///
/// A format that keeps values as they were written calls [`Visitor::visit_str`] for this name, so
/// that `007` stays `007`.
pub(crate) const SECRET: &str = "umbel::Secret";

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(HIDDEN)
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match deserializer.is_human_readable() {
            true => deserializer.deserialize_newtype_struct(SECRET, Text),
            false => deserializer.deserialize_string(Text),
        }
    }
}

struct Text;

impl<'de> Visitor<'de> for Text {
    type Value = Secret;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text, in quotes")
    }

    /// Accepts any value of the format. If a text was requested, some formats would reject other
    /// values themselves and repeat them in the error.
    fn visit_newtype_struct<D: Deserializer<'de>>(
        self,
        deserializer: D,
    ) -> Result<Secret, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_str<E>(self, text: &str) -> Result<Secret, E> {
        Ok(text.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Secret, E> {
        Ok(number.to_string().into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Secret, E> {
        Ok(number.to_string().into())
    }

    fn visit_i128<E>(self, number: i128) -> Result<Secret, E> {
        Ok(number.to_string().into())
    }

    fn visit_u128<E>(self, number: u128) -> Result<Secret, E> {
        Ok(number.to_string().into())
    }

    fn visit_bool<E>(self, is: bool) -> Result<Secret, E> {
        Ok(is.to_string().into())
    }

    /// Rejects the number, because it would not keep the form in which it was written: `1e5` would
    /// become 100000.
    fn visit_f64<E: Error>(self, _: f64) -> Result<Secret, E> {
        Err(E::invalid_type(Unexpected::Other("a number with a fraction or an exponent"), &self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_deserialized_but_never_printed() {
        let secret: Secret = serde_json::from_str("\"hush\"").unwrap();
        assert_eq!(secret.expose(), "hush");
        let shown = format!("{secret} {secret:?} {}", serde_json::to_string(&secret).unwrap());
        assert!(!shown.contains("hush"), "{shown}");
    }

    #[test]
    fn integers_and_booleans_are_kept_as_they_were_written() {
        for text in ["0", "987654321", "-5", "18446744073709551615", "true"] {
            assert_eq!(serde_json::from_str::<Secret>(text).unwrap().expose(), text);
            let value: serde_json::Value = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::from_value::<Secret>(value).unwrap().expose(), text);
        }
    }

    #[test]
    fn a_value_that_is_not_a_text_is_refused_and_not_repeated() {
        for text in
            ["98.7654321", "1e300", "null", "[987]", "{\"hush\": 987}", "{\"987\": \"hush\"}"]
        {
            let value: serde_json::Value = serde_json::from_str(text).unwrap();
            let refused = [
                serde_json::from_str::<Secret>(text).unwrap_err().to_string(),
                serde_json::from_value::<Secret>(value).unwrap_err().to_string(),
            ];
            for why in refused {
                assert!(why.contains("expected a text, in quotes"), "{why}");
                for part in ["98", "1e", "hush"] {
                    assert!(!why.contains(part), "{why}");
                }
            }
        }
    }

    #[test]
    fn a_secret_equals_only_the_same_text() {
        let secret = Secret::from("hush");
        assert!(secret.is(b"hush"));
        for other in ["", "hus", "hush!", "HUSH"] {
            assert!(!secret.is(other.as_bytes()), "{other:?}");
        }
    }
}
