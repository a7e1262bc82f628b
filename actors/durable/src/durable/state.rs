//! The state of an actor, from its row and back.

use std::borrow::Cow;

use serde_json::Value;

use super::{Durable, Failure};
use crate::data::buffered::unmarked;
use crate::data::hot::Hot;
use crate::data::json::{self, Decoded, StateType, Unknown};
use crate::engine::{Change, Start};
use crate::store::State;

/// The state of an actor of any type.
pub(crate) trait AnyState {
    /// Encodes the state, with the fields that this program does not know.
    fn encode(&self, unknown: &Unknown) -> Result<State, String>;

    /// Encodes the `Default` of the same type.
    fn encode_default(&self, unknown: &Unknown) -> Result<State, String>;

    /// Returns the checks for states of the same type.
    fn state_type(&self) -> StateType;

    /// Returns [`Durable::SHARES_STATE`].
    fn is_shared(&self) -> bool;

    /// Returns [`Durable::STORES_DEFAULT`].
    fn stores_default(&self) -> bool;
}

impl<A: Durable> AnyState for A {
    fn encode(&self, unknown: &Unknown) -> Result<State, String> {
        Ok(State { format: A::FORMAT, json: unknown.add_to(json::encode("state", self)?)? })
    }

    fn encode_default(&self, unknown: &Unknown) -> Result<State, String> {
        A::default().encode(unknown)
    }

    fn state_type(&self) -> StateType {
        StateType::of::<A>()
    }

    fn is_shared(&self) -> bool {
        A::SHARES_STATE
    }

    fn stores_default(&self) -> bool {
        A::STORES_DEFAULT
    }
}

/// Decodes a state of this format or of a lower one.
pub(crate) fn decode_state<A: Durable>(state: &State) -> Result<Decoded<A>, String> {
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
    let edit = |value: &mut Value| {
        upgrade(format, value).map_err(|why| format!("upgrade from format {format}: {why}"))
    };
    json::edit_as_value(&state.json, edit).map(Cow::Owned)
}

/// Returns the change from the state of `start` to `actor`, and keeps a shared state decoded. Fails if the state
/// cannot be read back, or would damage the data of another version.
pub(crate) fn change(
    actor: &dyn AnyState,
    unknown: &Unknown,
    start: Start,
    earlier: &Hot,
) -> Result<Change, String> {
    let before = start.state;
    let mut state = actor.encode(unknown)?;
    let is_same = match &before {
        Some(before) => before.format == state.format && unmarked(&before.json) == &*state.json,
        None if actor.stores_default() => false,
        None => actor.encode_default(unknown).is_ok_and(|it| it == state),
    };
    if is_same {
        return Ok(Change::None);
    }
    // A lower format is that of an earlier version, so this program has removed the parts that it does not read.
    let stored = before.filter(|it| it.format == state.format).map(|it| it.json);
    let (json, mut hot) =
        actor.state_type().text(stored.as_deref(), earlier.is_complete, state.json)?;
    state.json = json;
    if !actor.is_shared() {
        hot = Hot { is_complete: hot.is_complete, ..Hot::default() };
    }
    start.hot.put(start.key, state.clone(), hot);
    Ok(if stored.as_ref() == Some(&state.json) { Change::None } else { Change::Set(state) })
}
