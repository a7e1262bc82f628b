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
/// It can also be the `#[source]` in an error of your own that is encoded. Implement
/// [`Classify`](super::Classify) for that error, or it counts as a refusal.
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
    is_unexpected: bool,
}

/// The encoding of a chain. It crosses nodes, so it never changes.
#[derive(Serialize, Deserialize)]
#[serde(rename = "ErrorChain")]
struct Flat {
    /// The texts, the outermost first.
    texts: Vec<String>,
    is_unexpected: bool,
}

impl ErrorChain {
    /// Copies the texts of any error and of its causes.
    pub fn new(why: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::of(Flat { texts: texts(&*why.into()), is_unexpected: true })
    }

    /// Copies the error of a call that a method passes on.
    pub(super) fn of_call<E: fmt::Display + 'static>(why: super::Error<E>) -> Self {
        let is_unexpected = matches!(
            why,
            super::Error::Ask(_) | super::Error::Durable(_) | super::Error::Classified(..)
        );
        Self::of(Flat { texts: texts(&why), is_unexpected })
    }

    /// Returns whether a service takes the error for a fault of its own, and not for an answer.
    #[doc(hidden)]
    #[must_use]
    pub fn is_unexpected(&self) -> bool {
        self.is_unexpected
    }

    fn of(Flat { texts, is_unexpected }: Flat) -> Self {
        let link = |cause, text| Self { text, cause, is_unexpected };
        let mut texts = texts.into_iter().take(CAUSES_MAX);
        let text = texts.next().unwrap_or_default();
        link(texts.rfold(None, |cause, text| Some(Box::new(link(cause, text)))), text)
    }
}

fn texts(why: &(dyn Error + 'static)) -> Vec<String> {
    let mut texts: Vec<_> = causes(Some(why)).map(ToString::to_string).collect();
    // `Error::Ask`, `Error::Durable` and `Error::Service` have the same text as their source.
    texts.dedup();
    texts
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

impl Serialize for ErrorChain {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Flat { texts: texts(self), is_unexpected: self.is_unexpected }.serialize(to)
    }
}

impl<'de> Deserialize<'de> for ErrorChain {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Flat::deserialize(from).map(Self::of)
    }
}
