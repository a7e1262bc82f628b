//! Actors whose state is `self`, and their context.
//!
//! `#[umbel::actor]` implements the trait [`Actor`] for a type with [methods](crate::methods). Implement it
//! by hand for an actor that treats its messages as data:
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
//! Such an actor runs on a task of its own. It has the same addresses, supervisors, traces and simulation as
//! one that implements [`ractor::Actor`], and both kinds can be mixed. Use ractor's trait to
//! handle ractor's supervision events.
//!
//! # Restarts
//! A supervisor needs a closure that makes the actor anew: declare it by
//! [`System::supervised`](crate::System::supervised).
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
//! # The life cycle
//! The mailbox takes messages from the first line of [`Actor::started`]. After a [`drain`](crate::Address::drain),
//! the actor handles the messages in it, and after a [`stop`](crate::Address::stop) only the current one. Then its
//! children stop, and [`Actor::stopped`] runs. A [`kill`](crate::Address::kill) takes effect at the next `await`.
//! Watchers and the supervisor learn of the end when the actor, its children and its tasks were dropped.

mod cell;
mod children;
mod context;
mod inbox;
mod on_thread;
mod pipe;
mod pool;
mod running;
mod start;
mod stash;
mod stream;

use std::future::ready;
use std::num::NonZeroUsize;

use ractor::ActorProcessingErr;

pub use self::children::RestartPolicy;
pub use self::context::Context;
pub use self::on_thread::OnThread;
pub use self::pool::Pool;
use crate::message::Message;

/// A size of batches that suits most actors of ractor's trait. See
/// [`SpawnOptions::throughput`](crate::SpawnOptions::throughput).
pub const BATCH_MAX: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

/// The result of an actor's hook. Any error can be returned with `?`.
pub type ActorResult = Result<(), ActorProcessingErr>;

/// An actor whose state is `self`. See the [module](self) for an example.
///
/// An error or a panic in a hook ends the actor. Its supervisor, if it has one, starts a new one.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an actor",
    note = "write `#[umbel::actor]` above the `impl` block with its methods, also if that implements a trait",
    note = "for messages that are written by hand, implement `Actor`"
)]
pub trait Actor: Sized + Send + 'static {
    /// The messages that the actor handles.
    type Message: Message;

    /// True if the actor drains its mailbox and stops when its last address is dropped. By default it
    /// runs until it is stopped.
    ///
    /// Its own context, its timers and a [`WeakAddress`](crate::WeakAddress) do not count. An actor
    /// that is restarted, or whose address has reached a node's registry or another node, runs on.
    const STOPS_WITH_LAST_ADDRESS: bool = false;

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

    /// Cleans up after an error or a panic in `started`, `handle` or a task of the actor. Not called
    /// after a kill, or after an error in `stopped`. It has 4 s.
    ///
    /// The failure may have left `self` half changed. [`Context::take_unread`] recovers the messages
    /// that the actor has not handled.
    fn failed(
        &mut self,
        why: &str,
        context: &mut Context<Self>,
    ) -> impl Future<Output = ActorResult> + Send {
        let _ = (why, context);
        ready(Ok(()))
    }
}
