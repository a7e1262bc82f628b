//! Durable actors with methods: the traits behind `#[umbel::actor(durable)]`.

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::methods::Deduplicates;
use umbel_actors::shapes::shape::Type;
use umbel_actors::shapes::trace;

use super::answer::{Answerer, Json};
use super::turn::Turn;
use super::{Durable, Failure};

/// A durable actor whose messages are its methods. `#[umbel::actor(durable)]` implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no durable actor with methods",
    note = "write `#[umbel::actor(durable)]` above its `impl` block, and above the trait of that block"
)]
pub trait DurableMethods: Durable<Answer = Json> + Deduplicates {
    /// Separates a call into its stored message and the way back to its caller.
    fn split(call: Self::Calls) -> (Self::Message, Answerer);
}

/// A durable actor that has a handle: that of its own methods, or that of a trait.
/// `#[umbel::actor(durable)]` implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no durable actor with methods",
    note = "write `#[umbel::actor(durable)]` above its `impl` block"
)]
pub trait Implements: Durable<Answer = Json> {
    /// The actor itself, or the handle of the trait.
    type Interface: DurableInterface<Stored = Self::Message>;
}

/// An interface whose calls can be stored. `#[umbel::actor(durable)]` implements it.
#[diagnostic::on_unimplemented(
    message = "the calls of `{Self}` cannot be stored",
    note = "write `#[umbel::actor(durable)]` above the trait or the `impl` block that declares them"
)]
pub trait DurableInterface: Deduplicates {
    /// A call without its caller.
    type Stored: Serialize + DeserializeOwned;

    /// Separates a call into its stored message and the way back to its caller.
    fn split_call(call: Self::Calls) -> (Self::Stored, Answerer);
}

/// The items of [`Durable`] that a trait supplies to each actor `A` that implements it.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "the calls of `{Self}` cannot be stored",
    note = "write `#[umbel::actor(durable)]` above the trait, too"
)]
pub trait DurableDispatch<A>: DurableInterface {
    const IS_PURE: bool;
    const STORED_EVENT: Option<EventType> = None;

    fn run_stored(
        actor: &mut A,
        message: Self::Stored,
        turn: &mut Turn<A>,
    ) -> impl Future<Output = Result<Json, Failure>> + Send;

    fn is_reader(message: &Self::Stored) -> bool;
}

/// The type of the option `event`.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct EventType {
    pub(crate) check: fn(&str) -> Result<(), String>,
    /// The function that returns its shape.
    pub trace: fn() -> Type,
}

impl EventType {
    /// Describes `E`.
    #[must_use]
    pub const fn of<E: DeserializeOwned>() -> Self {
        Self { check: check_event::<E>, trace: trace::json::<E> }
    }
}

/// Checks that the readers of the type `E` can decode an event.
fn check_event<E: DeserializeOwned>(json: &str) -> Result<(), String> {
    let name = std::any::type_name::<E>();
    let event = serde_json::from_str::<E>(json);
    event
        .map(drop)
        .map_err(|why| format!("the event is no `{name}`, which the option `event` demands: {why}"))
}

#[diagnostic::do_not_recommend]
impl<A: DurableMethods> Implements for A {
    type Interface = A;
}

#[diagnostic::do_not_recommend]
impl<A: DurableMethods> DurableInterface for A {
    type Stored = A::Message;

    fn split_call(call: A::Calls) -> (A::Message, Answerer) {
        A::split(call)
    }
}
