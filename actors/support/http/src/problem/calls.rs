//! The problems that the errors of calls become.
//!
//! There is no conversion from every `Error`, because it would conflict with those that programs
//! write for their own types.

use std::any::type_name;
use std::cell::RefCell;
use std::error::Error as StdError;
use std::fmt::Display;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::time::Instant;
use umbel_actors::__private::LogThrottle;
use umbel_actors::live::FeedError;
use umbel_actors::methods::{DurableError, Error};
use umbel_actors::supervision::__private::with_causes;
use umbel_actors::{AskError, TellError};
#[cfg(feature = "database")]
use umbel_database::OperationError;
#[cfg(feature = "services")]
use umbel_services::{CallError, Executed, Failure};

use super::Problem;

/// The paths of error types whose text was not written for clients. A method's error needs only
/// `Display`, so its name is all that is known of it.
const INTERNAL_TYPES: &[&str] = &[
    "alloc::boxed::Box<dyn ",
    "alloc::sync::Arc<",
    "anyhow::",
    "eyre::",
    "reqwest::",
    "serde_json::",
    "sqlx_core::",
    "core::io::",
    "std::",
    "tokio::",
    "umbel_actors::",
    "umbel_codec::",
    "umbel_storage::",
    "umbel_agents::",
    "umbel_database::",
    "umbel_durable::",
    "umbel_ownership::",
    "umbel_services::",
];

/// The ends of the texts of calls that have timed out or were lost.
#[cfg(feature = "services")]
const UNKNOWN_ENDINGS: &[&str] =
    &[" was executed is unknown", " was handled is unknown", " has taken effect is unknown"];

/// Logs an outcome that an overload or an outage gives to many requests at once.
fn warn(outcome: &'static str, why: &dyn Display) {
    thread_local! {
        // `From::from` has no parameter for the server.
        static WARNED: RefCell<LogThrottle<&'static str>> =
            const { RefCell::new(LogThrottle::new(Duration::from_secs(10))) };
    }
    match WARNED.with_borrow_mut(|it| it.note(outcome, Instant::now())) {
        Some(unsaid) => tracing::warn!(%why, unsaid, "a request's call {outcome}"),
        None => tracing::debug!(%why, "a request's call {outcome}"),
    }
}

fn refused(why: impl Display) -> Problem {
    tracing::info!(%why, "a request's call was refused");
    Problem::new(StatusCode::CONFLICT).detail("the request was refused")
}

fn invalid(why: impl Display) -> Problem {
    tracing::info!(%why, "a request's call has an invalid value");
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY)
        .detail("a value of the request is invalid or too large")
}

fn not_executed(why: impl Display) -> Problem {
    warn("was not executed", &why);
    Problem::new(StatusCode::SERVICE_UNAVAILABLE)
        .detail("the operation was not executed: try again later")
        .retry_after(Duration::from_secs(1))
}

fn unknown(why: impl Display) -> Problem {
    warn("has an unknown outcome", &why);
    Problem::new(StatusCode::GATEWAY_TIMEOUT)
        .detail("whether the operation was executed is unknown")
}

fn internal(why: &dyn StdError) -> Problem {
    Problem::internal(with_causes(why.to_string(), why.source()))
}

impl<E: Display + 'static> From<Error<E>> for Problem {
    fn from(error: Error<E>) -> Self {
        match error {
            Error::Ask(why) => why.into(),
            Error::Durable(why) => why.into(),
            #[cfg(feature = "services")]
            Error::Service(ref why) if let Some(why) = why.downcast_ref::<CallError>() => {
                why.clone().into()
            }
            Error::Failed(ref why) => {
                #[cfg(feature = "services")]
                if let Some(failure) = (why as &dyn std::any::Any).downcast_ref::<Failure>() {
                    return failure.clone().into();
                }
                match INTERNAL_TYPES.iter().any(|path| type_name::<E>().starts_with(path)) {
                    true => internal(&error),
                    false => refused(why).detail(why.to_string()),
                }
            }
            _ if error.was_not_handled() => not_executed(error),
            _ => unknown(error),
        }
    }
}

impl From<AskError> for Problem {
    fn from(why: AskError) -> Self {
        match why {
            AskError::Unencodable(_) => invalid(why),
            AskError::TimedOut(_) | AskError::LinkLost(_) | AskError::Dropped => unknown(why),
            _ if why.was_not_handled() => not_executed(why),
            _ => Self::internal(why),
        }
    }
}

impl<M> From<TellError<M>> for Problem {
    fn from(why: TellError<M>) -> Self {
        <Error>::from(why).into()
    }
}

impl From<FeedError> for Problem {
    fn from(why: FeedError) -> Self {
        match why {
            FeedError::Interrupted(_) => {
                not_executed(why).detail("the feed was interrupted: try again later")
            }
            FeedError::InvalidPosition => invalid(why).detail("the position is invalid"),
            FeedError::Expired | FeedError::Restored => Self::new(StatusCode::GONE)
                .detail("the position is no longer valid: begin again without one"),
            _ => Self::internal(why),
        }
    }
}

impl From<DurableError> for Problem {
    fn from(why: DurableError) -> Self {
        match why {
            DurableError::Invalid(_) => invalid(why),
            DurableError::IdReused => {
                invalid(why).detail("the idempotency key was used for another request")
            }
            DurableError::Unavailable(_) | DurableError::Undecodable(_) => not_executed(why),
            DurableError::Unknown(_) => unknown(why),
            _ => Self::internal(why),
        }
    }
}

#[cfg(feature = "services")]
impl From<CallError> for Problem {
    fn from(why: CallError) -> Self {
        match why {
            CallError::Failed(failure) => failure.into(),
            CallError::BadRequest { .. } => invalid(why),
            CallError::Rejected { again_after: Some(wait), .. } => {
                not_executed(why).retry_after(wait)
            }
            CallError::TimedOut { .. } | CallError::Lost { .. } => unknown(why),
            _ if why.executed() == Executed::No => not_executed(why),
            _ => Self::internal(why),
        }
    }
}

#[cfg(feature = "services")]
impl From<Failure> for Problem {
    fn from(why: Failure) -> Self {
        match &why.code {
            _ if why.is_transient => not_executed(why),
            _ if why.is_unexpected() => Self::internal(why),
            Some(code) if why.details::<serde::de::IgnoredAny>().is_none() => {
                refused(&why).detail(&why.message).with("code", code.as_str().into())
            }
            Some(_) => refused(why),
            // `?` keeps only the text of an inner call's error, so this need not be a refusal.
            None if UNKNOWN_ENDINGS.iter().any(|it| why.message.ends_with(it)) => unknown(why),
            None => Self::internal(format!("{why} (if this is a refusal, add `Failure::code`)")),
        }
    }
}

#[cfg(feature = "database")]
impl From<OperationError> for Problem {
    fn from(why: OperationError) -> Self {
        of_operation(&why)
    }
}

#[cfg(feature = "database")]
fn of_operation(why: &OperationError) -> Problem {
    match why {
        _ if !why.is_of_availability() => Problem::internal(why),
        OperationError::Acquire(_) | OperationError::NoAnswer { .. } => not_executed(why),
        // `Failed` may come from `Database::run`, whose earlier statements stay committed.
        _ => unknown(why),
    }
}

/// Returns the problem of a call's error if `why` is one, and otherwise status 500.
fn of_any(why: &(dyn StdError + 'static)) -> Problem {
    fn of<E>(why: &(dyn StdError + 'static)) -> Option<Problem>
    where
        E: StdError + Clone + Into<Problem> + 'static,
    {
        why.downcast_ref::<E>().cloned().map(Into::into)
    }
    #[cfg(feature = "database")]
    if let Some(why) = why.downcast_ref::<OperationError>() {
        return of_operation(why);
    }
    let known = [
        of::<Error>,
        of::<AskError>,
        of::<DurableError>,
        of::<FeedError>,
        #[cfg(feature = "services")]
        of::<CallError>,
        #[cfg(feature = "services")]
        of::<Error<Failure>>,
    ];
    known.iter().find_map(|of| of(why)).unwrap_or_else(|| internal(why))
}

impl From<Box<dyn StdError + Send + Sync>> for Problem {
    fn from(why: Box<dyn StdError + Send + Sync>) -> Self {
        of_any(&*why)
    }
}

impl From<Box<dyn StdError>> for Problem {
    fn from(why: Box<dyn StdError>) -> Self {
        of_any(&*why)
    }
}

impl From<anyhow::Error> for Problem {
    fn from(why: anyhow::Error) -> Self {
        of_any(&*why)
    }
}
