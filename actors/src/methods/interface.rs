//! The traits that describe an actor's methods.

use super::inspection::ErrorReport;
use super::watchers::Access;
use super::{AnswerOf, Encoding, ErrorClass, Invocation, Responder, Returns, Target};
use crate::mailbox::caller::Caller;
use crate::simple::ActorResult;

/// The methods that a handle can call. `#[umbel::actor]` implements it for the type of an `impl` block,
/// or for the handle of a trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no methods that a handle can call",
    note = "write `#[umbel::actor]` above its `impl` block, or above the trait"
)]
pub trait Interface: Sized + 'static {
    /// The name by which other nodes know the interface.
    const NAME: &'static str;

    /// The names of the methods in logs and metrics, such as `Account::withdraw`.
    const METHODS: &'static [&'static str];

    /// The encoding of calls for other nodes.
    const ENCODING: Encoding<Self> = Encoding::LOCAL;

    /// True if all calls take a route, so that the handle need not compile the code of an address.
    #[doc(hidden)]
    const IS_ALWAYS_ROUTED: bool = false;

    /// An enum with a variant for each method, which holds its arguments and a [`Responder`].
    type Calls: Send + 'static;

    /// The handle.
    type Handle: From<Target<Self>> + AsRef<Target<Self>> + Clone + Send + Sync + 'static;

    /// Returns the [index](Method::INDEX) of a call's method.
    fn index(call: &Self::Calls) -> usize;

    /// Returns the caller of a method that [takes its reply](Method::TAKES_REPLY).
    #[doc(hidden)]
    fn caller_of_call(_: &Self::Calls) -> Option<Caller> {
        None
    }

    /// Returns the meaning of a call for the watches of its actor.
    #[doc(hidden)]
    #[inline]
    fn access_of_call(_: &Self::Calls) -> Access<'_> {
        Access::Changes
    }
}

/// The way from a trait to its interface, implemented for `dyn Trait`. That type is not the interface
/// itself: it has a lifetime, so the compiler could not prove that a future with its calls is `Send`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an interface",
    note = "write `#[umbel::actor]` above the trait, too"
)]
pub trait Declares {
    /// The interface.
    type Interface: Interface;
}

/// The arguments of one method of the interface `A`.
pub trait Method<A: Interface>: Sized + Send + 'static {
    /// The name by which other nodes, services and models know the method.
    const NAME: &'static str;

    /// The position of the method in [`Interface::METHODS`].
    const INDEX: usize;

    /// True if the method gets the [`Reply`](crate::Reply), and answers by itself.
    const TAKES_REPLY: bool = false;

    /// True if the method cannot change the state, so that it can be watched.
    #[doc(hidden)]
    const ONLY_READS: bool = false;

    /// True if the method takes `&self`, is not `async` and has no context. A durable actor may then run it again.
    #[doc(hidden)]
    const IS_PURE_READ: bool = false;

    /// The kind of its answer: a [`Value`](super::Value), or a [`Fallible`](super::Fallible) one.
    type Returns: Returns;

    /// Creates the variant of this method.
    fn call(self, responder: Responder<A, Self>) -> A::Calls;

    /// Returns the class of the error in an answer, if its type [states](super::Classify) one.
    #[inline]
    fn error_class(_: &AnswerOf<A, Self>) -> Option<ErrorClass> {
        None
    }

    /// Returns the error in an answer. The attribute also finds that of a `Result` with another name.
    #[doc(hidden)]
    fn error_in(answer: AnswerOf<A, Self>) -> Option<ErrorReport> {
        Self::Returns::split(answer).err().map(|why| ErrorReport::new(&why))
    }
}

/// The way from a call to its method, for actors of the type `T` with a context of the type `C`.
#[diagnostic::on_unimplemented(
    message = "`{T}` cannot run the methods of `{Self}` in this place",
    note = "a method that takes a `Context` runs only in an actor, and not in an entity"
)]
pub trait Dispatch<T, C>: Interface {
    /// Runs the method, and answers its caller.
    fn dispatch(
        actor: &mut T,
        call: Invocation<Self>,
        context: &mut C,
    ) -> impl Future<Output = ActorResult> + Send;
}
