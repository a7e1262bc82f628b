//! Failures that a service's methods return.

use std::error::Error;
use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use umbel_actors::__private::guess;
use umbel_actors::__private::methods::{ErrorReport, Retryable, stated_class};
use umbel_actors::methods::{self, ErrorClass};
use umbel_actors::supervision::__private::with_causes;

use crate::compat;
use crate::error::CallError;

/// A failure that a method returned: the request was executed, but not successfully.
///
/// Callers get it in [`CallError::Failed`]. There are three kinds:
///
/// | created by | meaning | counts for a [circuit breaker](crate::CircuitBreaker) as | retried |
/// |---|---|---|---|
/// | [`Failure::new`] | an answer, such as "sold out" | a success | no |
/// | `?` from any error | [unexpected](Failure::is_unexpected), such as a broken database | a failure | if the method is [idempotent](crate::Method::IDEMPOTENT) |
/// | [`Failure::transient`] | nothing was done | a failure | yes |
///
/// Some errors are really answers, such as the error of a parser that reads the request. Create
/// these with [`Failure::new`], or add a [code](Failure::code). The `?` operator also turns a
/// [`CallError`] of another service into an answer: that call was already retried, and counts for
/// the other service's breaker. The same holds for the error of a handle, unless it is an `Error::Ask`,
/// an `Error::Durable` or an `Error::Classified`. In a `Box`, each of these errors is unexpected.
///
/// ```
/// use umbel::services::Failure;
///
/// fn quantity(text: &str) -> Result<u32, Failure> {
///     let quantity: u32 = text.parse()?;
///     if quantity > 100 {
///         return Err(Failure::new("at most 100 are sold at once").code("too_many"));
///     }
///     Ok(quantity)
/// }
/// assert_eq!(quantity("101").unwrap_err().code.as_deref(), Some("too_many"));
/// assert_eq!(quantity("many").unwrap_err().to_string(), "invalid digit found in string");
/// ```
// `Failure` does not implement `Error`, because `From` for any error would then be ambiguous.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// A description for humans. The message of an unexpected failure starts with "unexpected
    /// error: ", which `Display` omits.
    pub message: String,
    /// A code for programs.
    pub code: Option<String>,
    /// True if nothing was done and a retry may succeed.
    pub is_transient: bool,
}

impl Failure {
    /// Creates a permanent failure with this message.
    #[must_use]
    pub fn new(message: impl Into<String>) -> Self {
        let mut message = message.into();
        // The text may repeat a part of the request, which must not turn the answer into an
        // unexpected failure.
        let marks = message.len() - compat::text(&message).len();
        message.drain(..marks);
        Self { message, code: None, is_transient: false }
    }

    /// Adds a code that identifies the failure to programs. The failure is then an answer, and no
    /// longer unexpected.
    #[must_use]
    pub fn code(mut self, code: impl Into<String>) -> Self {
        self.message = self.text().to_owned();
        self.code = Some(code.into());
        self
    }

    /// Adds a value for programs, such as the typed error of a method, in the place of a code. A value
    /// that JSON cannot represent exactly is left out.
    #[must_use]
    pub fn with_details<T: Serialize>(self, details: &T) -> Self {
        match crate::payload::exact_text(details) {
            Some(json) => self.code(compat::code_of(&json)),
            None => self,
        }
    }

    /// Returns the value of [`Failure::with_details`], if there is one and it is a `T`.
    #[must_use]
    pub fn details<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(compat::details_in(self.code.as_ref()?)?).ok()
    }

    /// Marks the failure as transient: nothing was done, and a retry may succeed.
    #[must_use]
    pub fn transient(mut self) -> Self {
        self.message = self.text().to_owned();
        self.is_transient = true;
        self
    }

    /// Returns whether the failure came from an error of any type through `?`, and not from the
    /// method's own code. It is then unknown how much of the request was done.
    #[must_use]
    pub fn is_unexpected(&self) -> bool {
        compat::is_unexpected(&self.message)
    }

    /// Gives an answer the class of a method's error, and keeps its details.
    pub(crate) fn classified(self, why: ErrorReport) -> Self {
        match why.class {
            ErrorClass::Refused => self,
            ErrorClass::NotExecuted => self.transient(),
            ErrorClass::Unknown => {
                Self { code: self.code, ..Self::unexpected(compat::unknown(why)) }
            }
            // This is not transient: unlike a turn, the method is not undone.
            _ => Self { code: self.code, ..Self::unexpected(why) },
        }
    }

    pub(crate) fn unexpected(why: impl fmt::Display) -> Self {
        Self { message: compat::unexpected(why), ..Self::new("") }
    }

    /// Returns the message without the mark of an unexpected failure.
    fn text(&self) -> &str {
        compat::text(&self.message)
    }
}

/// A durable actor undoes its failed turn, so it can also repeat one after an unexpected failure.
impl Retryable for Failure {
    fn is_retryable(&self) -> bool {
        self.is_transient || self.is_unexpected()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code.as_ref().filter(|code| compat::details_in(code).is_none()) {
            Some(code) => write!(f, "{} ({code})", self.text()),
            None => f.write_str(self.text()),
        }
    }
}

impl<E: Error> From<E> for Failure {
    fn from(why: E) -> Self {
        if let Some(cause) = why.source()
            && let Some(class) = stated_class(cause)
        {
            let message = with_causes(why.to_string(), cause.source());
            return match class {
                ErrorClass::Unknown => Self::unexpected(compat::unknown(message)),
                // Even if the inner call was not executed, this method may have done other work.
                _ => Self::unexpected(message),
            };
        }
        // `E` need not be `'static`, so it cannot be downcast.
        if guess::is::<E, methods::Error>() && !guess::is_unanswered(&why) {
            // The method has chosen this text as its answer, and may hide the causes from clients.
            return Self::new(why.to_string());
        }
        let message = with_causes(why.to_string(), why.source());
        if guess::is::<E, CallError>() {
            return Self::new(message);
        }
        Self::unexpected(message)
    }
}

impl From<Failure> for Box<dyn Error + Send + Sync> {
    fn from(why: Failure) -> Self {
        Box::new(CallError::Failed(why))
    }
}

impl From<Failure> for Box<dyn Error> {
    fn from(why: Failure) -> Self {
        Box::new(CallError::Failed(why))
    }
}

#[cfg(test)]
mod tests {
    use thiserror::Error;
    use umbel_actors::AskError;

    use super::*;

    #[derive(Debug, Error)]
    #[error("no such table: item")]
    struct Cause;

    #[derive(Debug, Error)]
    enum QueryError {
        #[error("the query failed: {0}")]
        TextIncluded(#[source] Cause),
        #[error("the query failed")]
        TextOmitted(#[source] Cause),
    }

    #[test]
    fn an_error_from_the_question_mark_operator_is_unexpected_unless_it_gets_a_code_or_is_transient()
     {
        let failure = || Failure::from(Cause);
        assert!(failure().is_unexpected());
        assert_eq!(failure().to_string(), "no such table: item");
        assert!(!failure().code("no_item").is_unexpected());
        assert!(!failure().transient().is_unexpected());
        assert!(!Failure::new("sold out").is_unexpected());
    }

    #[test]
    fn the_text_of_an_answer_cannot_make_it_unexpected() {
        let asked = compat::unexpected(compat::unexpected("tea"));
        let failure = Failure::new(format!("{asked} is not sold"));
        assert_eq!((failure.is_unexpected(), &*failure.message), (false, "tea is not sold"));
    }

    #[test]
    fn an_error_of_another_service_stays_an_answer() {
        let why = CallError::Failed(Failure::new("sold out").code("sold_out"));
        assert_eq!(Failure::from(why), Failure::new("sold out (sold_out)"));
    }

    #[test]
    fn the_error_of_a_method_stays_an_answer_but_a_lost_ask_is_unexpected() {
        assert_eq!(Failure::from(methods::Error::Failed("sold out")), Failure::new("sold out"));
        let lost = Failure::from(methods::Error::<String>::Ask(AskError::Dropped));
        assert!(lost.is_unexpected());
        assert_eq!(lost.to_string(), "the actor dropped the reply without an answer");
    }

    #[test]
    fn the_error_of_a_method_stays_an_answer_even_if_its_cause_is_a_lost_ask() {
        let failed =
            methods::Error::Failed(anyhow::Error::from(AskError::Dropped).context("sold out"));
        assert!(failed.source().is_some());
        assert_eq!(Failure::from(failed), Failure::new("sold out"));
    }

    #[test]
    fn a_boxed_failure_prints_its_text() {
        assert_eq!(format!("{:?}", Box::<dyn Error>::from(Failure::new("sold out"))), "sold out");
    }

    #[test]
    fn the_text_of_a_cause_appears_once() {
        for error in [QueryError::TextIncluded(Cause), QueryError::TextOmitted(Cause)] {
            let failure = Failure::from(error);
            assert_eq!(failure.to_string(), "the query failed: no such table: item");
        }
    }
}
