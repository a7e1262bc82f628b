//! The sender of a message, as links need it to keep its order.

use std::future::poll_fn;
use std::thread::{self, ThreadId};

use futures_util::future::BoxFuture;

use crate::lifecycle::current::Current;
use crate::lifecycle::hooks;
use crate::wire::owned::FencingScope;

/// The sender of a message. Actors and entities change their tasks: `started` runs on the task that starts
/// the actor, and a turn begins on its worker's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Origin {
    caller: Caller,
    /// The id of the actor whose hook sends.
    actor: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Caller {
    Actor(u64),
    Entity(u64),
    Task(tokio::task::Id),
    Thread(ThreadId),
}

impl Origin {
    /// Returns the sender that is running on this thread.
    #[must_use]
    pub fn current() -> Self {
        let held_back = Current::with(|current| match current {
            Current::HeldBack(sender) => Some(*sender),
            _ => None,
        });
        held_back.unwrap_or_else(|| {
            let caller = FencingScope::running()
                .map(Caller::Entity)
                .or_else(|| tokio::task::try_id().map(Caller::Task))
                .unwrap_or_else(|| Caller::Thread(thread::current().id()));
            Self { caller, actor: hooks::with(|hook| hook.slot.head().id) }
        })
    }

    /// Returns a value that is the same for all messages of this sender, as the key of a map.
    #[must_use]
    pub fn identity(self) -> Self {
        Self { caller: self.actor.map_or(self.caller, Caller::Actor), ..self }
    }

    /// Returns whether the messages of both must arrive in the order in which they were sent.
    #[must_use]
    pub fn is_ordered_with(&self, other: &Self) -> bool {
        self.caller == other.caller || (self.actor.is_some() && self.actor == other.actor)
    }

    /// Lets another task send a message of this sender.
    pub(crate) async fn represent(self, mut send: BoxFuture<'_, ()>) {
        let current = Current::HeldBack(self);
        poll_fn(|cx| current.enter(|| send.as_mut().poll(cx))).await;
    }
}
