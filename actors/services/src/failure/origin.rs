//! The origin of a [`Failure`], and the facts that `?` finds in an error for it.

use std::any::TypeId;
use std::error::Error;
use std::ptr;

use serde::{Deserialize, Serialize};
use umbel_actors::__private::methods::class_of_ask;
use umbel_actors::AskError;
use umbel_actors::methods::{self, DurableError, ErrorClass, ServiceError};

use super::Failure;
use crate::error::CallError;

/// The way in which a failure came about. It is stored by name, and crosses nodes by position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    /// The method has chosen the failure, or passes on the error of a call.
    Answer,
    /// The method passes on the error of a call whose outcome is unknown.
    UnansweredCall,
    /// The method of a durable actor has run, and its turn was undone.
    FailedTurn,
    /// An unexpected error.
    Unexpected,
    /// An unexpected error, caused by an ask or a call whose outcome is unknown.
    UnansweredAsk,
    /// An unexpected error whose type states the class [`ErrorClass::Unknown`].
    StatedUnknown,
}

impl Origin {
    pub(super) fn is_unexpected(self) -> bool {
        matches!(self, Self::Unexpected | Self::UnansweredAsk | Self::StatedUnknown)
    }

    /// Returns whether a failure that passes this one on has an unknown outcome.
    fn leaves_doubt(self) -> bool {
        matches!(self, Self::UnansweredCall | Self::UnansweredAsk | Self::StatedUnknown)
    }
}

/// Returns whether this is the error of an ask or a call that may have taken effect.
pub(super) fn has_unknown_outcome(why: &(dyn Error + 'static)) -> bool {
    let call = why.downcast_ref().or_else(|| why.downcast_ref::<ServiceError>()?.downcast_ref());
    match call {
        Some(CallError::Failed(failure)) => failure.origin.leaves_doubt(),
        Some(call) => matches!(call, CallError::TimedOut { .. } | CallError::Lost { .. }),
        None if let Some(ask) = why.downcast_ref() => class_of_ask(ask) == ErrorClass::Unknown,
        None if let Some(methods::Error::<Failure>::Failed(failure)) = why.downcast_ref() => {
            failure.origin.leaves_doubt()
        }
        None => matches!(why.downcast_ref(), Some(DurableError::Unknown(_))),
    }
}

/// Returns an error in a form that can be downcast, if [`has_unknown_outcome`] knows its type.
///
/// The bound `'static` would make this safe, but `?` could then convert no error that borrows, such as that of a lock.
#[allow(unsafe_code, reason = "`E` need not be `'static`, so `Any` cannot downcast it")]
pub(super) fn as_known<E>(why: &E) -> Option<&(dyn Error + 'static)> {
    macro_rules! look_for {
        ($($known:ty),*) => {$(
            if typeid::of::<E>() == TypeId::of::<$known>() {
                // SAFETY: types with equal ids differ at most in their lifetimes, and this type has none.
                return Some(unsafe { &*ptr::from_ref(why).cast::<$known>() });
            }
        )*};
    }
    look_for!(CallError, AskError, DurableError, methods::Error<Failure>);
    None
}
