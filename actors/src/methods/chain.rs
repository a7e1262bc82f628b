//! An error of any type, in a form that crosses nodes.

use std::error::Error;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel_supervision::__private::{CAUSES_MAX, causes, with_causes};

use super::inspection::Retryable;

/// The texts of an error and of its causes, at most 64. `source` returns the next one, and `{:#}` prints all.
///
/// `anyhow::Error`, `Box<dyn Error + Send + Sync>`, `io::Error` and [`Error`](super::Error) have no encoding.
/// If a method that crosses nodes returns one of them, its caller gets this type, also on the same node.
///
/// It can also be the `#[source]` in an error of your own that is encoded.
///
/// ```
/// use umbel::methods::ErrorChain;
///
/// let why = "eighty".parse::<u16>().map_err(ErrorChain::new).unwrap_err();
/// assert_eq!(why.to_string(), "invalid digit found in string");
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct ErrorChain {
    text: String,
    cause: Option<Box<Self>>,
}

impl ErrorChain {
    /// Copies the texts of any error and of its causes.
    pub fn new(why: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::of(texts(&*why.into()))
    }

    fn of(texts: Vec<String>) -> Self {
        let mut texts = texts.into_iter().take(CAUSES_MAX);
        let text = texts.next().unwrap_or_default();
        Self { text, cause: texts.rfold(None, |cause, text| Some(Box::new(Self { text, cause }))) }
    }
}

fn texts(why: &(dyn Error + 'static)) -> Vec<String> {
    causes(Some(why)).map(ToString::to_string).collect()
}

impl Error for ErrorChain {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.cause.as_deref()?)
    }
}

/// `?` turns any error into this one, so it may be an outage.
impl Retryable for ErrorChain {
    fn is_retryable(&self) -> bool {
        true
    }
}

impl fmt::Display for ErrorChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match f.alternate() {
            true => fmt::Debug::fmt(self, f),
            false => f.write_str(&self.text),
        }
    }
}

/// A `main` that returns the error prints this, so it is a sentence.
impl fmt::Debug for ErrorChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&with_causes(self.text.clone(), self.source()))
    }
}

/// The encoding is a list of the texts, the outermost first.
impl Serialize for ErrorChain {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        texts(self).serialize(to)
    }
}

impl<'de> Deserialize<'de> for ErrorChain {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Vec::deserialize(from).map(Self::of)
    }
}
