//! The classes of the errors of services.

use umbel_actors::methods::ErrorClass;

use crate::error::{CallError, Executed};
use crate::failure::{Failure, Origin};

/// Returns the class of a failed call.
#[must_use]
pub fn class_of_call(why: &CallError) -> ErrorClass {
    match why {
        CallError::Failed(failure) => class_of_failure(failure),
        CallError::TimedOut { .. } | CallError::Lost { .. } => ErrorClass::Unknown,
        _ if why.executed() == Executed::No => ErrorClass::NotExecuted,
        _ => ErrorClass::Internal,
    }
}

/// Returns the class of a failure. Only an answer with a code or details is a refusal, because any
/// other may be the error of an inner call.
#[must_use]
pub fn class_of_failure(failure: &Failure) -> ErrorClass {
    if failure.is_transient {
        ErrorClass::NotExecuted
    } else if (failure.code.is_some() || failure.details.is_some()) && !failure.is_unexpected() {
        ErrorClass::Refused
    } else if matches!(failure.origin, Origin::UnansweredCall | Origin::StatedUnknown) {
        ErrorClass::Unknown
    } else {
        ErrorClass::Internal
    }
}

/// Returns whether the method of a durable actor has run, although the failure is transient.
#[must_use]
pub fn is_failed_turn(failure: &Failure) -> bool {
    failure.origin == Origin::FailedTurn
}
