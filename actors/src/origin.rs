//! The sender of a message, as links need it to keep its order.

use std::thread::{self, ThreadId};

use crate::hooks;
use crate::owned::FencingScope;

tokio::task_local! {
    /// The sender for which this task sends. The signature of a route has no room for it.
    static REPRESENTED: Origin;
}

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
        REPRESENTED.try_get().unwrap_or_else(|_| {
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
    pub(crate) async fn represent(self, send: impl Future<Output = ()>) {
        REPRESENTED.scope(self, send).await;
    }
}
