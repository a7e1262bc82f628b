//! The problems that the errors of calls become.
//!
//! There is no conversion from every `Error`, because it would conflict with those that programs
//! write for their own types.

use std::any::Any;
use std::cell::RefCell;
use std::error::Error as StdError;
use std::fmt::Display;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::time::Instant;
use umbel_actors::__private::methods::{class_of_ask, class_of_durable, stated_class};
use umbel_actors::__private::{LogThrottle, guess};
use umbel_actors::live::FeedError;
use umbel_actors::methods::{DurableError, Error, ErrorClass};
use umbel_actors::supervision::__private::{causes, with_causes};
use umbel_actors::{AskError, TellError};
#[cfg(feature = "database")]
use umbel_database::{AcquireError, OperationError, sqlx};
#[cfg(feature = "durable")]
use umbel_durable::StoreError;
#[cfg(feature = "durable")]
use umbel_durable::sql::ProjectError;
#[cfg(feature = "services")]
use umbel_services::__private::{class_of_call, class_of_failure};
#[cfg(feature = "services")]
use umbel_services::{CallError, Failure};

use super::Problem;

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

/// Logs the problem that a method has chosen, and returns it.
fn chosen(problem: Problem) -> Problem {
    tracing::info!(why = %problem, "a request's call was refused");
    problem
}

fn taken(why: impl Display) -> Problem {
    refused(why).detail("a value of the request is already in use")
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

/// Logs an error, and returns the problem of its class, which does not show its text.
fn of_class(class: ErrorClass, why: impl Display) -> Problem {
    match class {
        ErrorClass::Refused => refused(why),
        ErrorClass::NotExecuted => not_executed(why),
        ErrorClass::Unknown => unknown(why),
        _ => Problem::internal(why),
    }
}

fn full_text(why: &dyn StdError) -> String {
    with_causes(why.to_string(), why.source())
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
                if let Some(problem) = (why as &dyn Any).downcast_ref::<Self>() {
                    return chosen(problem.clone());
                }
                #[cfg(feature = "services")]
                if let Some(failure) = (why as &dyn Any).downcast_ref::<Failure>() {
                    return failure.clone().into();
                }
                match guess::class_of::<E>() {
                    ErrorClass::Refused => refused(why).detail(why.to_string()),
                    class => of_class(class, full_text(&error)),
                }
            }
            Error::Classified(_, class) => of_class(class, full_text(&error)),
            _ if error.was_not_handled() => not_executed(error),
            _ => unknown(error),
        }
    }
}

impl From<AskError> for Problem {
    fn from(why: AskError) -> Self {
        match why {
            AskError::Unencodable(_) => invalid(why),
            _ => of_class(class_of_ask(&why), why),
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
            DurableError::NotUnique => taken(why),
            DurableError::IdReused => {
                invalid(why).detail("the idempotency key was used for another request")
            }
            _ => of_class(class_of_durable(&why), why),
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
            _ => of_class(class_of_call(&why), why),
        }
    }
}

#[cfg(feature = "services")]
impl From<Failure> for Problem {
    fn from(why: Failure) -> Self {
        match (class_of_failure(&why), &why.code) {
            (ErrorClass::Refused, _) if let Some(problem) = why.details::<Self>() => {
                chosen(problem)
            }
            (ErrorClass::Refused, Some(code)) => {
                refused(&why).detail(&why.message).with("code", code.as_str().into())
            }
            (ErrorClass::Internal, None) if !why.is_unexpected() => {
                Self::internal(format!("{why} (if this is a refusal, add `Failure::code`)"))
            }
            (class, _) => of_class(class, why),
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
impl From<AcquireError> for Problem {
    fn from(why: AcquireError) -> Self {
        OperationError::Acquire(why).into()
    }
}

#[cfg(feature = "database")]
impl From<sqlx::Error> for Problem {
    fn from(why: sqlx::Error) -> Self {
        if matches!(why, sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed) {
            return not_executed(why);
        }
        // The statement may have been outside a transaction, or a commit.
        let why = OperationError::of_commit(why);
        match why {
            OperationError::Failed(_) if why.is_of_availability() => not_executed(why),
            _ => why.into(),
        }
    }
}

#[cfg(feature = "database")]
fn is_unique_violation(why: &sqlx::Error) -> bool {
    why.as_database_error().is_some_and(|it| it.is_unique_violation())
}

#[cfg(feature = "database")]
fn of_operation(why: &OperationError) -> Problem {
    match why {
        OperationError::Failed(cause) if is_unique_violation(cause) => taken(why),
        _ if !why.is_of_availability() => Problem::internal(why),
        OperationError::Acquire(_) | OperationError::NoAnswer { .. } => not_executed(why),
        // `Failed` may come from `Database::run`, whose earlier statements stay committed.
        _ => unknown(why),
    }
}

#[cfg(feature = "durable")]
impl From<ProjectError> for Problem {
    fn from(why: ProjectError) -> Self {
        match why {
            // The request may have written before it waited, so 503 would invite a repetition.
            ProjectError::Store(StoreError::Unavailable(_) | StoreError::Unknown(_)) => {
                unknown(why).detail("the data is not up to date yet")
            }
            _ => Self::internal(why),
        }
    }
}

/// Returns the problem of a call's error if `why` is one, and otherwise that of its causes.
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
    #[cfg(feature = "database")]
    if why.downcast_ref::<sqlx::Error>().is_some_and(is_unique_violation) {
        return taken(why);
    }
    let known = [
        of::<Problem>,
        of::<Error>,
        of::<Error<Problem>>,
        of::<AskError>,
        of::<DurableError>,
        of::<FeedError>,
        #[cfg(feature = "services")]
        of::<CallError>,
        #[cfg(feature = "services")]
        of::<Error<Failure>>,
    ];
    known.iter().find_map(|of| of(why)).unwrap_or_else(|| of_causes(why))
}

/// Keeps the unknown outcome that a method has stated. The other classes need not hold for its caller.
fn of_causes(why: &(dyn StdError + 'static)) -> Problem {
    match causes(Some(why)).find_map(stated_class) {
        Some(ErrorClass::Unknown) => unknown(full_text(why)),
        _ => Problem::internal(full_text(why)),
    }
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
