//! An actor that was found in the registry.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use umbel_actors::wire::{ActorPath, Imported};
use umbel_actors::{Address, Message, RemoteMessage};

use super::pick::{ByKey, Candidate, Pick};
use super::schema;
use crate::context::NodeContext;
use crate::lane::LaneHost;
use crate::protocol::{EntryName, Found, Health, Load, NodeId};

/// An actor that was found in the registry.
pub struct Instance<M: Message> {
    /// The name that it is registered under.
    pub name: EntryName,
    /// The node that it runs on.
    pub node: NodeId,
    /// The actor.
    pub address: Address<M>,
    /// The tags that it was registered with.
    pub tags: BTreeSet<String>,
    /// The metadata that it was registered with.
    pub metadata: BTreeMap<String, String>,
    /// Its health, as last published by its node.
    pub health: Health,
    /// Its load, as last published by its node. This is about one second old at most, unless very
    /// many loads change at the same time.
    pub load: Load,
    actor: u64,
}

/// Sort key of an instance: its node, actor and name.
pub(super) type SortKey<'a> = (&'a NodeId, u64, &'a EntryName);

impl<M: RemoteMessage> Instance<M> {
    /// Returns `None` if the actor takes another message type or has stopped.
    pub(super) fn new(context: &NodeContext, found: Found<'_>) -> Option<Self> {
        if found.entry.message_type().as_str() != schema::<M>() {
            return None;
        }
        let path = ActorPath {
            node: found.node.name.as_str().into(),
            incarnation: found.node.incarnation.0,
            actor: found.actor,
        };
        let imported = if *found.node == *context.me() {
            Imported::Here(context.actor(found.actor)?)
        } else {
            Imported::There(context.peer(found.node))
        };
        let metadata = found.entry.metadata().iter();
        Some(Self {
            name: found.name.clone(),
            node: found.node.clone(),
            address: Address::imported(path, imported)?,
            tags: found.entry.tags().iter().map(ToString::to_string).collect(),
            metadata: metadata.map(|(key, detail)| (key.to_string(), detail.to_string())).collect(),
            health: found.entry.health(),
            load: found.entry.load(),
            actor: found.actor,
        })
    }
}

impl<M: Message> Instance<M> {
    /// Returns the instance that owns `key`, by rendezvous hashing. Every node returns the same
    /// one, and when an instance stops, only its own keys move.
    ///
    /// [`ByKey`] does the same in a [`Discovery`](super::Discovery), without hashing all instances
    /// again for each key.
    #[must_use]
    pub fn by_key<'a>(instances: &'a [Self], key: &[u8]) -> Option<&'a Self> {
        let among: Vec<_> = instances.iter().map(|instance| instance.candidate(false)).collect();
        let picked = ByKey(key).pick(&among, &mut || 0)?;
        instances.get(picked)
    }

    pub(super) fn candidate(&self, is_here: bool) -> Candidate {
        Candidate::new(self.node.clone(), self.actor, self.load, is_here)
    }

    pub(super) fn sort_key(&self) -> SortKey<'_> {
        (&self.node, self.actor, &self.name)
    }

    /// Returns whether nothing but the load differs from `before`.
    pub(super) fn equals_except_load(&self, before: &Self) -> bool {
        (&self.tags, &self.metadata, self.health) == (&before.tags, &before.metadata, before.health)
    }
}

impl<M: Message> Clone for Instance<M> {
    fn clone(&self) -> Self {
        Self {
            name: self.name.clone(),
            node: self.node.clone(),
            address: self.address.clone(),
            tags: self.tags.clone(),
            metadata: self.metadata.clone(),
            health: self.health,
            load: self.load,
            actor: self.actor,
        }
    }
}

impl<M: Message> fmt::Debug for Instance<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Instance")
            .field("name", &self.name)
            .field("node", &self.node)
            .field("address", &self.address)
            .field("tags", &self.tags)
            .field("metadata", &self.metadata)
            .field("health", &self.health)
            .field("load", &self.load)
            .finish_non_exhaustive()
    }
}
