//! The class of an error: its meaning for a caller that does not know its type.

use std::error::Error;

/// The meaning of an error for the caller. It decides on retries, and on the status of an HTTP response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ErrorClass {
    /// The answer is no, as in "sold out". Clients see the text only of this class.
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
/// A refusal reaches the caller as [`Failed`](super::Error::Failed), and any other class as
/// [`Classified`](super::Error::Classified). For a durable actor, any other class fails the turn, and the
/// caller gets the [`DurableError`](super::DurableError) of that class.
///
/// A class can make the method run again. A service and a durable call with an id repeat it after
/// `NotExecuted`. A stored message is tried again after any error but a refusal.
///
/// ```
/// use umbel::methods::{Classify, ErrorClass};
///
/// #[derive(Debug, thiserror::Error)]
/// enum ShopError {
///     #[error("the item is sold out")]
///     SoldOut,
///     #[error(transparent)]
///     Io(#[from] std::io::Error),
/// }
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
