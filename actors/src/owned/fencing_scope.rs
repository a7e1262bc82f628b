//! Code that an owned actor runs for others, such as the handlers of entities.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use umbel_supervision::__private::contained;

use crate::ask::reply;
use crate::hooks::{self, HookContext};
use crate::live::Origin;
use crate::methods::watchers::Watchers;
use crate::wire::Unanswered;

thread_local! {
    /// The entity that is running on this thread. A link has no other way to know the sender of a message.
    static ENTITY: Cell<Option<u64>> = const { Cell::new(None) };
}

/// The context of an owned actor's entities. Their sends are fenced by the actor's grant, on any task.
/// In all other respects they are not the actor: they may wait for its mailbox, and own no timers.
pub struct FencingScope(HookContext);

impl FencingScope {
    /// Returns the context for the entities of the actor whose hook is running on this thread.
    #[must_use]
    pub fn of_current() -> Option<Self> {
        hooks::with(HookContext::for_entities).map(Self)
    }

    /// Returns the identities of the actor and of its entity, if that is [running](Self::run) on this thread.
    #[must_use]
    pub fn current() -> Option<(u64, u64)> {
        hooks::worker_of_entity().zip(ENTITY.get())
    }

    /// Returns the entity that is running on this thread, also in the start hook of an actor that it starts.
    #[must_use]
    pub fn running() -> Option<u64> {
        ENTITY.get()
    }

    /// Returns the origin of the entity that is running on this thread.
    pub(crate) fn origin() -> Option<Arc<Origin>> {
        hooks::with_any(|it| Some(it.entities.as_ref()?.origin(ENTITY.get()?)))?
    }

    /// Returns the watchers of the entities.
    #[inline]
    #[must_use]
    pub fn watchers(&self) -> &Arc<Watchers> {
        let Some(watchers) = &self.0.entities else { unreachable!("a scope is made for entities") };
        watchers
    }

    /// Calls or polls the code of an entity. Messages keep their order if they come from the same `entity`.
    /// That number is equal on all nodes, because it also names the entity in a cycle of waiting tells.
    ///
    /// # Errors
    /// Returns the text of a panic.
    #[inline]
    pub fn run<R>(&self, entity: u64, code: impl FnOnce() -> R) -> Result<R, String> {
        let outer = ENTITY.replace(Some(entity));
        let result = self.0.enter(|| contained::run(code));
        ENTITY.set(outer);
        result
    }

    /// Drops a message that the actor has taken and no entity has seen. Its callers get `why`.
    pub fn refuse<M>(&self, message: M, why: &'static Unanswered) {
        // A panic in the message's `Drop` changes nothing.
        let _ = self.run(0, || reply::drop_with_reason(why, message));
    }
}

impl fmt::Debug for FencingScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FencingScope")
    }
}
