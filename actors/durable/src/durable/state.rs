//! The state of an actor, from its row and back.

use std::borrow::Cow;

use serde_json::Value;

use super::{Durable, Failure};
use crate::engine::Change;
use crate::json::{self, Unknown};
use crate::store::State;

/// The state of an actor of any type.
pub(crate) trait AnyState {
    /// Encodes the state, with the fields that this program does not know.
    fn encode(&self, unknown: &Unknown) -> Result<State, String>;

    /// Encodes the `Default` of the same type.
    fn encode_default(&self, unknown: &Unknown) -> Result<State, String>;

    /// Checks that a row decodes as the same type.
    fn check(&self, state: &State) -> Result<(), String>;
}

impl<A: Durable> AnyState for A {
    fn encode(&self, unknown: &Unknown) -> Result<State, String> {
        Ok(State { format: A::FORMAT, json: unknown.add_to(json::encode("state", self)?)? })
    }

    fn encode_default(&self, unknown: &Unknown) -> Result<State, String> {
        A::default().encode(unknown)
    }

    fn check(&self, state: &State) -> Result<(), String> {
        decode_state::<A>(state).map(drop)
    }
}

/// Decodes a state of this format or of a lower one.
pub(crate) fn decode_state<A: Durable>(state: &State) -> Result<(A, Unknown), String> {
    json::decode_fields(&upgraded(state, A::FORMAT, A::upgrade)?)
}

/// Returns the JSON of a state in the format `own`.
fn upgraded(
    state: &State,
    own: u32,
    upgrade: fn(u32, &mut Value) -> Result<(), Failure>,
) -> Result<Cow<'_, str>, String> {
    let format = state.format;
    if format > own {
        return Err(format!("it has format {format}, and this program knows formats up to {own}"));
    }
    if format == own {
        return Ok(Cow::Borrowed(&state.json));
    }
    let mut value = serde_json::from_str(&state.json).map_err(|why| why.to_string())?;
    upgrade(format, &mut value).map_err(|why| format!("upgrade from format {format}: {why}"))?;
    Ok(Cow::Owned(value.to_string()))
}

/// Returns the change from `before` to `actor`. A new state must decode, or its row would be unreadable.
pub(crate) fn change(
    actor: &dyn AnyState,
    unknown: &Unknown,
    before: Option<State>,
) -> Result<Change, String> {
    let state = actor.encode(unknown)?;
    let before = before.or_else(|| actor.encode_default(unknown).ok());
    if before.as_ref() == Some(&state) {
        return Ok(Change::None);
    }
    actor.check(&state).map_err(|why| format!("the new state would be unreadable: {why}"))?;
    Ok(Change::Set(state))
}
