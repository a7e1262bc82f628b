//! The class of an error: its meaning for a caller that does not know its type.

use std::error::Error;
use std::fmt;

use umbel_derive::DebugAsDisplay;

use super::DurableError;
use crate::error::AskError;

/// The meaning of an error for the caller. It decides on retries, and on the status of an HTTP response.
#[derive(Clone, Copy, DebugAsDisplay, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ErrorClass {
    /// The answer is no, as in "sold out". Clients see the text only of refusals.
    #[error("the request was refused")]
    Refused,
    /// Nothing was done, so it is safe to call again.
    #[error("the request was not executed")]
    NotExecuted,
    /// The request may have taken effect, or may still do so.
    #[error("whether the request was executed is unknown")]
    Unknown,
    /// The program or its environment has failed.
    #[error("the request has failed")]
    Internal,
}

/// An error type of your own that states the class of each value. Without this trait, all its values are refusals.
///
/// The class `Refused` reaches the caller as [`Failed`](super::Error::Failed), and any other class as
/// [`Classified`](super::Error::Classified). For a durable actor, any error but a refusal fails the turn, and the
/// caller gets the [`DurableError`] of its class.
///
/// A class can make the method run again. A service and a durable call with an id repeat it after
/// `NotExecuted`. A stored message is tried again after any error but a refusal.
///
/// ```
/// use umbel::methods::{Classify, ErrorClass};
///
/// #[derive(Debug)]
/// enum ShopError {
///     SoldOut,
///     Io(std::io::Error),
/// }
///
/// impl std::fmt::Display for ShopError {
///     fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
///         match self {
///             Self::SoldOut => write!(f, "the item is sold out"),
///             Self::Io(why) => write!(f, "cannot read the stock: {why}"),
///         }
///     }
/// }
///
/// impl std::error::Error for ShopError {}
///
/// impl Classify for ShopError {
///     fn class(&self) -> ErrorClass {
///         match self {
///             Self::SoldOut => ErrorClass::Refused,
///             Self::Io(_) => ErrorClass::Internal,
///         }
///     }
/// }
/// ```
///
/// If the error is a generic parameter of the actor, that parameter needs this trait as a bound.
pub trait Classify: Error {
    /// Returns the class. The caller's node also asks its decoded copy, so use only fields that are encoded.
    fn class(&self) -> ErrorClass;
}

impl<E: Classify> Classify for Box<E> {
    fn class(&self) -> ErrorClass {
        E::class(self)
    }
}

/// Returns the class of a failed ask.
#[must_use]
pub fn class_of_ask(why: &AskError) -> ErrorClass {
    match why {
        AskError::TimedOut(_) | AskError::LinkLost(_) | AskError::Dropped => ErrorClass::Unknown,
        _ if why.was_not_handled() => ErrorClass::NotExecuted,
        _ => ErrorClass::Internal,
    }
}

/// Returns the class of a failed call to a durable actor.
#[must_use]
pub fn class_of_durable(why: &DurableError) -> ErrorClass {
    match why {
        DurableError::Failed(_) | DurableError::Unreadable(_) => ErrorClass::Internal,
        DurableError::Undecodable(_)
        | DurableError::Invalid(_)
        | DurableError::IdReused
        | DurableError::Unavailable(_) => ErrorClass::NotExecuted,
        DurableError::Unknown(_) => ErrorClass::Unknown,
        DurableError::NotUnique => ErrorClass::Refused,
    }
}

/// A boxed error whose first cause is its class.
#[derive(DebugAsDisplay)]
pub(super) struct WithClass(ClassCause);

/// The class of an error, followed by the causes of that error.
#[derive(DebugAsDisplay)]
struct ClassCause {
    class: ErrorClass,
    error: Box<dyn Error + Send + Sync>,
}

/// Returns the class, if this is the `source` of a [`Classified`](super::Error::Classified).
#[must_use]
pub fn stated_class(cause: &(dyn Error + 'static)) -> Option<ErrorClass> {
    match cause.downcast_ref::<ClassCause>() {
        Some(cause) => Some(cause.class),
        None => cause.downcast_ref::<ErrorClass>().copied(),
    }
}

impl WithClass {
    pub(super) fn new(error: Box<dyn Error + Send + Sync>, class: ErrorClass) -> Self {
        Self(ClassCause { class, error })
    }
}

impl fmt::Display for WithClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0.error, f)
    }
}

impl Error for WithClass {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

impl fmt::Display for ClassCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.class, f)
    }
}

impl Error for ClassCause {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.error.source()
    }
}
