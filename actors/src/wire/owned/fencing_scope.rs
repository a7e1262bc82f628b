//! Code that an owned actor runs for others, such as the handlers of entities.

use std::fmt;
use std::sync::Arc;

use umbel_supervision::__private::contained;

use crate::lifecycle::current::Current;
use crate::lifecycle::hooks::{self, HookContext};
use crate::message::ask::reply;
use crate::methods::watchers::Watchers;
use crate::wire::Unanswered;

/// The context of an owned actor's entities. Their sends are fenced by the actor's grant, on any task.
/// In all other respects they are not the actor: they may wait for its mailbox, and own no timers.
///
/// Each task that polls entities has its own clone.
#[derive(Clone)]
pub struct FencingScope(Current);

impl FencingScope {
    /// Returns the context for the entities of the actor whose hook is running on this thread.
    #[must_use]
    pub fn of_current() -> Option<Self> {
        let worker = Arc::new(hooks::with(HookContext::clone)?);
        Some(Self(Current::Entity { id: 0, worker, watchers: Arc::default() }))
    }

    /// Returns the entity that is running on this thread, also in the start hook of an actor that it starts.
    #[must_use]
    pub fn running() -> Option<u64> {
        Current::with(|current| match current {
            Current::Entity { id, .. } => Some(*id),
            Current::Hook(hook) => hook.waiting_entity(),
            _ => None,
        })
    }

    /// Returns the watchers of the entities.
    #[inline]
    #[must_use]
    pub fn watchers(&self) -> &Arc<Watchers> {
        let Current::Entity { watchers, .. } = &self.0 else {
            unreachable!("a scope is made for entities")
        };
        watchers
    }

    /// Calls or polls the code of an entity. Messages keep their order if they come from the same `entity`.
    /// That number is equal on all nodes, because it also names the entity in a cycle of waiting tells.
    ///
    /// # Errors
    /// Returns the text of a panic.
    #[inline]
    pub fn run<R>(&mut self, entity: u64, code: impl FnOnce() -> R) -> Result<R, String> {
        if let Current::Entity { id, .. } = &mut self.0 {
            *id = entity;
        }
        self.watchers().track_poll(entity, || self.0.enter(|| contained::run(code)))
    }

    /// Drops a message that the actor has taken and no entity has seen. Its callers get `why`.
    pub fn refuse<M>(&self, message: M, why: &'static Unanswered) {
        // A panic in the message's `Drop` changes nothing.
        let _ = self.clone().run(0, || reply::drop_with_reason(why, message));
    }
}

impl fmt::Debug for FencingScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FencingScope")
    }
}
