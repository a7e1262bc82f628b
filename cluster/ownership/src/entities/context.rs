//! An entity's access to itself and its node.

use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use umbel_actors::System;
use umbel_actors::codec::EncodeError;

use super::host::Host;
use super::timers::{Timer, TimerChange};
use super::{AsyncEntity, Entities};

/// The rest of an entity's work, after a wait.
type Continuation<E> = Box<dyn FnOnce(&mut E, &mut EntityContext<'_, E>) + Send>;

/// An entity's access to itself and its node.
pub struct EntityContext<'a, E: AsyncEntity> {
    pub(super) host: &'a Host<E>,
    key: &'a E::Key,
    epoch: u64,
    /// This and `timers` are never locked. They only make the context `Sync`, so that an `async` method can
    /// take it by a shared reference.
    pub(super) waits: Mutex<Vec<BoxFuture<'static, Continuation<E>>>>,
    pub(super) timers: Mutex<Vec<TimerChange<E::Message>>>,
    pub(super) stops: bool,
}

impl<'a, E: AsyncEntity> EntityContext<'a, E> {
    pub(super) fn new(host: &'a Host<E>, key: &'a E::Key, epoch: u64) -> Self {
        Self { host, key, epoch, waits: Mutex::default(), timers: Mutex::default(), stops: false }
    }

    /// Returns the key of the entity.
    #[must_use]
    pub fn key(&self) -> &'a E::Key {
        self.key
    }

    /// Returns the epoch in which the entity runs. It is higher on each later node. Store it with the
    /// entity's data in other systems, so that they can reject the writes of a former holder.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the system of the entity's node.
    #[must_use]
    pub fn system(&self) -> &'a System {
        self.host.system()
    }

    /// Returns the value of [`EntityOptions::with_resources`](super::EntityOptions::with_resources).
    #[must_use]
    pub fn resources(&self) -> &'a E::Resources {
        &self.host.options.resources
    }

    /// Returns the handle to all entities of this name, on any node.
    #[must_use]
    pub fn entities(&self) -> &'a Entities<E> {
        &self.host.entities
    }

    /// Sends a message to this entity after `delay`. Replaces the entity's timer of the same name.
    ///
    /// A timer goes along in a planned move, and ends when the entity stops or fails. An entity with
    /// a timer is not passivated.
    pub fn send_after(&mut self, name: impl Into<String>, delay: Duration, message: E::Message) {
        self.timers.get_mut().push(TimerChange::Set(Timer::once(name.into(), delay, message)));
    }

    /// Sends a copy of a message to this entity in each period, for the first time after one period.
    /// Ticks do not pile up behind a busy entity. In all other respects see [`Self::send_after`].
    ///
    /// # Errors
    /// Copies are made by serde, so this fails if the message contains an `Address` or a `Reply`.
    pub fn send_interval(
        &mut self,
        name: impl Into<String>,
        period: Duration,
        message: E::Message,
    ) -> Result<(), EncodeError> {
        self.timers.get_mut().push(TimerChange::Set(Timer::every(name.into(), period, &message)?));
        Ok(())
    }

    /// Ends the timer of this name, if there is one. A message that is already in the queue stays.
    pub fn cancel_timer(&mut self, name: impl Into<String>) {
        self.timers.get_mut().push(TimerChange::Cancel(name.into()));
    }

    /// Runs `work` after this call, and then passes its result to `then`. The entity handles no message
    /// meanwhile, and all others go on. Several waits of one call run concurrently.
    ///
    /// This is how an [`Entity`](super::Entity) waits. An [`AsyncEntity`] uses `await`.
    pub fn wait<W>(
        &mut self,
        work: W,
        then: impl FnOnce(&mut E, W::Output, &mut EntityContext<'_, E>) + Send + 'static,
    ) where
        W: Future<Output: Send> + Send + 'static,
    {
        self.waits.get_mut().push(Box::pin(async move {
            let output = work.await;
            let then: Continuation<E> = Box::new(|entity, context| then(entity, output, context));
            then
        }));
    }

    /// Ends the entity after this call and its waits. The next message starts it anew.
    pub fn stop(&mut self) {
        self.stops = true;
    }
}

impl<E: AsyncEntity> fmt::Debug for EntityContext<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntityContext").field("epoch", &self.epoch).finish_non_exhaustive()
    }
}
