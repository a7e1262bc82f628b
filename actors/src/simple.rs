//! The simplest way to write an actor: its state is `self`.
//!
//! ```
//! use umbel::{Actor, ActorResult, Context, Message, Reply, System};
//!
//! #[derive(Message)]
//! struct Hello(String, Reply<String>);
//!
//! struct Greeter(u64);
//!
//! impl Actor for Greeter {
//!     type Message = Hello;
//!
//!     async fn handle(&mut self, Hello(name, reply): Hello, _: &mut Context<Self>) -> ActorResult {
//!         self.0 += 1;
//!         reply.send(format!("hello {name}, you are #{}", self.0));
//!         Ok(())
//!     }
//! }
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let greeter = System::new("hello").start(Greeter(0)).await?;
//! let answer = greeter.ask(|reply| Hello("Ada".into(), reply)).await?;
//! assert_eq!(answer, "hello Ada, you are #1");
//! # Ok(())
//! # }
//! ```
//!
//! Such an actor is a ractor actor inside. It has the same addresses, supervisors, traces and simulation as
//! one that implements [`ractor::Actor`], and both kinds can be mixed. Use ractor's trait for
//! full control, for example to handle ractor's supervision events or raw casts.
//!
//! # Restarts
//! A supervisor needs a closure that makes the actor anew: declare it by [`System::supervised`].
//!
//! ```
//! # use umbel::{Actor, ActorResult, Context, Message, System};
//! use umbel::{Strategy, Supervisor};
//! # #[derive(Message)] struct Tick;
//! # #[derive(Default)] struct Clock;
//! # impl Actor for Clock {
//! #     type Message = Tick;
//! #     async fn handle(&mut self, _: Tick, _: &mut Context<Self>) -> ActorResult { Ok(()) }
//! # }
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let system = System::new("shop");
//! let clock = system.supervised("clock", Clock::default);
//! let address = clock.handle().clone(); // stays valid after restarts
//! system.supervise(Supervisor::new("clocks", Strategy::OneForOne).child(clock)).await?;
//! address.tell(Tick).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Batches
//! An actor of this kind handles up to [`BATCH_MAX`] waiting messages before ractor's loop runs again, which is
//! two to five times as fast. This changes nothing else. After [`Context::stop`],
//! [`Address::stop`], a stop by the supervisor, a shutdown of the system or ractor's `drain`, the actor
//! handles no message but the current one. A kill takes effect at the next `await`.

mod adapter;
mod context;

use std::future::ready;
use std::num::NonZeroUsize;

use ractor::ActorProcessingErr;
use umbel_supervision::ChildSpec;

pub use self::context::Context;
use crate::address::Address;
use crate::kind::Adapter;
use crate::message::Message;
use crate::system::{ChildOptions, Parent, SpawnError, SpawnOptions, System};

/// Maximum number of messages that an actor of this kind handles in a row, unless
/// [`SpawnOptions::throughput`] or [`SystemBuilder::throughput`](crate::SystemBuilder::throughput) is set.
pub const BATCH_MAX: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

/// The result of an actor's hook. Any error can be returned with `?`.
pub type ActorResult = Result<(), ActorProcessingErr>;

/// An actor whose state is `self`. See the [module](self) for an example.
///
/// An error or a panic in a hook ends the actor. Its supervisor, if it has one, starts a new one.
pub trait Actor: Sized + Send + 'static {
    /// The messages that the actor handles.
    type Message: Message;

    /// Handles a message.
    fn handle(
        &mut self,
        message: Self::Message,
        context: &mut Context<Self>,
    ) -> impl Future<Output = ActorResult> + Send;

    /// Prepares the actor, before it handles its first message. The actor has started when this returns.
    fn started(&mut self, context: &mut Context<Self>) -> impl Future<Output = ActorResult> + Send {
        let _ = context;
        ready(Ok(()))
    }

    /// Cleans up after the actor was stopped and its children have ended. Not called after a failure or a kill.
    fn stopped(&mut self, context: &mut Context<Self>) -> impl Future<Output = ActorResult> + Send {
        let _ = context;
        ready(Ok(()))
    }
}

impl System {
    /// Starts an actor without a supervisor. It is stopped when the system shuts down.
    ///
    /// # Errors
    /// [`SpawnError`]: the actor was not started, and nothing of it remains.
    pub async fn start<A: Actor>(&self, actor: A) -> Result<Address<A::Message>, SpawnError> {
        self.start_under(&self.root(), SpawnOptions::default(), actor).await
    }

    /// Starts an actor as [`System::start`] does, with options.
    ///
    /// # Errors
    /// [`SpawnError`]: the actor was not started, and nothing of it remains.
    pub async fn start_with<A: Actor>(
        &self,
        options: SpawnOptions,
        actor: A,
    ) -> Result<Address<A::Message>, SpawnError> {
        self.start_under(&self.root(), options, actor).await
    }

    /// Starts an actor as a child of `parent`. Not an `async fn`, which would copy a large future once more.
    fn start_under<A: Actor>(
        &self,
        parent: &Parent,
        mut options: SpawnOptions,
        actor: A,
    ) -> impl Future<Output = Result<Address<A::Message>, SpawnError>> {
        options.throughput = self.throughput_or(options.throughput, BATCH_MAX);
        self.spawn_under(parent, options, Adapter::new(), Box::new(actor))
    }

    /// Declares an actor for a [`Supervisor`](crate::Supervisor), under a name that is unique in the system.
    ///
    /// `make` is called for every start. The returned declaration contains the actor's
    /// [address](ChildSpec::handle), which stays valid after restarts. If the name is taken, the child does not
    /// start, and the supervisor reports it.
    // Not an overload of `child`: a closure for that could then no longer coerce the arguments that it
    // returns, such as an `Arc<T>` to an `Arc<dyn Trait>`.
    #[doc(alias = "child")]
    pub fn supervised<A: Actor>(
        &self,
        name: impl Into<String>,
        make: impl Fn() -> A + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Message>> {
        self.supervised_with(name, ChildOptions::default(), make)
    }

    /// Declares an actor as [`System::supervised`] does, with options.
    pub fn supervised_with<A: Actor>(
        &self,
        name: impl Into<String>,
        mut options: ChildOptions,
        make: impl Fn() -> A + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Message>> {
        options.throughput = self.throughput_or(options.throughput, BATCH_MAX);
        self.child_with(name, options, move || (Adapter::new(), Box::new(make())))
    }
}
