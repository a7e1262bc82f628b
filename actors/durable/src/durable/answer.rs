//! The answer of a method, from its turn to its caller.

use std::any::Any;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use umbel_actors::__private::methods::ErrorReport;
use umbel_actors::methods::{ErrorClass, Interface, Method, RemoteReturns, Responder};

use super::turn::Turn;
use super::{Durable, Failure};
use crate::DurableError;
use crate::data::json;

/// A value of any type, as JSON. It is the answer of a durable actor with methods.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Json(Box<RawValue>);

/// The way from a stored answer to the caller of a method.
pub struct Answerer {
    /// `None` for a tell.
    pub(super) deliver: Option<Box<Deliver>>,
    pub(super) is_pure_read: bool,
}

type Deliver = dyn FnOnce(&str) -> Result<(), DurableError> + Send;

impl Json {
    /// Encodes a value.
    ///
    /// # Errors
    /// Fails if JSON cannot hold the value.
    pub fn new(value: &impl Serialize) -> Result<Self, Failure> {
        Ok(Self(json::raw(value)?))
    }

    /// Returns the text.
    #[must_use]
    pub fn get(&self) -> &str {
        self.0.get()
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.get())
    }
}

impl Answerer {
    /// Creates the way to the caller of the method `M`.
    #[must_use]
    pub fn new<A: Interface, M: Method<A, Returns: RemoteReturns>>(
        responder: Responder<A, M>,
    ) -> Self {
        if responder.is_told() {
            return Self { deliver: None, is_pure_read: false };
        }
        let deliver = |json: &str| decode_answer(json).map(|result| responder.send_result(result));
        Self { deliver: Some(Box::new(deliver)), is_pure_read: M::IS_PURE_READ }
    }
}

/// Converts the value that a method has returned to the answer of its turn.
///
/// Any `Err` undoes the turn. A [`Failure`] fails it, and any other error is the answer: see [`Turn::refuse`].
/// Unlike the attribute, this function does not look into a [`Value`](umbel_actors::methods::Value), and does
/// not know the failures of services, or the class that an error states.
///
/// # Errors
/// Returns the method's [`Failure`], and fails if JSON cannot hold the value.
pub fn answer<R: RemoteReturns, A: Durable>(
    value: R::Answer,
    turn: &mut Turn<A>,
) -> Result<Json, Failure> {
    let result = R::split(value);
    let error =
        result.as_ref().err().map(|why| match (why as &dyn Any).downcast_ref::<Failure>() {
            Some(failure) => ErrorReport::of_retryable(failure),
            None => ErrorReport::new(why),
        });
    checked::<R, A>(error, R::join(result), turn)
}

/// Converts a value as [`answer`] does. `error` is its error, and any but a refusal fails the turn.
#[doc(hidden)]
pub fn answer_by<R: RemoteReturns, A: Durable>(
    error: Option<ErrorReport>,
    value: R::Answer,
    turn: &mut Turn<A>,
) -> Result<Json, Failure> {
    turn.record.is_method = true;
    checked::<R, A>(error, value, turn)
}

fn checked<R: RemoteReturns, A: Durable>(
    error: Option<ErrorReport>,
    value: R::Answer,
    turn: &mut Turn<A>,
) -> Result<Json, Failure> {
    // A method that cannot fail also stores a `Result`, so that a later version of it may fail.
    let answer = encode(error, &R::split(value), &mut turn.record.refusal)?;
    // A job must not fail for an answer that may never be read.
    if !turn.record.start.is_mail {
        json::check_answer::<Result<R::Ok, R::Err>>(answer.get())?;
    }
    Ok(answer)
}

/// Fails or refuses a turn with an error, and encodes the answer of any turn that has not failed.
fn encode(
    error: Option<ErrorReport>,
    result: &impl Serialize,
    refusal: &mut Option<String>,
) -> Result<Json, Failure> {
    match error {
        Some(why) if why.class == ErrorClass::Refused => *refusal = Some(why.text),
        Some(why) => {
            return Err(Failure { why: why.text, delay: why.delay, class: Some(why.class) });
        }
        None => {}
    }
    Json::new(result).map_err(|why| Failure::new(format!("the answer cannot be stored: {why}")))
}

/// Decodes an answer. The turn is committed, so an error must not claim that it had no effect.
pub(crate) fn decode_answer<T: serde::de::DeserializeOwned>(json: &str) -> Result<T, DurableError> {
    serde_json::from_str(json).map_err(|why| {
        DurableError::Unknown(format!("this program cannot decode the actor's answer: {why}"))
    })
}

impl fmt::Debug for Answerer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answerer")
    }
}
