//! Items that generated code refers to. They can change in any release.
//!
//! Most of them are a known bound under a name of its own, so that the compiler can explain it.

#[cfg(all(feature = "durable", feature = "services"))]
mod served;
mod stored;

use std::marker::PhantomData;

pub use umbel_actors::__private::derive;
pub use umbel_actors::__private::methods::{
    Answered, Declared, ErrorReport, HasNoCarrier, Inspect, Portable, Survey,
};
pub use umbel_actors::__report as report;
#[cfg(feature = "durable")]
pub use umbel_durable::{DurableDispatch, EventType, answer_by, events_by};
#[cfg(feature = "ownership")]
pub use umbel_ownership::{Entity, entities::AsyncEntity};
#[cfg(feature = "services")]
pub use umbel_services::__private::KeyedMethod;

#[cfg(all(feature = "durable", feature = "services"))]
pub use self::served::serve;
pub use self::stored::{IsFeed, IsHandle, IsNoHandle, Stored};
use crate::methods::serde::Serialize;
use crate::methods::serde::de::{DeserializeOwned, Deserializer};
use crate::methods::{Remote, Target};

/// Reads the target of a handle in a message. `Deserialize` for a handle calls it.
///
/// # Errors
/// Returns an error outside a message to an actor, and for an entity if the node has no `Ownership`.
pub fn read_target<'de, A: Remote, D: Deserializer<'de>>(from: D) -> Result<Target<A>, D::Error> {
    #[cfg(feature = "ownership")]
    let locate = umbel_ownership::__private::locate;
    #[cfg(not(feature = "ownership"))]
    let locate = |_| Err("the handle of an entity needs the feature `ownership`".to_owned());
    Target::read(from, locate)
}

/// An entity that starts as its `Default`.
#[diagnostic::on_unimplemented(
    message = "the entity `{Self}` starts as its `Default`, which it does not have",
    note = "derive `Default`, or write `async fn start(context: &mut EntityContext<'_, Self>) -> \
            Result<Self, EntityError>` in this block"
)]
pub trait NewEntity: Default {}

#[diagnostic::do_not_recommend]
impl<E: Default> NewEntity for E {}

/// Creates an entity that has no constructor.
#[must_use]
pub fn new_entity<E: NewEntity>() -> E {
    E::default()
}

/// An actor that can move between threads.
#[diagnostic::on_unimplemented(
    message = "the actor `{Self}` moves between threads, so all its fields must be `Send`",
    note = "use `Arc` for `Rc`, and `dyn Trait + Send` for `dyn Trait`"
)]
pub trait IsState: Send {}

#[diagnostic::do_not_recommend]
impl<T: Send> IsState for T {}

/// The check of [`IsState`].
pub struct State<T: IsState>(PhantomData<T>);

/// An argument or an answer.
#[diagnostic::on_unimplemented(
    message = "`{Self}` travels in a message to another thread, so it must be `Send`",
    note = "use `Arc` for `Rc`, and `dyn Error + Send + Sync` for `dyn Error`"
)]
pub trait IsSent: Send {}

#[diagnostic::do_not_recommend]
impl<T: Send> IsSent for T {}

/// The check of [`IsSent`].
pub struct Sent<T: IsSent>(PhantomData<T>);

/// An argument or an answer that other nodes or a service get.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is encoded for other nodes or a service, so it needs `Serialize` and `Deserialize`",
    note = "derive both, also for the error of a `Result`; or mark the method `#[local]`",
    note = "`umbel::methods::ErrorChain` has both, and can take the place of any error or cause"
)]
pub trait IsEncoded: Serialize + DeserializeOwned {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> IsEncoded for T {}

/// The check of [`IsEncoded`].
pub struct Encoded<T: IsEncoded>(PhantomData<T>);

/// An argument or an answer of an entity or a durable actor.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is encoded, so it needs `Serialize` and `Deserialize`",
    note = "entities and durable actors encode all messages, also those with `#[local]`, because timers move and calls are stored",
    note = "derive both, also for the error of a `Result`; or keep the value in the actor's resources",
    note = "`umbel::methods::ErrorChain` has both, and can take the place of any error or cause"
)]
pub trait IsKept: Serialize + DeserializeOwned {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> IsKept for T {}

/// The check of [`IsKept`].
pub struct Kept<T: IsKept>(PhantomData<T>);

/// An argument with `#[default]`.
#[diagnostic::on_unimplemented(
    message = "an argument with `#[default]` needs `Default` and `PartialEq`, and `{Self}` lacks one",
    note = "derive both: a caller leaves the argument out while it equals its default"
)]
pub trait IsDefaulted: Default + PartialEq {}

#[diagnostic::do_not_recommend]
impl<T: Default + PartialEq> IsDefaulted for T {}

/// The check of [`IsDefaulted`].
pub struct Defaulted<T: IsDefaulted>(PhantomData<T>);

/// An argument of a tool.
#[diagnostic::on_unimplemented(
    message = "a model reads the schema of the argument `{Self}`, so it needs `JsonSchema`",
    note = "derive `schemars::JsonSchema`; if the method is no tool, mark it `#[local]`"
)]
pub trait IsDescribed {}

#[cfg(feature = "agents")]
#[diagnostic::do_not_recommend]
impl<T: crate::agents::schemars::JsonSchema> IsDescribed for T {}

// The missing feature has an error of its own.
#[cfg(not(feature = "agents"))]
impl<T> IsDescribed for T {}

/// The check of [`IsDescribed`].
pub struct Described<T: IsDescribed>(PhantomData<T>);

/// An argument of a service.
#[diagnostic::on_unimplemented(
    message = "a service may repeat a call, so its argument `{Self}` needs `Clone`",
    note = "derive `Clone`; if the service does not need the method, mark it `#[local]`"
)]
pub trait IsCopied: Clone {}

#[diagnostic::do_not_recommend]
impl<T: Clone> IsCopied for T {}

/// Clones an argument of a service.
pub fn copy<T: IsCopied>(argument: &T) -> T {
    argument.clone()
}

/// An actor that a future can hold by a shared reference.
#[diagnostic::on_unimplemented(
    message = "an `async` method with `&self` needs `{Self}` to be `Sync`",
    note = "take `&mut self`, or remove `async`"
)]
pub trait IsShared: Sync {}

#[diagnostic::do_not_recommend]
impl<T: Sync> IsShared for T {}

/// Returns the receiver of an `async` method with `&self`.
#[inline]
pub fn shared<T: IsShared>(actor: &T) -> &T {
    actor
}

/// Returns the future of a method. If that is not `Send`, the compiler reports it at this call alone, and
/// prints the line of the bound.
#[inline]
pub fn sendable<F>(future: F) -> impl Future<Output = F::Output> + Send
where
    F: Future + Send, // End the block of a guard or an `Rc` before the `.await`.
{
    future
}

/// A type that has a block with the attribute. The compiler prints this name if it has two.
pub trait MergeTheActorBlocksIntoOne {}

/// The parameter of a function that a handle does not have. No type implements it.
#[diagnostic::on_unimplemented(
    message = "other nodes cannot call this actor",
    label = "not available for this handle",
    note = "write `#[umbel::actor(remote)]`"
)]
pub trait WithRemote {}

/// The parameter of a function that a handle does not have. No type implements it.
#[diagnostic::on_unimplemented(
    message = "this actor is no entity",
    label = "not available for this handle",
    note = "write `#[umbel::actor(entity(key = String))]`"
)]
pub trait WithEntity {}

/// The parameter of a function that a handle does not have. No type implements it.
#[diagnostic::on_unimplemented(
    message = "this actor is no service",
    label = "not available for this handle",
    note = "write `#[umbel::actor(service)]`, which needs the feature `services`"
)]
pub trait WithService {}

/// The parameter of a function that a handle does not have. No type implements it.
#[diagnostic::on_unimplemented(
    message = "the service of a durable actor takes requests with a key",
    label = "not available for this handle",
    note = "write `services.call(name, account::Withdraw {{ key, amount }})`, or call the actor by `actors.get(key)`"
)]
pub trait WithoutKey {}

/// The parameter of a function that a handle does not have. No type implements it.
#[diagnostic::on_unimplemented(
    message = "this function needs the feature `cluster`",
    label = "not available for this handle",
    note = "run `cargo add umbel -F cluster`"
)]
pub trait WithCluster {}

/// Defines a message that hides the handle's function of the same name. If a program calls it as that function,
/// the compiler prints the line with the name, and so its comment.
#[doc(hidden)]
#[macro_export]
macro_rules! __hiding {
    ([$($head:tt)*] start $($rest:tt)*) => {
        $($head)*
        fn start // Your message hides the handle's function. Write `Ref::from(system.start(actor).await?)`.
        $($rest)*
    };
    ([$($head:tt)*] follow $($rest:tt)*) => {
        $($head)*
        fn follow // Your message hides the handle's function. Write `Ref::of(node.follow(name))`.
        $($rest)*
    };
    ([$($head:tt)*] resolve $($rest:tt)*) => {
        $($head)*
        fn resolve // Your message hides the handle's function. Write `Ref::of(node.resolve(name).await?)`.
        $($rest)*
    };
    ([$($head:tt)*] register $($rest:tt)*) => {
        $($head)*
        fn register // Your message hides the handle's function. Write `node.register(name, address)`.
        $($rest)*
    };
}

/// Expands to the first of two blocks of items.
#[doc(hidden)]
#[macro_export]
macro_rules! __first {
    ({ $($first:tt)* } $second:tt) => { $($first)* };
}

/// Expands to the second of two blocks of items.
#[doc(hidden)]
#[macro_export]
macro_rules! __second {
    ($first:tt { $($second:tt)* }) => { $($second)* };
}

// A `cfg` in generated code would ask for the features of the program, and not for those of `umbel`.
#[cfg(feature = "agents")]
pub use __first as if_agents;
#[cfg(feature = "cluster")]
pub use __first as if_cluster;
#[cfg(feature = "durable")]
pub use __first as if_durable;
#[cfg(feature = "ownership")]
pub use __first as if_ownership;
#[cfg(feature = "services")]
pub use __first as if_services;
#[cfg(not(feature = "agents"))]
pub use __second as if_agents;
#[cfg(not(feature = "cluster"))]
pub use __second as if_cluster;
#[cfg(not(feature = "durable"))]
pub use __second as if_durable;
#[cfg(not(feature = "ownership"))]
pub use __second as if_ownership;
#[cfg(not(feature = "services"))]
pub use __second as if_services;
