//! The methods of an address that end its actor, or wait for its end.

use std::any::TypeId;
use std::future::pending;

use futures_util::future::BoxFuture;

use super::sending::Destination;
use super::{Address, Target};
use crate::address::slot::{Slot, SlotHead};
use crate::error::exit::Exit;
use crate::lifecycle::watch::Watch;
use crate::lifecycle::{AnyIncarnation, Request};
use crate::message::Message;
use crate::system::System;
use crate::wire::named::Purpose;
use crate::wire::owned::Location;

impl<M: Message> Address<M> {
    /// Watches the current incarnation of the actor, also one that is starting. Between two
    /// incarnations, watches the next one. The returned future resolves with the reason when that
    /// incarnation has ended, after the messages that it sent have arrived.
    pub fn watch(&self) -> Watch {
        match &self.target {
            Target::Local(slot) => slot.head.watch(),
            Target::Remote(remote) => remote.route.watch(&remote.path),
            Target::Owned(owned) => owned.watch(TypeId::of::<Slot<M>>()),
            Target::Named(named) => named.watch(),
        }
    }

    /// Waits until the actor has ended for good: it will not be restarted.
    ///
    /// For an actor of another node, also returns when the link to that node is lost, or when that
    /// node takes no more watches. For an address that follows a name, returns when this system has
    /// stopped, because until then another actor can take the name.
    pub async fn until_gone(&self) {
        match &self.target {
            Target::Local(slot) => slot.head.until(SlotHead::is_gone).await,
            Target::Remote(_) => {
                while matches!(self.watch().await, Exit::Stopped | Exit::Failed(_) | Exit::Killed) {
                }
            }
            Target::Named(named) => named.system.stopped().await,
            Target::Owned(owned) => {
                let _ =
                    owned.location.subscribe().wait_for(|it| matches!(it, Location::Gone)).await;
            }
        }
    }

    /// Returns a future that waits until the address leads to another holder or instance than now.
    #[doc(hidden)]
    pub fn until_moved(&self) -> BoxFuture<'static, ()> {
        until_moved(self.destination())
    }

    /// Returns whether a hook of the actor is running on this thread.
    pub(crate) fn runs_this_hook(&self) -> bool {
        self.destination().is_own()
    }

    /// Returns the system from which the address sends, if that still exists.
    pub(crate) fn system(&self) -> Option<System> {
        match &self.target {
            Target::Local(slot) => slot.head.system.upgrade(),
            Target::Remote(remote) => remote.route.system().cloned(),
            Target::Owned(owned) => Some(owned.system.clone()),
            Target::Named(named) => Some(named.system.clone()),
        }
    }

    /// Stops the current incarnation of the actor after the current message. The messages in its
    /// mailbox become [dead letters](crate::DeadLetter). A supervisor restarts the actor if it is a
    /// permanent child.
    ///
    /// Returns `false` if there is no incarnation on this node: the actor has ended, or it is on
    /// another node. Send a message to ask an actor of another node to stop.
    pub fn stop(&self) -> bool {
        self.request(Request::Stop)
    }

    /// Closes the mailbox of the current incarnation, which then handles the messages in it and
    /// stops. Returns as [`Address::stop`] does.
    pub fn drain(&self) -> bool {
        self.request(Request::Drain)
    }

    /// Ends the current incarnation at its next `await`, without another hook. A supervisor counts
    /// that as a failure. Returns as [`Address::stop`] does.
    pub fn kill(&self) -> bool {
        self.request(Request::Kill)
    }

    fn request(&self, request: Request) -> bool {
        self.slot().and_then(|slot| slot.incarnation()).map(|it| it.request(request)).is_some()
    }

    /// Returns whether the actor is known to have ended for good. Always `false` for a remote
    /// address.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        match &self.target {
            Target::Local(slot) => slot.head.is_gone(),
            Target::Remote(_) => false,
            Target::Owned(owned) => matches!(owned.get(), Location::Gone),
            Target::Named(named) => named.system.has_stopped(),
        }
    }

    /// Returns whether the actor takes no messages now but may be started again: its current
    /// incarnation has failed or is ending, it is waiting for its restart, or its start has not begun.
    /// In this state [`Address::tell`] waits, and [`Address::try_tell`] returns
    /// [`TellError::Restarting`](crate::TellError::Restarting).
    ///
    /// Always `false` for a remote address: a node's registry does not return an actor that is
    /// restarting.
    #[must_use]
    pub fn is_restarting(&self) -> bool {
        self.slot().is_some_and(|slot| slot.is_restarting())
    }
}

fn until_moved(to: Destination<'_>) -> BoxFuture<'static, ()> {
    match to {
        Destination::Fixed(_) => Box::pin(pending()),
        Destination::Owned(owned) => {
            let epoch = |location: &Location| match location {
                Location::At(placement) => Some(placement.epoch()),
                _ => None,
            };
            let owned = owned.clone();
            let known = epoch(&owned.get());
            Box::pin(async move {
                let is_other = |it: &Location| epoch(it).is_some_and(|it| Some(it) != known);
                let _ = owned.location.subscribe().wait_for(is_other).await;
            })
        }
        Destination::Named(named) => {
            let named = named.clone();
            let known = named.instance(Purpose::Look);
            Box::pin(async move {
                named.other_than(known.as_ref(), Purpose::Look).await;
            })
        }
    }
}
