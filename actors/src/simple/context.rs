use std::fmt;
use std::time::Duration;

use ractor::ActorCell;

use super::Actor;
use crate::address::Address;
use crate::message::Message;
use crate::system::{Children, SpawnError, SpawnOptions, System};
use crate::timer::Timer;
use crate::watch::Exit;

/// An actor's access to itself and its system, in its hooks.
///
/// Timers, watches, pending work and children that are started here end with this incarnation of the actor.
pub struct Context<A: Actor> {
    address: Address<A::Message>,
    system: System,
    pub(super) children: Children,
}

impl<A: Actor> Context<A> {
    pub(super) fn new(address: Address<A::Message>, system: System, cell: ActorCell) -> Self {
        Self { address, system, children: Children::of(cell) }
    }

    /// Returns the actor's own address.
    #[must_use]
    pub fn address(&self) -> &Address<A::Message> {
        &self.address
    }

    /// Returns the system that the actor runs in.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.system
    }

    /// Returns the epoch of an actor that the cluster owns, such as a singleton, and of its
    /// children. Returns `None` for all other actors.
    ///
    /// Each later holder of the name has a higher epoch. Pass it to other systems, so that they can
    /// reject the writes of a former holder.
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        self.address.epoch()
    }

    /// Stops the actor when the current hook has returned. It handles no further message.
    ///
    /// A supervisor restarts a permanent child after this, and counts the restart.
    pub fn stop(&self) {
        self.address.stop();
    }

    /// Sends `message` to the actor itself after `delay`. [`System::send_after`] sends to any actor.
    pub fn send_after(&self, delay: Duration, message: A::Message) -> Timer {
        self.system.send_after(delay, &self.address, message)
    }

    /// Sends a message to the actor itself every `period`, the first one after one period.
    ///
    /// A message for which the mailbox has no room becomes a [dead letter](crate::DeadLetter).
    pub fn send_interval(
        &self,
        period: Duration,
        message: impl FnMut() -> A::Message + Send + 'static,
    ) -> Timer {
        self.system.send_interval(period, &self.address, message)
    }

    /// Sends a message to the actor itself when the current incarnation of `other` has ended.
    pub fn watch<M: Message>(
        &self,
        other: &Address<M>,
        message: impl FnOnce(Exit) -> A::Message + Send + 'static,
    ) {
        self.pipe_to_self(other.watch(), message);
    }

    /// Runs `work` beside the actor, and sends its result to the actor as a message.
    ///
    /// The actor handles other messages meanwhile. `work` is cancelled when the actor ends.
    pub fn pipe_to_self<W>(
        &self,
        work: W,
        message: impl FnOnce(W::Output) -> A::Message + Send + 'static,
    ) where
        W: Future + Send + 'static,
        W::Output: Send,
    {
        let myself = self.address.clone();
        self.system.run_for(&self.address, async move {
            // An error means that the actor has ended.
            let _ = myself.tell(message(work.await)).await;
        });
    }

    /// Starts an actor as a child of this one.
    ///
    /// The child is stopped before this actor's [`stopped`](Actor::stopped) is called, and killed if this actor
    /// fails. If the child ends earlier, this actor goes on; [`watch`](Self::watch) notifies it.
    ///
    /// # Errors
    /// [`SpawnError`]: the child was not started, and nothing of it remains.
    pub async fn start<B: Actor>(&self, child: B) -> Result<Address<B::Message>, SpawnError> {
        let parent = self.children.parent().await?;
        self.system.start_under(parent, SpawnOptions::default(), child).await
    }
}

impl<A: Actor> fmt::Debug for Context<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Context").field(&self.address).finish()
    }
}
