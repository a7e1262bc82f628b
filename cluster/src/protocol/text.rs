//! Text received from peers, with its maximum length in its type.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Text of at most `MAX` bytes without control characters. Deserializing checks this too, so text
/// from a peer can be stored and printed without further checks.
///
/// ```
/// use umbel::cluster::Text;
///
/// assert!(Text::<5>::new("abcde").is_ok());
/// assert!(Text::<5>::new("abcdef").is_err());
/// assert_eq!(Text::<5>::cut("abcdef").as_str(), "abcde");
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Text<const MAX: usize>(Arc<str>);

/// A human-readable reason for a failure or an end, of at most 512 bytes. That is enough for most
/// panic messages. [`Text::cut`] truncates longer ones.
pub type Reason = Text<512>;

impl<const MAX: usize> Text<MAX> {
    /// Maximum length in bytes.
    pub const BYTES_MAX: usize = MAX;

    /// Creates a text.
    ///
    /// # Errors
    /// [`TextError`] if the text is longer than `MAX` bytes or contains a control character.
    pub fn new(text: impl AsRef<str>) -> Result<Self, TextError> {
        let text = text.as_ref();
        if text.len() > MAX {
            return Err(TextError::TooLong { bytes: text.len(), bytes_max: MAX });
        }
        if text.chars().any(char::is_control) {
            return Err(TextError::ControlCharacter);
        }
        Ok(Self(text.into()))
    }

    /// Creates a text from the beginning of `text`, truncated to `MAX` bytes. Each control
    /// character is replaced by a space.
    #[must_use]
    pub fn cut(text: impl AsRef<str>) -> Self {
        let text = text.as_ref();
        let mut end = text.len().min(MAX);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        let clean = |c: char| if c.is_control() { ' ' } else { c };
        // A two-byte control character (U+0080 to U+009F) becomes one byte, so the text never gets
        // longer.
        Self(text[..end].chars().map(clean).collect::<String>().into())
    }

    /// Returns the text as a string slice.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The error for a string that is not a valid [`Text`].
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum TextError {
    /// The text is too long.
    #[error("the text has {bytes} bytes, at most {bytes_max} are allowed")]
    TooLong {
        /// Length of the text.
        bytes: usize,
        /// Maximum length.
        bytes_max: usize,
    },
    /// The text contains a control character, such as a line break.
    #[error("the text contains a control character, such as a line break")]
    ControlCharacter,
}

impl<const MAX: usize> Default for Text<MAX> {
    fn default() -> Self {
        Self("".into())
    }
}

impl<const MAX: usize> TryFrom<String> for Text<MAX> {
    type Error = TextError;

    fn try_from(text: String) -> Result<Self, TextError> {
        Self::new(text)
    }
}

impl<const MAX: usize> TryFrom<&str> for Text<MAX> {
    type Error = TextError;

    fn try_from(text: &str) -> Result<Self, TextError> {
        Self::new(text)
    }
}

impl<const MAX: usize> From<Text<MAX>> for String {
    fn from(text: Text<MAX>) -> Self {
        text.as_str().to_owned()
    }
}

/// Allows looking up a `&str` in a map with `Text` keys. A `Text` is ordered like its `str`.
impl<const MAX: usize> Borrow<str> for Text<MAX> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl<const MAX: usize> fmt::Display for Text<MAX> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<const MAX: usize> fmt::Debug for Text<MAX> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use serde::de::IntoDeserializer;
    use serde::de::value::{Error as ValueError, StrDeserializer};

    use super::*;

    #[test]
    fn a_text_may_have_the_maximum_length_but_no_more() {
        assert!(Text::<8>::new("a".repeat(8)).is_ok());
        let refused = Text::<8>::new("a".repeat(9));
        assert_eq!(refused, Err(TextError::TooLong { bytes: 9, bytes_max: 8 }));
    }

    #[test]
    fn a_text_with_control_characters_is_refused() {
        for text in ["a\nb", "\u{1b}[2J", "\u{9b}2J", "\0"] {
            assert_eq!(Text::<64>::new(text), Err(TextError::ControlCharacter), "{text:?}");
        }
    }

    #[test]
    fn decoding_a_text_validates_it() {
        let decode = |text: &str| {
            let source: StrDeserializer<'_, ValueError> = text.into_deserializer();
            Text::<4>::deserialize(source)
        };
        assert!(decode("abcd").is_ok());
        assert!(decode("abcde").is_err());
        assert!(decode("a\n").is_err());
    }

    #[test]
    fn a_truncated_text_ends_between_characters_and_is_valid() {
        for text in ["", "äöü", "a\nb\u{9b}c", "ends in ü", &"€".repeat(99)] {
            let cut = Text::<4>::cut(text);
            assert!(cut.as_str().len() <= 4);
            assert_eq!(Text::<4>::new(cut.as_str()), Ok(cut));
        }
    }
}
