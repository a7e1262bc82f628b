//! Registering actors, and finding them by name and tag from any node.

mod actor;
mod discovery;
mod feed;
mod followed;
mod health;
mod instance;
mod live_instances;
mod lost;
mod pick;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use umbel_actors::{Address, Message, RemoteMessage};
use umbel_derive::DebugAsDisplay;

pub(crate) use self::actor::RegistryTree;
pub use self::discovery::{Change, Changes, Discovery};
pub(crate) use self::feed::Watchers;
pub(crate) use self::followed::FollowedNames;
pub(crate) use self::health::CheckedActors;
use self::health::Registration;
pub use self::health::{CustomCheck, HealthCheck};
pub use self::instance::Instance;
pub(crate) use self::lost::LostEntries;
pub use self::pick::{ByKey, Candidate, LeastLoaded, LocalFirst, Pick, Random, RoundRobin};
use crate::context::NodeContext;
use crate::lane::LaneHost;
use crate::node::Node;
pub use crate::protocol::{
    Bounded, Detail, Entry, EntryError, EntryName, Health, HealthConfig, HealthConfigError, Load,
    Query, RegisteredView, RegistryView, SchemaName, Tag,
};
use crate::protocol::{NodeName, ReplicaError, TextError};

/// Time that [`Node::resolve`] waits for an actor to be registered: the same as the default
/// deadline of an ask.
pub const RESOLVE_DEADLINE: Duration = Duration::from_secs(5);

/// Maximum time that [`Node::register`] waits for a slow peer: the same as the maximum silence of a
/// peer.
const SLOW_PEER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Tags, metadata and health checks of an actor to register.
///
/// ```
/// use umbel::cluster::{HealthCheck, Offer};
///
/// let offer = Offer::new().tag("eu").metadata("zone", "b").check(HealthCheck::None);
/// # assert!(offer.tags.contains("eu") && offer.metadata["zone"] == "b");
/// ```
#[derive(Clone, Debug, Default)]
pub struct Offer {
    /// Tags of the actor: at most 16, each of at most 63 bytes.
    pub tags: BTreeSet<String>,
    /// Metadata of the actor: at most 16 keys of at most 63 bytes, each with a value of at most 255
    /// bytes.
    pub metadata: BTreeMap<String, String>,
    /// Method of the health check. Default: through the actor's mailbox.
    pub check: HealthCheck,
    /// Interval, timeout and thresholds of the health check.
    ///
    /// With the defaults, an actor is checked every 5 s, and is unhealthy after 3 checks in a row
    /// without an answer within 1 s. A blocked actor is therefore removed from discovery within 8
    /// s.
    pub health: HealthConfig,
}

impl Offer {
    /// Returns an offer without tags and metadata, with health checks through the actor's mailbox.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a tag.
    #[must_use]
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.insert(tag.into());
        self
    }

    /// Adds a metadata entry. Replaces an existing one with the same key.
    #[must_use]
    pub fn metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// Sets the method of the health check.
    #[must_use]
    pub fn check(mut self, check: HealthCheck) -> Self {
        self.check = check;
        self
    }

    /// Sets the interval, timeout and thresholds of the health check.
    #[must_use]
    pub fn health(mut self, health: HealthConfig) -> Self {
        self.health = health;
        self
    }
}

/// An error that prevented an actor from being registered.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum RegisterError {
    /// The actor runs on another node. An actor can be registered only on its own node.
    #[error("{0} is an actor of another node: register it there")]
    NotLocal(String),
    /// The actor has stopped.
    #[error("the actor has stopped: register one that is running")]
    Ended,
    /// The name is empty.
    #[error("the name to register an actor under is empty: give it one of 1 to 255 bytes")]
    NoName,
    /// The name, a tag or a metadata entry is invalid.
    #[error("invalid registry entry: {0}")]
    Text(#[from] TextError),
    /// There are too many tags or pieces of metadata.
    #[error(transparent)]
    Entry(#[from] EntryError),
    /// The configuration of the health check is invalid.
    #[error(transparent)]
    Health(#[from] HealthConfigError),
    /// The node is leaving the cluster.
    #[error("this node is leaving the cluster")]
    Leaving,
    /// The registry is full.
    #[error(transparent)]
    Registry(#[from] ReplicaError),
}

/// An error of [`Node::resolve`].
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ResolveError {
    /// No actor was registered under the name before the deadline.
    #[error("no actor is registered as {name:?} on any linked node (waited {waited:?})")]
    NotFound {
        /// The name.
        name: String,
        /// The time that was waited.
        waited: Duration,
    },
    /// The name is not registered on this node, and no other node is linked because dialling
    /// failed.
    #[error(
        "no actor is registered as {name:?} on this node, and no node is linked; {why} (waited {waited:?})"
    )]
    NotLinked {
        /// The name.
        name: String,
        /// The time that was waited.
        waited: Duration,
        /// The error of the last failed dial.
        why: String,
    },
    /// Actors are registered under the name, but none was healthy before the deadline.
    #[error(
        "none of the {registered} actors registered as {name:?} is healthy (waited {waited:?})"
    )]
    NotHealthy {
        /// The name.
        name: String,
        /// The number of registered actors.
        registered: usize,
        /// The time that was waited.
        waited: Duration,
    },
    /// The registered actors take another message type, or another definition of it.
    #[error("{name:?} takes messages of type {found}, not {wanted}")]
    OtherMessages {
        /// The name.
        name: String,
        /// The registered message type and its fingerprint.
        found: String,
        /// The requested message type and its fingerprint.
        wanted: String,
    },
    /// No linked node has the name, but a node had it when the link to that node was lost. The actor
    /// may still be running there.
    #[error(
        "no actor is registered as {name:?} on any linked node; node {node} had one until its link was lost {ago:.1?} ago (waited {waited:?})"
    )]
    #[non_exhaustive]
    LinkLost {
        /// The name.
        name: String,
        /// The node that had it last.
        node: NodeName,
        /// The time since the link was lost.
        ago: Duration,
        /// The time that was waited.
        waited: Duration,
    },
}

/// Returns the type and fingerprint of a message, as the registry stores them.
pub(crate) fn schema<M: Message>() -> String {
    schema_of(M::NAME, M::FINGERPRINT)
}

fn schema_of(message: &str, fingerprint: u32) -> String {
    format!("{message}#{fingerprint:08x}")
}

impl Node {
    /// Registers an actor of this node under `name`, so that every linked node can find it. `name`
    /// has 1 to 255 bytes. Several actors can share a name.
    ///
    /// The actor is offered while it passes its health checks: see [`Offer`]. Its entry is removed
    /// when the actor stops for good, or when the node stops.
    ///
    /// While the actor is between two incarnations, for example during its supervisor's back-off,
    /// its health is [`Starting`](Health::Starting) and it is not offered. This
    /// node knows that at once, other nodes after the message has reached them. [`Node::resolve`]
    /// waits for the next incarnation.
    ///
    /// # Errors
    /// Returns a [`RegisterError`] if the actor was not registered.
    pub async fn register<M: RemoteMessage>(
        &self,
        name: &str,
        address: &Address<M>,
    ) -> Result<(), RegisterError> {
        self.register_with(name, address, Offer::default()).await
    }

    /// Registers an actor with tags, metadata and health checks. Otherwise the same as
    /// [`Node::register`].
    ///
    /// Registering the actor again under the same name replaces its tags, metadata and health
    /// checks.
    ///
    /// If a linked node has 4 MiB or more of control messages left to read, this method waits for
    /// it, for at most 5 s. Registering many actors at once therefore does not overload a working
    /// link.
    ///
    /// # Errors
    /// Returns a [`RegisterError`] if the actor was not registered.
    pub async fn register_with<M: RemoteMessage>(
        &self,
        name: &str,
        address: &Address<M>,
        offer: Offer,
    ) -> Result<(), RegisterError> {
        let actor =
            address.deliver().ok_or_else(|| RegisterError::NotLocal(address.to_string()))?;
        offer.health.check()?;
        if address.is_gone() {
            return Err(RegisterError::Ended);
        }
        if name.is_empty() {
            return Err(RegisterError::NoName);
        }
        let mut entry = Entry::new(SchemaName::new(schema::<M>())?);
        for tag in offer.tags {
            entry = entry.tag(tag.try_into()?)?;
        }
        for (key, detail) in offer.metadata {
            entry = entry.detail(key.try_into()?, detail.try_into()?)?;
        }
        let id = actor.id();
        let name = EntryName::new(name)?;
        let context = self.context().clone();
        context.wait_for_slow_peers(SLOW_PEER_WAIT_MAX).await;
        context.export(actor.clone());
        let (check, config) = (offer.check, offer.health);
        context.register_actor(Registration {
            name: name.clone(),
            actor: actor.clone(),
            entry,
            check,
            config,
        })?;
        if context.on_gone.lock().insert(id) {
            let following = Arc::downgrade(&context);
            actor.on_takes_messages_changed(Arc::new(move || {
                if let Some(context) = following.upgrade() {
                    context.update_presence(id);
                }
            }));
            let context = Arc::downgrade(&context);
            actor.on_gone(Box::new(move || {
                if let Some(context) = context.upgrade() {
                    context.on_gone.lock().remove(&id);
                    context.unregister_all(id);
                }
            }));
        }
        // The actor may have stopped or restarted before the callbacks were set.
        context.update_presence_as(name, id);
        Ok(())
    }

    /// Removes an actor's registration under `name`.
    pub async fn unregister<M: RemoteMessage>(&self, name: &str, address: &Address<M>) {
        if let (Some(actor), Ok(name)) = (address.deliver(), EntryName::new(name)) {
            self.context().unregister_actor(actor.id(), name);
        }
    }

    /// Stops offering an actor under `name`. The actor itself keeps running.
    ///
    /// Other nodes no longer find it, its health checks stop, and its health becomes
    /// [`Draining`](Health::Draining). Messages that were already sent are still
    /// delivered. Call [`Node::register`] to offer it again.
    ///
    /// Returns `false` if the actor is not registered under `name`.
    pub async fn drain<M: RemoteMessage>(&self, name: &str, address: &Address<M>) -> bool {
        let (Some(actor), Ok(name)) = (address.deliver(), EntryName::new(name)) else {
            return false;
        };
        self.context().drain(actor.id(), name)
    }

    /// Returns an address that follows a name: each message goes to a healthy actor that matches
    /// `query` at that time. No such actor has to exist yet. The address stays valid when nodes
    /// restart, when the network splits, and when the name moves to another actor.
    ///
    /// ```no_run
    /// # use serde::{Deserialize, Serialize};
    /// # use umbel::{Message, Reply};
    /// # #[derive(Message, Serialize, Deserialize)]
    /// # #[message(remote)]
    /// # struct Hello(String, Reply<String>);
    /// # async fn greet(node: umbel::Node) -> Result<(), umbel::AskError> {
    /// let greeter = node.follow::<Hello>("greeter");
    /// println!("{}", greeter.ask(|reply| Hello("Ada".into(), reply)).await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// - If no actor is healthy, messages go to one that fails [`HealthCheck::Mailbox`], because it
    ///   may only be in a long call. An actor that fails a custom check gets none.
    /// - Without an actor, an ask waits until its deadline and `tell` for 5 s. They then fail with
    ///   `NoInstance`, whose text is that of a [`ResolveError`].
    /// - A message goes to a second actor only if the first one certainly did not handle it.
    /// - A node sends to one actor of the name at a time, and prefers its own. After a tell it stays
    ///   with that actor while the actor is registered and healthy, so that messages keep their order.
    /// - When asks to an actor time out, later asks go to another one, if there is one. Tells stay.
    /// - In a message to another node, the address follows the name on that node.
    /// - [`Address::watch`] watches the actor that gets the asks, or the next one.
    #[must_use]
    pub fn follow<M: RemoteMessage>(&self, query: impl Into<Query>) -> Address<M> {
        Address::named(self.context().followed.get(&query.into(), schema::<M>()))
    }

    /// Returns a healthy actor that is registered under `name`. Waits for one for at most
    /// [`RESOLVE_DEADLINE`].
    ///
    /// Prefers an actor of this node. Otherwise, returns the first one by node and age.
    ///
    /// The address leads to this one actor, and becomes invalid when its node restarts. For an
    /// address to keep, use [`Node::follow`].
    ///
    /// # Errors
    /// Returns a [`ResolveError`] if there was none before the deadline.
    pub async fn resolve<M: RemoteMessage>(&self, name: &str) -> Result<Address<M>, ResolveError> {
        self.resolve_within(RESOLVE_DEADLINE, name).await
    }

    /// Returns a healthy actor that is registered under `name`, as [`Node::resolve`] does, but
    /// waits for at most `deadline`.
    ///
    /// # Errors
    /// Returns a [`ResolveError`] if there was none before the deadline.
    pub async fn resolve_within<M: RemoteMessage>(
        &self,
        deadline: Duration,
        name: &str,
    ) -> Result<Address<M>, ResolveError> {
        let mut discovery = self.discovery(name);
        let found = async {
            loop {
                if let Some(instance) = self.own_first(discovery.instances()) {
                    return instance.address.clone();
                }
                discovery.changed().await;
            }
        };
        let found = tokio::time::timeout(deadline, found).await;
        found.map_err(|_| self.context().resolve_error(&name.into(), schema::<M>(), deadline))
    }

    fn own_first<'a, M: RemoteMessage>(
        &self,
        instances: &'a [Instance<M>],
    ) -> Option<&'a Instance<M>> {
        let me = self.context().me();
        let here = instances.iter().find(|instance| instance.node == *me);
        here.or_else(|| instances.first())
    }

    /// Returns the number of unread messages of each actor that is registered on this node, with
    /// its registered name. The oldest actor comes first.
    #[must_use]
    pub fn unread(&self) -> Vec<(EntryName, u64)> {
        self.context().unread()
    }

    /// Returns the actors that match `query` and take messages of type `M`, as this node currently
    /// knows them. They are ordered by node and age.
    ///
    /// By default, a query matches healthy actors only: see [`Query`].
    #[must_use]
    pub fn discover<M: RemoteMessage>(&self, query: impl Into<Query>) -> Vec<Instance<M>> {
        let (context, query) = (self.context(), query.into());
        context.with_registry(|registry| live_instances::instances(context, registry.find(&query)))
    }

    /// Returns a live view of the actors that match `query`, which also reports each change.
    ///
    /// It always reflects the current state, while [`Node::discover`] returns a snapshot.
    #[must_use]
    pub fn discovery<M: RemoteMessage>(&self, query: impl Into<Query>) -> Discovery<M> {
        Discovery::new(self.context().clone(), query.into())
    }
}

impl NodeContext {
    /// Returns the reason why no healthy actor matches `query` and takes messages of the type `wanted`.
    fn resolve_error(&self, query: &Query, wanted: String, waited: Duration) -> ResolveError {
        let (name, query) = (query.label(), query.clone().whatever_health());
        let types: Vec<_> = self.with_registry(|registry| {
            registry.find(&query).iter().map(|it| it.entry.message_type().to_string()).collect()
        });
        let registered = types.iter().filter(|found| **found == wanted).count();
        if registered > 0 {
            return ResolveError::NotHealthy { name, registered, waited };
        }
        if let Some(found) = types.into_iter().next() {
            return ResolveError::OtherMessages { name, found, wanted };
        }
        if let Some((node, at)) = self.lost_entries.lock().find(&query) {
            return ResolveError::LinkLost { name, node, ago: at.elapsed(), waited };
        }
        match self.isolation_reason() {
            Some(why) => ResolveError::NotLinked { name, waited, why },
            None => ResolveError::NotFound { name, waited },
        }
    }
}
