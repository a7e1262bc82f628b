//! An entity's access to itself and its node.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::__private::owned::Lease;
use umbel_actors::System;
use umbel_actors::codec::EncodeError;

use super::activation::{Activation, Environment};
use super::{AsyncEntity, Entities};
use crate::entities::instance::{Continuation, Effects};
use crate::entities::timers::{Timer, TimerChange};

/// An entity's access to itself and its node.
pub struct EntityContext<'a, E: AsyncEntity> {
    environment: &'a Environment<E>,
    key: &'a E::Key,
    epoch: u64,
    effects: &'a mut Effects,
}

impl<'a, E: AsyncEntity> EntityContext<'a, E> {
    pub(super) fn new(
        environment: &'a Environment<E>,
        key: &'a E::Key,
        epoch: u64,
        effects: &'a mut Effects,
    ) -> Self {
        Self { environment, key, epoch, effects }
    }

    pub(super) fn prepare(&self, entity: &mut E) {
        if let Some(prepare) = &self.environment.options.prepare {
            prepare(entity);
        }
    }

    /// Returns the node's lease and the shard's, which a loan limits. Work outside the entity's turns needs both.
    #[doc(hidden)]
    #[must_use]
    pub fn leases(&self) -> [Arc<Lease>; 2] {
        self.environment.host.leases(self.epoch)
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
        self.environment.host.system()
    }

    /// Returns the value of [`EntityOptions::with_resources`](super::EntityOptions::with_resources).
    #[must_use]
    pub fn resources(&self) -> &'a E::Resources {
        &self.environment.options.resources
    }

    /// Returns the handle to all entities of this name, on any node.
    #[must_use]
    pub fn entities(&self) -> &'a Entities<E> {
        &self.environment.entities
    }

    /// Sends a message to this entity after `delay`. Replaces the entity's timer of the same name.
    ///
    /// A timer goes along in a planned move, and ends when the entity stops or fails. An entity with
    /// a timer is not passivated.
    pub fn send_after(&mut self, name: impl Into<String>, delay: Duration, message: E::Message) {
        let timer = Timer::once(name.into(), delay, Box::new(message));
        self.effects.timers.get_mut().push(TimerChange::Set(timer));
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
        let timer = Timer::every(name.into(), period, &message)?;
        self.effects.timers.get_mut().push(TimerChange::Set(timer));
        Ok(())
    }

    /// Ends the timer of this name, if there is one. A message that is already in the queue may still run.
    pub fn cancel_timer(&mut self, name: impl Into<String>) {
        self.effects.timers.get_mut().push(TimerChange::Cancel(name.into()));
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
        self.effects.waits.get_mut().push(Box::pin(async move {
            let output = work.await;
            let then: Continuation = Box::new(|entity, effects| {
                let (state, mut context) = Activation::of(entity).split(effects);
                then(state, output, &mut context);
            });
            then
        }));
    }

    /// Ends the entity after this call and its waits. The next message starts it anew.
    pub fn stop(&mut self) {
        self.effects.stops = true;
    }
}

impl<E: AsyncEntity> fmt::Debug for EntityContext<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntityContext").field("epoch", &self.epoch).finish_non_exhaustive()
    }
}
