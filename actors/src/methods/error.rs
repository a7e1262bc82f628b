//! The errors of calls through a handle.

use std::any::Any;
use std::convert::Infallible;
use std::error::Error as StdError;
use std::sync::Arc;
use std::{fmt, ptr};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel_derive::DebugAsDisplay;

use super::ErrorClass;
use super::carrier::source_of;
use super::class::{WithClass, stated_class};
use crate::error::{AskError, TellError};

/// The reason why a call returned no value. `E` is the method's own error.
///
/// `?` converts it to an `anyhow::Error`, a `Box<dyn Error>` or a `String`. Its `source` has the causes of `E`
/// if that is an `anyhow::Error`, a boxed error, an `io::Error` or an [`ErrorChain`](super::ErrorChain). For a
/// type of your own, use [`Error::boxed`].
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error<E = Never> {
    /// The method has run, and has returned this error.
    Failed(E),
    /// The actor's version of the program lacks the method, or cannot take its arguments. The call was
    /// not handled.
    Unsupported(String),
    /// The call did not reach the actor, or its answer did not come back.
    Ask(AskError),
    /// A service or its middleware has failed the call.
    Service(ServiceError),
    /// A durable actor has committed no turn for the call, or it is unknown whether it has.
    Durable(DurableError),
    /// The method has returned this error, whose type [states](super::Classify) another class than `Refused`.
    Classified(E, ErrorClass),
}

/// The reason why a request to a durable actor has no answer. The request can have taken effect only
/// after [`Unknown`](Self::Unknown).
// This crosses nodes, so variants are only ever appended.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum DurableError {
    /// The handler has failed, panicked or missed its deadline, or one of its values cannot be stored.
    #[error("the turn has failed and was undone: {0}")]
    Failed(String),
    /// The holder cannot decode the stored state. The state is unchanged.
    #[error("the stored state cannot be read, and is left as it is: {0}")]
    Unreadable(String),
    /// The holder's version of the program cannot decode the message.
    #[error("the holder cannot decode the message, which was not handled: {0}")]
    Undecodable(String),
    /// The key, the id or the message cannot be stored.
    #[error("the request was not sent: {0}")]
    Invalid(String),
    /// The actor has answered another message under the same id.
    #[error("the id was used for another message; this one was not handled")]
    IdReused,
    /// The actor had no holder, no room or no database in time, or its method states that it has done nothing.
    #[error("{0}; the request has not taken effect")]
    Unavailable(String),
    /// The request may have taken effect, or may still do so. Repeat it only under an id.
    #[error("{0}; whether the request has taken effect is unknown")]
    Unknown(String),
    /// The new state violates a unique index, so the turn was undone. No answer is stored under the call's id.
    ///
    /// Only a holder with `report_unique_violations` reports this, and any other one reports [`Failed`](Self::Failed).
    /// The holder logs the database's text, which names the index.
    #[error("a value is already in use; the request has not taken effect")]
    NotUnique,
}

/// The error of a method that cannot fail. It has no value. Unlike `Infallible`, it has serde's traits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Never(pub Infallible);

/// The error of a call through a service. [`ServiceError::downcast_ref`] returns its `CallError`.
#[derive(Clone)]
pub struct ServiceError {
    cause: Arc<dyn Cause>,
    was_not_handled: bool,
}

/// An error that can be compared with one of any type.
trait Cause: StdError + Any + Send + Sync {
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<C: StdError + Eq + Send + Sync + 'static> Cause for C {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

impl<E> Error<E> {
    /// Returns whether the method has certainly not run and will not, so that it is safe to call again.
    /// A method that states [`ErrorClass::NotExecuted`] counts as not run.
    #[must_use]
    pub fn was_not_handled(&self) -> bool {
        match self {
            Self::Failed(_) => false,
            Self::Classified(_, class) => *class == ErrorClass::NotExecuted,
            Self::Unsupported(_) => true,
            Self::Ask(why) => why.was_not_handled(),
            Self::Service(why) => why.was_not_handled,
            Self::Durable(why) => why.was_not_handled(),
        }
    }

    /// Boxes the method's own error, so that `source` has its causes: `call.await.map_err(Error::boxed)?`.
    ///
    /// The box of a [`Classified`](Self::Classified) also holds the class, and cannot be downcast to `E`.
    pub fn boxed(self) -> Error<Box<dyn StdError + Send + Sync>>
    where
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        match self {
            Self::Classified(why, class) => {
                let why: Box<dyn StdError + Send + Sync> =
                    Box::new(WithClass::new(why.into(), class));
                Error::Classified(why, class)
            }
            other => other.map(Into::into),
        }
    }

    /// Converts the method's own error.
    pub fn map<F>(self, convert: impl FnOnce(E) -> F) -> Error<F> {
        match self {
            Self::Failed(why) => Error::Failed(convert(why)),
            Self::Classified(why, class) => Error::Classified(convert(why), class),
            Self::Unsupported(why) => Error::Unsupported(why),
            Self::Ask(why) => Error::Ask(why),
            Self::Service(why) => Error::Service(why),
            Self::Durable(why) => Error::Durable(why),
        }
    }
}

impl DurableError {
    /// Returns the error of a call that a purge has ended. Nodes compare its text, so that never changes.
    #[doc(hidden)]
    #[must_use]
    pub fn purged() -> Self {
        Self::Failed("the actor is being purged".into())
    }

    /// Returns whether the request has certainly not taken effect and will not. A handler that has failed
    /// may still have acted on other systems.
    #[must_use]
    pub fn was_not_handled(&self) -> bool {
        !matches!(self, Self::Unknown(_))
    }
}

impl ServiceError {
    /// Wraps the error of a call that was certainly not handled.
    #[doc(hidden)]
    pub fn unhandled(cause: impl StdError + Eq + Send + Sync + 'static) -> Self {
        Self { was_not_handled: true, ..Self::new(cause) }
    }

    /// Wraps the error of a call that may have been handled.
    #[doc(hidden)]
    pub fn new(cause: impl StdError + Eq + Send + Sync + 'static) -> Self {
        Self { cause: Arc::new(cause), was_not_handled: false }
    }

    /// Returns the cause, if it has the type `C`. That of a service is `umbel::services::CallError`.
    #[must_use]
    pub fn downcast_ref<C: StdError + 'static>(&self) -> Option<&C> {
        (&*self.cause as &dyn Any).downcast_ref()
    }
}

impl<E> From<AskError> for Error<E> {
    fn from(why: AskError) -> Self {
        match why {
            AskError::Unsupported(why) => Self::Unsupported(why),
            why => Self::Ask(why),
        }
    }
}

impl<E> From<DurableError> for Error<E> {
    fn from(why: DurableError) -> Self {
        match why {
            DurableError::Undecodable(why) => Self::Unsupported(why),
            why => Self::Durable(why),
        }
    }
}

impl<E, M> From<TellError<M>> for Error<E> {
    fn from(why: TellError<M>) -> Self {
        Self::Ask(match why {
            TellError::Restarting(_) => AskError::Restarting,
            why => why.into(),
        })
    }
}

impl<E: fmt::Display> From<Error<E>> for String {
    fn from(why: Error<E>) -> Self {
        why.to_string()
    }
}

impl<E: fmt::Display> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(why) | Self::Classified(why, _) => why.fmt(f),
            Self::Unsupported(why) => AskError::Unsupported(why.clone()).fmt(f),
            Self::Ask(why) => why.fmt(f),
            Self::Service(why) => why.fmt(f),
            Self::Durable(why) => why.fmt(f),
        }
    }
}

/// A `main` that returns the error prints this, so it is a sentence.
impl<E: fmt::Display> fmt::Debug for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl<E: fmt::Display> StdError for Error<E> {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Ask(why) => Some(why),
            Self::Durable(why) => Some(why),
            Self::Service(why) => Some(why),
            Self::Failed(why) => source_of(why),
            // Code that does not know `E` finds the class there.
            Self::Classified(why, class) => match source_of(why) {
                Some(cause) if stated_class(cause) == Some(*class) => Some(cause),
                _ => Some(class),
            },
            Self::Unsupported(_) => None,
        }
    }
}

/// Returns whether an [`Error`] of any `E` is an `Ask` or a `Durable`.
///
/// A method's own error can have the same source, but behind a pointer. Only these variants contain theirs.
#[must_use]
pub fn is_unanswered(why: &dyn StdError) -> bool {
    let start = ptr::from_ref(why).addr();
    let inside = start..start + size_of_val(why);
    let source = why.source().filter(|it| it.is::<AskError>() || it.is::<DurableError>());
    source.is_some_and(|it| inside.contains(&ptr::from_ref(it).addr()))
}

impl fmt::Display for Never {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {}
    }
}

impl Serialize for Never {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        match self.0 {}
    }
}

impl<'de> Deserialize<'de> for Never {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        enum Never {}
        Never::deserialize(from).map(|never| match never {})
    }
}

impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.cause, f)
    }
}

impl fmt::Debug for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.cause, f)
    }
}

impl PartialEq for ServiceError {
    fn eq(&self, other: &Self) -> bool {
        self.was_not_handled == other.was_not_handled && self.cause.equals(&*other.cause)
    }
}

impl Eq for ServiceError {}

impl StdError for ServiceError {}
