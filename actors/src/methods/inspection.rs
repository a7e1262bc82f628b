//! The search for the error in a method's answer, by the answer's type and not by its name.
//!
//! Generic code cannot ask whether a type is a `Result`, or which traits its error has. Generated code
//! knows the type, and calls `(&&&&&&&Answered(&answer)).umbel_error()`. Of the implementations that apply, the
//! compiler then chooses the one with the most references.

use std::any::type_name;
use std::error::Error;
use std::fmt::{self, Display};
use std::time::Duration;

use umbel_supervision::__private::with_causes;

use super::{Classify, ErrorClass};

/// The error of a method, without its type.
#[derive(Debug)]
#[non_exhaustive]
pub struct ErrorReport {
    /// The text of the error and of its causes.
    pub text: String,
    /// The class. Unless the error is a refusal, another attempt may succeed.
    pub class: ErrorClass,
    /// The time for which that attempt must wait.
    pub delay: Option<Duration>,
}

/// One of Umbel's errors that knows whether another attempt may succeed. Callers always get it as `Failed`.
pub trait Retryable: Display {
    /// Returns whether another attempt may succeed.
    fn is_retryable(&self) -> bool;

    /// Returns the time for which that attempt must wait, if the error names one.
    fn delay(&self) -> Option<Duration> {
        None
    }
}

/// The answer of a method.
#[derive(Debug)]
pub struct Answered<'a, T>(pub &'a T);

/// One way to find the error in an answer.
pub trait Inspect {
    /// Returns the error, if the answer is an `Err`. The name must differ from those in a program's own traits.
    fn umbel_error(&self) -> Option<ErrorReport>;

    /// Returns the class of the error, if the answer is an `Err` whose type states one.
    #[inline]
    fn umbel_class(&self) -> Option<ErrorClass> {
        None
    }
}

impl ErrorReport {
    /// Creates the report of an error that is final.
    pub fn new(why: &dyn Display) -> Self {
        Self { text: why.to_string(), class: ErrorClass::Refused, delay: None }
    }

    /// Creates the report of an error that is final, and may have causes.
    fn of_error(why: &dyn Error) -> Self {
        Self {
            text: with_causes(why.to_string(), why.source()),
            class: ErrorClass::Refused,
            delay: None,
        }
    }

    /// Creates the report of an error that may not be final. Its alternate format has its causes.
    pub fn of_retryable(why: &dyn Retryable) -> Self {
        let class = if why.is_retryable() { ErrorClass::Internal } else { ErrorClass::Refused };
        Self { text: format!("{why:#}"), class, delay: why.delay() }
    }
}

impl Display for ErrorReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl<T, E: Classify> Inspect for &&&&&&Answered<'_, Result<T, E>> {
    fn umbel_error(&self) -> Option<ErrorReport> {
        let why = self.0.as_ref().err()?;
        Some(ErrorReport { class: why.class(), ..ErrorReport::of_error(why) })
    }

    #[inline]
    fn umbel_class(&self) -> Option<ErrorClass> {
        self.0.as_ref().err().map(E::class)
    }
}

impl<T, E: Retryable> Inspect for &&&&&Answered<'_, Result<T, E>> {
    fn umbel_error(&self) -> Option<ErrorReport> {
        Some(ErrorReport::of_retryable(self.0.as_ref().err()?))
    }
}

impl<T, E: Error> Inspect for &&&&Answered<'_, Result<T, E>> {
    fn umbel_error(&self) -> Option<ErrorReport> {
        Some(ErrorReport::of_error(self.0.as_ref().err()?))
    }
}

impl<'e, T, E: AsRef<dyn Error + Send + Sync + 'e>> Inspect for &&&Answered<'_, Result<T, E>> {
    fn umbel_error(&self) -> Option<ErrorReport> {
        Some(ErrorReport::of_error(self.0.as_ref().err()?.as_ref()))
    }
}

impl<T, E: Display> Inspect for &&Answered<'_, Result<T, E>> {
    fn umbel_error(&self) -> Option<ErrorReport> {
        Some(ErrorReport::new(self.0.as_ref().err()?))
    }
}

impl<T, E> Inspect for &Answered<'_, Result<T, E>> {
    fn umbel_error(&self) -> Option<ErrorReport> {
        self.0.is_err().then(|| ErrorReport::new(&type_name::<E>()))
    }
}

impl<T> Inspect for Answered<'_, T> {
    #[inline]
    fn umbel_error(&self) -> Option<ErrorReport> {
        None
    }
}
