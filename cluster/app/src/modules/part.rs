//! Things that a module owns across its reloads, such as a kind of durable actors.

use std::future::{pending, ready};

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use umbel_services::Failure;

/// The groups in which the parts of a module start. A part may call those of earlier groups from its start on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// The sources of the agents' tools.
    Tools,
    /// The agents.
    Agents,
    /// All other parts, in the order of their registration.
    Other,
}

/// One instance's declaration of something that keeps running while its module is reloaded.
pub trait Part: Send + Sync + 'static {
    /// Returns a name that is unique in the runtime, such as `durable/Room`.
    fn name(&self) -> String;

    /// Returns its place in the order of the start. The parts stop in the reverse order.
    fn rank(&self) -> Rank {
        Rank::Other
    }

    /// Makes the part callable, without taking stored work. If it runs already, this only validates
    /// the declaration, because a reload may be rolled back.
    fn start(&self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Validates what depends on services, once those can be found.
    fn check(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(ready(Ok(())))
    }

    /// Puts this declaration in force, and takes stored work, also after a pause.
    fn serve(&self) -> BoxFuture<'_, ()>;

    /// Waits for the work that began under this declaration, after another one has replaced it.
    fn retired(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    /// Takes no more stored work, and waits for the running work. The wait may be cancelled.
    fn pause(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    /// Stops the part if it runs, and returns one line for each loss. It may be started again.
    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>>;

    /// Waits until the part has failed for good. The module's supervisor then starts it again.
    fn failed(&self) -> BoxFuture<'_, Failure> {
        Box::pin(pending())
    }
}
