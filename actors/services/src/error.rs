//! Errors of calls.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::failure::Failure;

/// The reason why a call got no answer. [`CallError::executed`] returns whether the request was
/// executed.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CallError {
    /// No instance of the service became available in time. Not executed.
    #[error("no instance of service {service:?} is available (waited {waited:?})")]
    NotFound {
        /// The name of the service.
        service: String,
        /// Time that the call waited for an instance.
        waited: Duration,
    },
    /// The service has no such method. Not executed.
    #[error("service {service:?} has no method {method:?}; its methods are {}", .known.join(", "))]
    NoSuchMethod {
        /// The name of the service.
        service: String,
        /// The requested method.
        method: String,
        /// The methods that the service has.
        known: Vec<String>,
    },
    /// The request is not valid for the method. Not executed.
    #[error("invalid request for method {method:?}: {why}")]
    BadRequest {
        /// The name of the method.
        method: String,
        /// The reason.
        why: String,
    },
    /// The service's queue is full, or too long to serve this request in time. Not executed.
    #[error(
        "service {service:?} is busy: {waiting} requests are waiting; the request was not executed"
    )]
    Busy {
        /// The name of the service.
        service: String,
        /// Number of waiting requests.
        waiting: usize,
    },
    /// The request waited too long in the service's queue, or for space in its mailbox. Not
    /// executed.
    #[error("the request waited for {waited:?} and was not executed")]
    Expired {
        /// Time that the request waited.
        waited: Duration,
    },
    /// The service stopped before it started the request. Not executed.
    #[error("service {service:?} stopped before it started the request")]
    Stopped {
        /// The name of the service.
        service: String,
    },
    /// The instance's node is unreachable. Not executed.
    #[error("node {node} cannot be reached; the request was not sent")]
    Unreachable {
        /// The name of the node.
        node: String,
    },
    /// A middleware refused the call. Not executed.
    #[error("refused by {by}: {why}")]
    Rejected {
        /// The name of the middleware.
        by: String,
        /// The reason.
        why: String,
        /// Time after which a call may be accepted again, if known.
        again_after: Option<Duration>,
    },
    /// The deadline passed. It is unknown whether the request was executed. If it was running, it
    /// has been cancelled.
    #[error("no answer within {within:?}; whether the request was executed is unknown")]
    TimedOut {
        /// The time that the call was allowed to take.
        within: Duration,
    },
    /// The service stopped while it executed the request, or the link to it was lost. It is unknown
    /// whether the request was executed.
    #[error("the request was lost: {why}; whether it was executed is unknown")]
    Lost {
        /// The reason.
        why: String,
    },
    /// The method panicked. It is unknown how much of the request was executed.
    #[error("the method panicked: {why}")]
    Panicked {
        /// The panic message.
        why: String,
    },
    /// A [`tower`] layer failed with an error of its own. It is unknown whether the request was
    /// executed.
    #[error("a layer failed: {why}")]
    Layer {
        /// The layer's error.
        why: String,
    },
    /// The method returned a failure. Executed, unless the failure is
    /// [unexpected](Failure::is_unexpected); then it is unknown.
    #[error("{0}")]
    Failed(Failure),
    /// The service answered, but the answer is not valid for the method. Executed.
    #[error("the request was executed, but its answer is invalid: {why}")]
    BadAnswer {
        /// The reason.
        why: String,
    },
}

/// Says whether a request was executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Executed {
    /// It was not executed, and will not be.
    No,
    /// It is unknown whether it was executed.
    Unknown,
    /// It was executed.
    Yes,
}

impl CallError {
    /// Returns whether the request was executed in any attempt of the call.
    #[must_use]
    pub fn executed(&self) -> Executed {
        match self {
            Self::NotFound { .. }
            | Self::NoSuchMethod { .. }
            | Self::BadRequest { .. }
            | Self::Busy { .. }
            | Self::Expired { .. }
            | Self::Stopped { .. }
            | Self::Unreachable { .. }
            | Self::Rejected { .. } => Executed::No,
            Self::TimedOut { .. }
            | Self::Lost { .. }
            | Self::Panicked { .. }
            | Self::Layer { .. } => Executed::Unknown,
            Self::Failed(failure) if failure.is_unexpected() => Executed::Unknown,
            Self::Failed(_) | Self::BadAnswer { .. } => Executed::Yes,
        }
    }

    /// Returns whether a retry may succeed and is safe. A request that may have been executed is
    /// retried only if it is idempotent.
    #[must_use]
    pub fn may_be_tried_again(&self, is_idempotent: bool) -> bool {
        match self {
            // A retry would fail in the same way.
            Self::NoSuchMethod { .. } | Self::BadRequest { .. } | Self::Rejected { .. } => false,
            // The call has already waited for an instance for as long as it may.
            Self::NotFound { .. } => false,
            Self::Failed(failure) if failure.is_transient => true,
            why => match why.executed() {
                Executed::No => true,
                Executed::Unknown => is_idempotent,
                Executed::Yes => false,
            },
        }
    }

    /// Returns whether the error is a problem of the service, and not of the request. Circuit
    /// breakers count these errors.
    #[must_use]
    pub fn is_the_services(&self) -> bool {
        match self {
            Self::NoSuchMethod { .. } | Self::BadRequest { .. } | Self::Rejected { .. } => false,
            Self::Failed(failure) => failure.is_transient || failure.is_unexpected(),
            _ => true,
        }
    }

    /// Returns the variant's name in snake case, for statistics and logs.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NotFound { .. } => "not_found",
            Self::NoSuchMethod { .. } => "no_such_method",
            Self::BadRequest { .. } => "bad_request",
            Self::Busy { .. } => "busy",
            Self::Expired { .. } => "expired",
            Self::Stopped { .. } => "stopped",
            Self::Unreachable { .. } => "unreachable",
            Self::Rejected { .. } => "rejected",
            Self::TimedOut { .. } => "timed_out",
            Self::Lost { .. } => "lost",
            Self::Panicked { .. } => "panicked",
            Self::Layer { .. } => "layer",
            Self::Failed(_) => "failed",
            Self::BadAnswer { .. } => "bad_answer",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_may_have_been_executed_is_retried_only_if_it_is_idempotent() {
        let lost = CallError::Lost { why: "a link".into() };
        let timed_out = CallError::TimedOut { within: Duration::from_secs(1) };
        for unknown in [lost, timed_out, CallError::Panicked { why: "oops".into() }] {
            assert_eq!(unknown.executed(), Executed::Unknown);
            assert!(!unknown.may_be_tried_again(false));
            assert!(unknown.may_be_tried_again(true));
        }
    }

    #[test]
    fn a_request_that_was_not_executed_is_retried_unless_it_would_fail_again() {
        let busy = CallError::Busy { service: "s".into(), waiting: 1 };
        let stopped = CallError::Stopped { service: "s".into() };
        let unreachable = CallError::Unreachable { node: "b".into() };
        for again in [busy, stopped, unreachable] {
            assert!(again.may_be_tried_again(false), "{again}");
        }
        let bad = CallError::BadRequest { method: "m".into(), why: "no".into() };
        let none = CallError::NoSuchMethod {
            service: "s".into(),
            method: "m".into(),
            known: vec!["a".into(), "b".into()],
        };
        assert_eq!(none.to_string(), "service \"s\" has no method \"m\"; its methods are a, b");
        for same in [bad, none] {
            assert!(!same.may_be_tried_again(true), "{same}");
        }
    }

    #[test]
    fn a_failure_is_an_answer_unless_it_is_transient() {
        let failed = CallError::Failed(Failure::new("sold out"));
        assert_eq!(failed.executed(), Executed::Yes);
        assert!(!failed.may_be_tried_again(true) && !failed.is_the_services());
        let transient = CallError::Failed(Failure::new("locked").transient());
        assert!(transient.may_be_tried_again(false) && transient.is_the_services());
    }

    #[test]
    fn an_unexpected_failure_counts_against_the_service_and_is_retried_only_if_idempotent() {
        let broken = CallError::Failed(std::io::Error::other("the disk is full").into());
        assert_eq!(broken.executed(), Executed::Unknown);
        assert!(broken.is_the_services());
        assert!(broken.may_be_tried_again(true) && !broken.may_be_tried_again(false));
    }
}
