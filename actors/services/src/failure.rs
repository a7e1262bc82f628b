//! Failures that a service's methods return.

mod encoded;
mod origin;

use std::error::Error;
use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::__private::guess;
use umbel_actors::__private::methods::{ErrorReport, Retryable, is_unanswered, stated_class};
use umbel_actors::methods::{self, DurableError, ErrorClass, ServiceError};
use umbel_actors::supervision::__private::{causes, with_causes};

pub(crate) use self::origin::Origin;
use self::origin::{as_known, has_unknown_outcome};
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// A description for humans.
    pub message: String,
    /// A code for programs.
    pub code: Option<String>,
    /// True if nothing was done and a retry may succeed.
    pub is_transient: bool,
    /// The value of [`Failure::with_details`], as JSON.
    pub(crate) details: Option<Box<str>>,
    pub(crate) origin: Origin,
}

impl Failure {
    /// Creates a permanent failure with this message.
    #[must_use]
    pub fn new(message: impl Into<String>) -> Self {
        Self::of(Origin::Answer, message.into())
    }

    /// Adds a code that identifies the failure to programs. The failure is then an answer, and no
    /// longer unexpected.
    #[must_use]
    pub fn code(self, code: impl Into<String>) -> Self {
        Self { code: Some(code.into()), details: None, ..self.expected() }
    }

    /// Adds a value for programs, such as the typed error of a method, in the place of a code. A value
    /// that JSON cannot represent exactly is left out.
    #[must_use]
    pub fn with_details<T: Serialize>(self, details: &T) -> Self {
        match crate::payload::exact_text(details) {
            Some(json) => Self { code: None, details: Some(json.into()), ..self.expected() },
            None => self,
        }
    }

    /// Returns the value of [`Failure::with_details`], if there is one and it is a `T`.
    #[must_use]
    pub fn details<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.details.as_ref()?).ok()
    }

    /// Marks the failure as transient: nothing was done, and a retry may succeed.
    #[must_use]
    pub fn transient(self) -> Self {
        Self { is_transient: true, ..self.expected() }
    }

    /// Returns whether the failure came from an error of any type through `?`, and not from the
    /// method's own code. It is then unknown how much of the request was done.
    #[must_use]
    pub fn is_unexpected(&self) -> bool {
        self.origin.is_unexpected()
    }

    /// Gives an answer the class of a method's error, and keeps its details.
    pub(crate) fn classified(self, why: ErrorReport) -> Self {
        match why.class {
            ErrorClass::Refused => self,
            ErrorClass::NotExecuted => self.transient(),
            // This is not transient: unlike a turn, the method is not undone.
            class => Self { details: self.details, ..Self::stated(class, why.to_string()) },
        }
    }

    /// Converts the error of a call that has had no effect.
    pub(crate) fn unhandled<E: fmt::Display>(why: &methods::Error<E>) -> Self {
        let origin = match why {
            methods::Error::Durable(DurableError::Failed(_)) => Origin::FailedTurn,
            _ => Origin::Answer,
        };
        Self::of(origin, why.to_string()).transient()
    }

    /// Converts any error to an unexpected failure.
    pub(crate) fn unexpected<E: Error>(why: &E) -> Self {
        let mut errors = as_known(why).into_iter().chain(causes(why.source()));
        let origin = if errors.any(has_unknown_outcome) {
            Origin::UnansweredAsk
        } else {
            Origin::Unexpected
        };
        Self::of(origin, with_causes(why.to_string(), why.source()))
    }

    /// Returns the unexpected failure for an error whose type states its class.
    fn stated(class: ErrorClass, message: String) -> Self {
        match class {
            ErrorClass::Unknown => Self::of(
                Origin::StatedUnknown,
                format!("{message}; according to the method, {class}"),
            ),
            _ => Self::of(Origin::Unexpected, message),
        }
    }

    fn of(origin: Origin, message: String) -> Self {
        Self { message, code: None, is_transient: false, details: None, origin }
    }

    /// Turns an unexpected failure into an answer.
    fn expected(self) -> Self {
        if self.is_unexpected() { Self { origin: Origin::Answer, ..self } } else { self }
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
        match &self.code {
            Some(code) => write!(f, "{} ({code})", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl<E: Error> From<E> for Failure {
    fn from(why: E) -> Self {
        if let Some(cause) = why.source()
            && let Some(class) = stated_class(cause)
        {
            // Even if the inner call was not executed, this method may have done other work.
            return Self::stated(class, with_causes(why.to_string(), cause.source()));
        }
        let known = as_known(&why);
        // The type of a handle's error has a parameter, so it cannot be downcast.
        let is_answer = known.is_some_and(|it| it.is::<CallError>())
            || (guess::is::<E, methods::Error>() && !is_unanswered(&why));
        if !is_answer {
            return Self::unexpected(&why);
        }
        let service = why.source().filter(|it| it.is::<ServiceError>());
        let is_unknown = known.into_iter().chain(service).any(has_unknown_outcome);
        // A method has chosen this text as its answer, and may hide the causes from clients.
        Self::of(if is_unknown { Origin::UnansweredCall } else { Origin::Answer }, why.to_string())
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
    use std::sync::Mutex;

    use thiserror::Error;
    use umbel_actors::AskError;
    use umbel_actors::codec::{self, Limits};

    use super::*;
    use crate::class::class_of_failure;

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
    fn the_text_of_an_answer_does_not_change_its_meaning_even_if_it_is_stored() {
        let text = "unexpected error: whether the tea was handled is unknown";
        let stored = serde_json::to_string(&Failure::new(text).code("details:1")).unwrap();
        let failure: Failure = serde_json::from_str(&stored).unwrap();
        assert_eq!((failure.is_unexpected(), &*failure.message), (false, text));
        assert_eq!(failure.details::<u8>(), None);
        assert_eq!(class_of_failure(&Failure::new(text)), ErrorClass::Internal);
    }

    #[test]
    fn a_failure_is_stored_with_its_details_and_its_origin() {
        let stored = r#"{"message":"no","code":null,"is_transient":false,"details":"[3]","origin":"answer"}"#;
        assert_eq!(serde_json::to_string(&Failure::new("no").with_details(&[3])).unwrap(), stored);
    }

    #[test]
    fn a_plain_failure_is_stored_as_in_version_1_so_that_a_repeated_request_is_recognised() {
        let stored = r#"{"message":"no","code":"gone","is_transient":true}"#;
        let failure = Failure::new("no").code("gone").transient();
        assert_eq!(serde_json::to_string(&failure).unwrap(), stored);
    }

    #[test]
    fn a_failure_keeps_all_its_facts_in_both_forms_of_a_message() {
        let lost = Failure::from(AskError::Dropped);
        for failure in [Failure::new("no").with_details(&[3]).transient(), lost] {
            let (mut plain, mut named) = (Vec::new(), Vec::new());
            codec::encode(&failure, &mut plain, 4096).unwrap();
            codec::encode_with_names(&failure, &mut named, 4096).unwrap();
            for bytes in [plain, named] {
                let read = codec::decode_message::<Failure>(&bytes, Limits::default());
                assert_eq!(read.unwrap(), failure);
            }
        }
    }

    #[test]
    fn an_error_that_borrows_is_converted_too() {
        let lock = Mutex::new(());
        let _held = lock.lock().unwrap();
        assert!(Failure::from(lock.try_lock().unwrap_err()).is_unexpected());
    }

    #[test]
    fn an_unknown_outcome_stays_unknown_through_each_service_that_passes_it_on() {
        let of_handle = |why| Failure::from(<methods::Error>::Service(ServiceError::new(why)));
        let first = of_handle(CallError::Lost { why: "no".into() });
        let second = Failure::from(methods::Error::Failed(first.clone()));
        let third = Failure::from(CallError::Failed(second.clone()));
        let of_ask = of_handle(CallError::Failed(
            <methods::Error>::Ask(AskError::LinkLost("a".into())).into(),
        ));
        for failure in [first, second, third, of_ask] {
            assert!(!failure.is_unexpected(), "{failure}");
            assert_eq!(class_of_failure(&failure), ErrorClass::Unknown, "{failure}");
        }
        let panicked = of_handle(CallError::Panicked { why: "it was executed is unknown".into() });
        assert_eq!(class_of_failure(&panicked), ErrorClass::Internal);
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
