//! The calls of an entity's methods.

use std::any::Any;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use umbel_actors::simple::ActorResult;
use umbel_actors::supervision::__private::contained::{self, Contained};
use umbel_actors::{DeadLetterReason, Exit, Message};

use super::{AsyncEntity, Entities, EntityContext, EntityOptions};
use crate::entities::host::Host;
use crate::entities::instance::{Effects, Hook, Instance, Outcome, Turn};
use crate::entities::key::AnyKey;
use crate::entities::message::{BoxedMessage, Next};
use crate::entities::method::Method;
use crate::entities::state::NO_CODEC;
use crate::entities::turn;

/// The memory of unused activations from which a worker keeps no further one.
const SPARE_BYTES_MAX: usize = 64 << 10;

const ONE_TYPE: &str = "a worker runs one type of entities";

const STARTED: &str = "an entity has a state after its start";

const UNTAKEN: &str = "a turn takes its message and its entity once";

/// An entity that is not idle, with everything that its context needs.
pub(in crate::entities) struct Activation<E: AsyncEntity> {
    environment: Arc<Environment<E>>,
    key: Contained<E::Key>,
    epoch: u64,
    state: Option<Contained<E>>,
    /// True if the box waits for its next use, and so stands for no entity.
    is_spare: bool,
}

/// A message with its entity. A turn can wait before its handler begins. If it is cancelled then, the message is
/// refused as one in the queue is, so its callers know that it was not handled.
struct Delivery<E: AsyncEntity> {
    entity: Option<Box<Activation<E>>>,
    /// `None` once the handler has it.
    message: Option<E::Message>,
}

/// The values that all entities of one worker share.
pub(in crate::entities) struct Environment<E: AsyncEntity> {
    pub(in crate::entities) host: Arc<Host>,
    pub(in crate::entities) entities: Entities<E>,
    pub(in crate::entities) options: EntityOptions<E>,
    /// Shows that these options are in use.
    pub(in crate::entities) _user: watch::Receiver<()>,
}

/// The source of a worker's activations. It reuses their boxes, so that a turn needs no allocation.
pub(in crate::entities) struct Activator<E: AsyncEntity> {
    environment: Arc<Environment<E>>,
    #[allow(clippy::vec_box, reason = "the boxes are what is reused")]
    spares: Vec<Box<Activation<E>>>,
}

impl<E: AsyncEntity> Activation<E> {
    pub(super) fn of(entity: &mut dyn Instance) -> &mut Self {
        <dyn Any>::downcast_mut(entity).expect(ONE_TYPE)
    }

    /// Returns the two arguments of a method.
    #[inline]
    pub(super) fn split<'a>(
        &'a mut self,
        effects: &'a mut Effects,
    ) -> (&'a mut E, EntityContext<'a, E>) {
        let context = EntityContext::<E>::new(&self.environment, &self.key, self.epoch, effects);
        (self.state.as_mut().expect(STARTED), context)
    }

    /// Has the entity handle a message.
    #[inline]
    pub(in crate::entities) fn run(
        self: Box<Self>,
        message: E::Message,
    ) -> impl Future<Output = Outcome> + Send {
        Delivery { entity: Some(self), message: Some(message) }.run()
    }
}

impl<E: AsyncEntity> Delivery<E> {
    async fn run(mut self) -> Outcome {
        let mut effects = Effects::default();
        let Activation { environment, key, epoch, state, .. } =
            &mut **self.entity.as_mut().expect(UNTAKEN);
        let message = &mut self.message;
        let mut context = EntityContext::<E>::new(environment, key, *epoch, &mut effects);
        let evaluation = {
            let host = &environment.host;
            let watchers = host.scope.watchers();
            let access = E::Message::access_of_message(message.as_ref().expect(UNTAKEN));
            access
                .concerns(Some(watchers))
                .then(|| watchers.begin(host.identity(&**key).0, access))
                .flatten()
        };
        let result = {
            let mut turn = pin!(umbel_actors::__simulated!(
                lazy: About::of::<E>(
                    format!("{}/{}", environment.host.name(), key.describe()),
                    umbel_actors::__private::methods::name_of(message.as_ref().expect(UNTAKEN)),
                ),
                state.as_mut().expect(STARTED).handle(message.take().expect(UNTAKEN), &mut context)
            ));
            poll_fn(move |cx| match &evaluation {
                Some(it) if const { !E::Message::METHOD_NAMES.is_empty() } => {
                    it.poll(turn.as_mut(), cx)
                }
                _ => turn.as_mut().poll(cx),
            })
            .await
        };
        let entity = self.entity.take().expect(UNTAKEN);
        if result.is_ok() && !effects.prolong_turn() {
            return effects.into_outcome(entity);
        }
        turn::conclude(entity, result, effects).await
    }
}

impl<E: AsyncEntity> Drop for Delivery<E> {
    #[inline]
    fn drop(&mut self) {
        if let (Some(entity), Some(message)) = (&self.entity, self.message.take()) {
            let why = DeadLetterReason::Unread(Exit::Killed);
            entity.environment.host.refuse(&*entity.key, [Box::new(message) as BoxedMessage], why);
        }
    }
}

/// Every state that ends on this node, or moves away, is dropped in an activation.
impl<E: AsyncEntity> Drop for Activation<E> {
    fn drop(&mut self) {
        if !self.is_spare {
            self.environment.host.notify_end(&*self.key, &Ok(()));
        }
    }
}

impl<E: AsyncEntity> Instance for Activation<E> {
    fn host(&self) -> &Arc<Host> {
        &self.environment.host
    }

    fn key(&self) -> &dyn AnyKey {
        &*self.key
    }

    fn handle(self: Box<Self>, message: Next<'_>, turn: &mut Turn) -> Method {
        let message: E::Message = message.take();
        let method = Method::of(&message);
        turn.set(self.run(message));
        method
    }

    fn call<'a>(&'a mut self, hook: Hook, effects: &'a mut Effects) -> BoxFuture<'a, ActorResult> {
        let Self { environment, key, epoch, state, .. } = self;
        if let Hook::Stopped(_) = hook {
            // The hook may close the source of a stream, which must not look complete.
            environment.host.notify_end(&**key, &Ok(()));
        }
        let mut context = EntityContext::<E>::new(environment, key, *epoch, effects);
        Box::pin(async move {
            match hook {
                Hook::Start => {
                    *state = Some(Contained::new(E::start(&mut context).await?));
                    Ok(())
                }
                Hook::Arrived => {
                    let state = state.as_mut().expect(STARTED);
                    context.prepare(state);
                    state.arrived(&mut context).await
                }
                Hook::Stopped(why) => {
                    state.as_mut().expect(STARTED).stopped(why, &mut context).await
                }
            }
        })
    }

    fn write(&self) -> Option<Result<Vec<u8>, String>> {
        let codec = self.environment.options.codec.as_ref()?;
        Some((codec.write)(self.state.as_ref()?))
    }

    fn read(&mut self, state: &[u8]) -> Result<(), String> {
        let codec = self.environment.options.codec.as_ref().ok_or(NO_CODEC)?;
        self.state = Some(Contained::new((codec.read)(state)?));
        Ok(())
    }
}

impl<E: AsyncEntity> Activator<E> {
    pub(in crate::entities) fn new(environment: Environment<E>) -> Self {
        Self { environment: Arc::new(environment), spares: Vec::new() }
    }

    #[inline]
    pub(in crate::entities) fn activate(
        &mut self,
        key: E::Key,
        epoch: u64,
        state: Option<E>,
    ) -> Box<Activation<E>> {
        let key = Contained::new(key);
        let state = state.map(Contained::new);
        let Some(mut spare) = self.spares.pop() else {
            return Box::new(Activation {
                environment: self.environment.clone(),
                key,
                epoch,
                state,
                is_spare: false,
            });
        };
        spare.key = key;
        spare.epoch = epoch;
        spare.state = state;
        spare.is_spare = false;
        spare
    }

    /// Sets the options of all later turns.
    pub(in crate::entities) fn revise(
        &mut self,
        options: EntityOptions<E>,
        user: watch::Receiver<()>,
    ) {
        let host = self.environment.host.clone();
        let entities = self.environment.entities.clone();
        // The new options prepare each entity before its next turn.
        host.scope.watchers().change_all();
        *self = Self::new(Environment { host, entities, options, _user: user });
    }

    /// Gives the current options to an entity whose last turn had others.
    pub(in crate::entities) fn update(&self, entity: &mut dyn Instance) {
        let entity = Activation::<E>::of(entity);
        if !Arc::ptr_eq(&entity.environment, &self.environment) {
            entity.environment = self.environment.clone();
            self.prepare(entity.state.as_deref_mut().into_iter());
        }
    }

    /// Prepares running entities with the current options. They keep their states after a panic.
    pub(in crate::entities) fn prepare<'a>(&self, states: impl Iterator<Item = &'a mut E>) {
        let Some(prepare) = &self.environment.options.prepare else { return };
        if let Some(why) = states.filter_map(|it| contained::run(|| prepare(it)).err()).last() {
            let entities = self.environment.host.name();
            tracing::error!(target: "umbel", entities, why, "`prepare` has failed for running entities");
        }
    }

    /// Returns the state of an entity that becomes idle.
    #[inline]
    pub(in crate::entities) fn deactivate(&mut self, entity: Box<dyn Instance>) -> E {
        let mut spare: Box<Activation<E>> = <Box<dyn Any>>::downcast(entity).expect(ONE_TYPE);
        let state = spare.state.take().expect(STARTED).into_inner();
        spare.is_spare = true;
        if self.spares.len() * size_of::<Activation<E>>() < SPARE_BYTES_MAX {
            self.spares.push(spare);
        }
        state
    }
}
