//! The interface through which plain code runs entities of any type.

use std::any::Any;
use std::num::NonZeroU64;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::sync::ReusableBoxFuture;
use umbel_actors::simple::ActorResult;

use super::host::Host;
use super::key::AnyKey;
use super::message::Next;
use super::method::Method;
use super::timers::TimerChange;

/// An entity of any type that is not [idle](IdleEntities). A panic in its `Drop` does not propagate.
pub(super) trait Instance: Any + Send {
    fn host(&self) -> &Arc<Host>;

    fn key(&self) -> &dyn AnyKey;

    /// Sets `turn` to the handling of a message, and returns its method.
    fn handle(self: Box<Self>, message: Next<'_>, turn: &mut Turn) -> Method;

    /// Calls a hook. All but [`Hook::Start`] need a state.
    fn call<'a>(&'a mut self, hook: Hook, effects: &'a mut Effects) -> BoxFuture<'a, ActorResult>;

    /// Encodes the state. Returns `None` if states do not move.
    fn write(&self) -> Option<Result<Vec<u8>, String>>;

    /// Decodes the state.
    fn read(&mut self, state: &[u8]) -> Result<(), String>;
}

/// The entities of one worker that are between two turns, by their shards. They have no boxes.
pub(super) trait IdleEntities: Any + Send {
    /// Returns the number of entities in all shards.
    fn total(&self) -> usize;

    fn count(&self, shard: u16) -> usize;

    fn has(&self, shard: u16, key: &dyn AnyKey) -> bool;

    /// Adds an entity. `used` is the worker's clock at its last message.
    fn insert(&mut self, shard: u16, entity: Box<dyn Instance>, used: NonZeroU64);

    /// Removes the entities that `is_chosen` selects.
    fn extract(&mut self, shard: u16, epoch: u64, is_chosen: Choose<'_>) -> Vec<Box<dyn Instance>>;

    /// Prepares the entities of a shard again, after a change of the options.
    fn prepare(&mut self, shard: u16);

    /// Gives the current options to a busy entity that is between two turns.
    fn update(&self, entity: &mut dyn Instance);

    /// Frees the memory of removed entities.
    fn shrink(&mut self, shard: u16);

    /// Returns a new entity, which has no state yet.
    fn create(&mut self, key: &dyn AnyKey, epoch: u64) -> Box<dyn Instance>;
}

/// A function that selects entities by their keys and their last uses.
pub(super) type Choose<'a> = &'a mut dyn FnMut(&dyn AnyKey, NonZeroU64) -> bool;

/// One run of an entity's code, in memory that the next one can reuse.
pub(super) type Turn = ReusableBoxFuture<'static, Outcome>;

/// The state of an entity after a turn.
pub(super) enum Outcome {
    Runs(Box<dyn Instance>, Vec<TimerChange>),
    Ended(Parting),
    Failed(String),
}

/// A method of an entity that handles no message.
#[derive(Clone, Copy)]
pub(super) enum Hook {
    Start,
    Arrived,
    Stopped(Parting),
}

/// The requests that an entity has made through its context in one turn.
///
/// The mutexes are never locked. They only make the context `Sync`, so that an `async` method can take it by a
/// shared reference.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) waits: Mutex<Vec<BoxFuture<'static, Continuation>>>,
    pub(super) timers: Mutex<Vec<TimerChange>>,
    pub(super) stops: bool,
}

/// The rest of an entity's work, after a wait.
pub(super) type Continuation = Box<dyn FnOnce(&mut dyn Instance, &mut Effects) + Send>;

/// The reason why an entity could not start. Any error can be returned with `?`.
pub type EntityError = Box<dyn std::error::Error + Send + Sync>;

/// The reason why an entity ends on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Parting {
    /// The entity has called [`EntityContext::stop`](crate::EntityContext::stop).
    Stopped,
    /// The entity had no message for the time of `passivate_after`.
    Idle,
    /// The node has more entities than `entities_max`.
    Evicted,
    /// The entity's shard moves to another node.
    Moving,
    /// The node leaves, and no other node takes the shard.
    Leaving,
}

impl Effects {
    /// Returns whether the turn goes on after its method has returned.
    #[inline]
    pub(super) fn prolong_turn(&mut self) -> bool {
        self.stops || !self.waits.get_mut().is_empty()
    }

    /// Returns the outcome for an entity that still runs.
    #[inline]
    pub(super) fn into_outcome(self, entity: Box<dyn Instance>) -> Outcome {
        Outcome::Runs(entity, self.timers.into_inner())
    }
}
