//! The way in which a supervisor ends a child whose mailbox is not ractor's alone.

use std::time::Duration;

use ractor::ActorCell;

/// The three steps by which a supervisor ends a child, in place of ractor's `stop` and `kill`. Each
/// must lead to the end of the actor.
pub trait Stopper: Send + Sync + 'static {
    /// Asks the child to handle the messages in its mailbox, and then to stop.
    fn drain(&self, actor: &ActorCell);

    /// Asks the child to stop after its current message.
    fn stop(&self, actor: &ActorCell);

    /// Kills the child.
    fn kill(&self, actor: &ActorCell);

    /// Returns the time that a child has beyond the default, because its end has a longer deadline.
    fn extra_time(&self) -> Duration {
        Duration::ZERO
    }
}

/// The reason that ractor reports for a child that its supervisor has stopped.
pub const SHUTDOWN: &str = "shutdown";

/// Returns the part of the time to stop in which an actor drains its mailbox: three quarters. The
/// rest is left for its last hook.
#[must_use]
pub fn time_to_drain(time_to_stop: Duration) -> Duration {
    time_to_stop - time_to_stop / 4
}
