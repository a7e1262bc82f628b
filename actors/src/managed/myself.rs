//! The address and the system of an actor of ractor's trait.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use ractor::ActorRef;

use crate::address::Address;
use crate::lifecycle::hooks::{self, HookContext};
use crate::lifecycle::timer::Timer;
use crate::message::Message;
use crate::system::System;

/// Access to an actor's own address and system, through the `ActorRef` that ractor passes to its
/// hooks.
///
/// `pre_start` and `post_start` run again after each restart. Some of what they start ends with the
/// incarnation: a [timer](crate::Timer) to the actor itself, and a
/// [`Subscription`](crate::Subscription) or a [`Forwarding`](crate::Forwarding) that is kept in the
/// actor's state. A task that they spawn continues. End it when [`Address::watch`] of the actor
/// itself resolves, or keep its `AbortHandle` in the state and abort it on drop.
///
/// ```
/// use umbel::actors::Myself;
/// use umbel::ractor::{Actor, ActorProcessingErr, ActorRef};
/// use umbel::{Address, Message};
///
/// #[derive(Message)]
/// struct Tick;
/// struct Clockwork;
///
/// impl Actor for Clockwork {
///     type Msg = Tick;
///     type State = Address<Tick>;
///     type Arguments = ();
///     async fn pre_start(
///         &self,
///         myself: ActorRef<Tick>,
///         _: (),
///     ) -> Result<Address<Tick>, ActorProcessingErr> {
///         println!("started in system {}", myself.system().name());
///         myself.tell_after(std::time::Duration::from_secs(1), Tick);
///         Ok(myself.address())
///     }
/// }
/// ```
pub trait Myself<M: Message> {
    /// Returns the actor's own address.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks. Pass the address to a task that a hook spawns.
    fn address(&self) -> Address<M>;

    /// Returns the actor's system.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks. Pass the system to a task that a hook spawns.
    fn system(&self) -> System;

    /// Returns the actor's own address, or `None` outside its own hooks.
    fn try_address(&self) -> Option<Address<M>>;

    /// Returns the actor's system, or `None` outside its own hooks.
    fn try_system(&self) -> Option<System>;

    /// Returns the epoch of an actor that the cluster owns: see
    /// [`Context::epoch`](crate::simple::Context::epoch). Returns `None` outside its own hooks.
    fn epoch(&self) -> Option<u64> {
        self.try_address()?.epoch()
    }

    /// Sends `message` to the actor itself after `delay`, as [`System::send_after`] does.
    ///
    /// ractor's own `send_after` ignores the capacity of the mailbox.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks.
    fn tell_after(&self, delay: Duration, message: M) -> Timer {
        self.system().send_after(delay, &self.address(), message)
    }

    /// Sends a message to the actor itself every `period`, as [`System::send_interval`] does.
    ///
    /// ractor's own `send_interval` ignores the capacity of the mailbox.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks.
    fn tell_interval(&self, period: Duration, message: impl FnMut() -> M + Send + 'static) -> Timer
    where
        Self: Sized,
    {
        self.system().send_interval(period, &self.address(), message)
    }
}

const OUTSIDE: &str = "an actor's own address and system are known in its own hooks only: \
     get them there and hand them to the task that needs them";

impl<M: Message> Myself<M> for ActorRef<M> {
    fn address(&self) -> Address<M> {
        self.try_address().expect(OUTSIDE)
    }

    fn system(&self) -> System {
        self.try_system().expect(OUTSIDE)
    }

    fn try_address(&self) -> Option<Address<M>> {
        let slot: Arc<dyn Any + Send + Sync> = within_own(self, |own| own.slot.clone())?;
        slot.downcast().ok().map(Address::local)
    }

    fn try_system(&self) -> Option<System> {
        within_own(self, |own| own.system.clone())
    }
}

fn within_own<M, R>(myself: &ActorRef<M>, work: impl FnOnce(&HookContext) -> R) -> Option<R> {
    hooks::with(|current| (current.cell().get_id() == myself.get_id()).then(|| work(current)))?
}
