//! The registry: actors of all nodes that can be found by name or tag.

mod entry;
mod query;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::protocol::{
    Change, Health, Load, NodeId, Replica, ReplicaError, ReplicaEvent, ReplicaEventKind,
    ReplicaInput, ReplicaLimits, ReplicaMessage, ReplicaOutput,
};

pub use self::entry::{Detail, Entry, EntryError, EntryKey, EntryName, SchemaName, Tag, reported};
pub use self::query::Query;

/// A message between the registries of two nodes.
pub type RegistryMessage = ReplicaMessage<EntryKey, Entry>;

/// The event that an entry was added, changed or removed. Notify the watchers of `key.name`.
pub type RegistryEvent = ReplicaEvent<EntryKey, Entry>;

/// An action for the caller of [`Registry::step`]. Carry out all actions in the given order.
pub type RegistryOutput = ReplicaOutput<EntryKey, Entry>;

/// A group registry: each name can have any number of actors, on any nodes.
///
/// The registry is eventually consistent. It can show which actors *offer* a service, but cannot
/// guarantee that only one actor *owns* a name.
///
/// ```
/// use umbel_cluster::protocol::{Entry, Incarnation, NodeId, Registry, RegistryInput, ReplicaLimits};
///
/// let me = NodeId { name: "a".parse()?, incarnation: Incarnation(1) };
/// let mut registry = Registry::new(me.clone(), ReplicaLimits::default());
/// let entry = Entry::new("shop.Order".try_into()?);
/// registry.step(RegistryInput::Register { name: "orders".try_into()?, actor: 7, entry })?;
/// let found = registry.resolve("orders").unwrap();
/// assert_eq!((found.node, found.actor), (&me, 7));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// *To watch a query:* report the result of [`Registry::find`], then each [`ReplicaOutput::Event`] that
/// [matches](Query::matches) the same [`Query`]. The registry changes only in [`Registry::step`],
/// so no change is missed.
#[derive(Debug)]
pub struct Registry {
    replica: Replica<EntryKey, Entry>,
    /// The node and actor of each entry, by name. **Invariant:** contains exactly the keys of
    /// `replica`.
    by_name: BTreeMap<EntryName, BTreeSet<(NodeId, u64)>>,
    /// The node, actor and name of each entry, by tag.
    by_tag: BTreeMap<Tag, BTreeSet<(NodeId, u64, EntryName)>>,
    /// The names of each actor on this node.
    own_names: BTreeMap<u64, BTreeSet<EntryName>>,
    /// The entry whose load was sent last, if others are still waiting to be sent.
    last_load_sent: Option<EntryKey>,
}

/// Approximate limit on the size of load updates, in bytes, for each [`RegistryInput::Depths`]. It
/// bounds the traffic that load updates add to a control lane.
///
/// At least one entry is always sent. The remaining entries are sent first the next time.
pub const LOADS_BYTES_MAX: usize = 32 << 10;

/// An event to pass to [`Registry::step`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegistryInput {
    /// Registers an actor of this node under a name, in addition to any others. If the actor
    /// already has this name, its entry is replaced.
    Register {
        /// The name.
        name: EntryName,
        /// The actor's id on this node.
        actor: u64,
        /// The description of the actor.
        entry: Entry,
    },
    /// Removes an actor of this node from a name.
    Unregister {
        /// The name.
        name: EntryName,
        /// The actor's id on this node.
        actor: u64,
    },
    /// An actor of this node has ended. All its entries are removed.
    ActorEnded {
        /// The actor's id on this node.
        actor: u64,
    },
    /// The health of an actor of this node has changed. Ignored if the actor is not registered.
    Health {
        /// The name under which the actor is registered.
        name: EntryName,
        /// The actor's id on this node.
        actor: u64,
        /// Its health.
        health: Health,
    },
    /// The current mailbox sizes of actors of this node. Entries whose [`Load`] has changed are
    /// sent to peers, up to [`LOADS_BYTES_MAX`].
    Depths {
        /// The number of messages in the mailbox, by the actor's id on this node.
        depths: BTreeMap<u64, u64>,
    },
    /// This node is about to leave the cluster. All its entries are removed.
    Withdraw,
    /// A peer is up: see [`PeersOutput::PeerUp`](crate::protocol::PeersOutput::PeerUp).
    PeerUp {
        /// The peer.
        peer: NodeId,
    },
    /// A peer is down: see [`PeersOutput::PeerDown`](crate::protocol::PeersOutput::PeerDown). All its entries
    /// are removed.
    PeerDown {
        /// The peer.
        peer: NodeId,
    },
    /// There is room for more messages to a peer: see
    /// [`ReplicaInput::Room`](crate::protocol::ReplicaInput::Room).
    Room {
        /// The peer.
        peer: NodeId,
    },
    /// A [`Control::Registry`](crate::protocol::Control::Registry) has arrived.
    Received {
        /// The peer at the other end of the link, as authenticated by the link.
        from: NodeId,
        /// The message.
        message: RegistryMessage,
    },
    /// This node has a new incarnation: see [`PeersOutput::Renewed`](crate::protocol::PeersOutput::Renewed).
    /// Its entries now belong to that incarnation.
    Renewed {
        /// The name and new incarnation of this node.
        me: NodeId,
    },
}

/// An actor found in the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found<'a> {
    /// The name under which the actor is registered.
    pub name: &'a EntryName,
    /// The node on which the actor runs.
    pub node: &'a NodeId,
    /// The actor's id on that node.
    pub actor: u64,
    /// The description of the actor.
    pub entry: &'a Entry,
}

impl Registry {
    /// Creates an empty registry for the node `me`.
    #[must_use]
    pub fn new(me: NodeId, limits: ReplicaLimits) -> Self {
        Self {
            replica: Replica::new(me, limits),
            by_name: BTreeMap::new(),
            by_tag: BTreeMap::new(),
            own_names: BTreeMap::new(),
            last_load_sent: None,
        }
    }

    /// Processes an input and returns the actions to take.
    ///
    /// # Errors
    /// [`ReplicaError`]; each variant describes how to handle it. The registry does not change.
    pub fn step(&mut self, input: RegistryInput) -> Result<Vec<RegistryOutput>, ReplicaError> {
        match input {
            RegistryInput::Register { name, actor, entry } => {
                self.replicate(ReplicaInput::Put { key: EntryKey { name, actor }, value: entry })
            }
            RegistryInput::Unregister { name, actor } => {
                self.replicate(ReplicaInput::Remove { key: EntryKey { name, actor } })
            }
            RegistryInput::ActorEnded { actor } => {
                let names = self.own_names.get(&actor).into_iter().flatten();
                let keys = names.map(|name| EntryKey { name: name.clone(), actor });
                let changes = keys.map(|key| Change::Remove { key }).collect();
                self.replicate(ReplicaInput::Write { changes })
            }
            RegistryInput::Health { name, actor, health } => {
                let key = EntryKey { name, actor };
                let Some(entry) = self.own(&key) else { return Ok(Vec::new()) };
                let value = entry.clone().in_health(health);
                self.replicate(ReplicaInput::Put { key, value })
            }
            RegistryInput::Depths { depths } => {
                let changes = self.changed_loads(&depths);
                self.replicate(ReplicaInput::Write { changes })
            }
            RegistryInput::Withdraw => {
                let keys = self.replica.own_after(None).map(|(key, _)| key.clone());
                let changes = keys.map(|key| Change::Remove { key }).collect();
                self.replicate(ReplicaInput::Write { changes })
            }
            RegistryInput::PeerUp { peer } => self.replicate(ReplicaInput::PeerUp { peer }),
            RegistryInput::PeerDown { peer } => self.replicate(ReplicaInput::PeerDown { peer }),
            RegistryInput::Room { peer } => self.replicate(ReplicaInput::Room { peer }),
            RegistryInput::Received { from, message } => {
                self.replicate(ReplicaInput::Received { from, message })
            }
            RegistryInput::Renewed { me } => self.replicate(ReplicaInput::Renewed { me }),
        }
    }

    /// Returns all actors under `name`, regardless of their health, ordered by node and actor. Each
    /// lookup takes time logarithmic in the number of entries.
    pub fn discover(&self, name: &str) -> impl Iterator<Item = Found<'_>> {
        self.by_name.get_key_value(name).into_iter().flat_map(move |(name, places)| {
            places.iter().map(move |(node, actor)| self.found(node, *actor, name))
        })
    }

    /// Returns all actors that match `query`, ordered by node, actor and name. The time grows with
    /// the number of entries of the query's name, or of its rarest tag if it has no name.
    #[must_use]
    pub fn find(&self, query: &Query) -> Vec<Found<'_>> {
        let of_tag = |tag: &String| self.by_tag.get_key_value(tag.as_str());
        let sizes = query.tags.iter().map(|tag| (of_tag(tag).map_or(0, |it| it.1.len()), tag));
        let mut found: Vec<_> = match (&query.name, sizes.min()) {
            (Some(name), _) => self.discover(name).collect(),
            (None, Some((_, rarest))) => of_tag(rarest)
                .into_iter()
                .flat_map(|(_, places)| places)
                .map(|(node, actor, name)| self.found(node, *actor, name))
                .collect(),
            (None, None) => self.by_name.keys().flat_map(|it| self.discover(it.as_str())).collect(),
        };
        found.retain(|found| query.matches(found.name, found.entry));
        found.sort_unstable_by_key(|found| (found.node, found.actor, found.name));
        found
    }

    /// Returns one healthy actor under `name`: an actor of this node if there is one, otherwise the
    /// first by node and actor.
    #[must_use]
    pub fn resolve(&self, name: &str) -> Option<Found<'_>> {
        let me = self.replica.me();
        let mut found = self.discover(name).filter(|found| found.entry.health().takes_work());
        let first = found.next()?;
        let own = std::iter::once(first).chain(found).find(|found| found.node == me);
        own.or(Some(first))
    }

    fn found<'a>(&'a self, node: &'a NodeId, actor: u64, name: &'a EntryName) -> Found<'a> {
        let entry = self.replica.get(node, &EntryKey { name: name.clone(), actor });
        let entry = entry.expect("the index contains only entries of the replica");
        Found { name, node, actor, entry }
    }

    /// Returns an entry of this node.
    #[must_use]
    pub(crate) fn own(&self, key: &EntryKey) -> Option<&Entry> {
        self.replica.get(self.replica.me(), key)
    }

    /// Returns the changes that send new loads to peers. Continues after the entry that was sent
    /// last, so that all entries get their turn.
    fn changed_loads(&mut self, depths: &BTreeMap<u64, u64>) -> Vec<Change<EntryKey, Entry>> {
        let after = self.last_load_sent.take();
        let behind = self.replica.own_after(after.as_ref());
        let before = self.replica.own_after(None);
        let before = before.take_while(|(key, _)| after.as_ref().is_some_and(|it| *key <= it));
        let mut bytes = 0;
        let mut changes = Vec::new();
        for (key, entry) in behind.chain(before) {
            let Some(load) = depths.get(&key.actor).map(|depth| Load::of(*depth)) else { continue };
            if load == entry.load() {
                continue;
            }
            if bytes >= LOADS_BYTES_MAX {
                let last: Option<&Change<EntryKey, Entry>> = changes.last();
                self.last_load_sent = last.map(|change| change.key().clone());
                break;
            }
            bytes += key.name.as_str().len() + entry.bytes();
            let (key, value) = (key.clone(), entry.clone().under_load(load));
            changes.push(Change::Put { key, value });
        }
        changes
    }

    /// Returns all names, in order.
    pub fn names(&self) -> impl Iterator<Item = &EntryName> {
        self.by_name.keys()
    }

    /// Returns this node's entries in the order of their keys, from the one behind `after` on.
    pub fn own_entries(
        &self,
        after: Option<&EntryKey>,
    ) -> impl Iterator<Item = (&EntryKey, &Entry)> {
        self.replica.own_after(after)
    }

    /// Returns the number of entries of a node.
    #[must_use]
    pub fn count_of(&self, node: &NodeId) -> usize {
        self.replica.count_of(node)
    }

    /// Returns a snapshot of all entries, ordered by name, node and actor.
    #[must_use]
    pub fn view(&self) -> RegistryView {
        let found = self.by_name.keys().flat_map(|name| {
            self.discover(name.as_str()).map(move |found| RegisteredView {
                name: name.clone(),
                node: found.node.clone(),
                actor: found.actor,
                entry: found.entry.clone(),
            })
        });
        RegistryView { entries: found.collect() }
    }

    fn replicate(
        &mut self,
        input: ReplicaInput<EntryKey, Entry>,
    ) -> Result<Vec<RegistryOutput>, ReplicaError> {
        let outputs = self.replica.step(input)?;
        for output in &outputs {
            if let ReplicaOutput::Event(event) = output {
                self.index(event);
            }
        }
        Ok(outputs)
    }

    fn index(&mut self, RegistryEvent { origin, key, kind }: &RegistryEvent) {
        let EntryKey { name, actor } = key.clone();
        let own = origin == self.replica.me();
        let (is, was) = match kind {
            ReplicaEventKind::Added { value } => (Some(value), None),
            ReplicaEventKind::Changed { value, was } => (Some(value), Some(was)),
            ReplicaEventKind::Removed { was } => (None, Some(was)),
        };
        let (is, was) = (is.map(Entry::tags), was.map(Entry::tags));
        if is != was {
            let place = (origin.clone(), actor, name.clone());
            for tag in was.into_iter().flatten() {
                discard(&mut self.by_tag, tag, &place);
            }
            for tag in is.into_iter().flatten() {
                self.by_tag.entry(tag.clone()).or_default().insert(place.clone());
            }
        }
        match kind {
            ReplicaEventKind::Added { .. } => {
                if own {
                    self.own_names.entry(actor).or_default().insert(name.clone());
                }
                self.by_name.entry(name).or_default().insert((origin.clone(), actor));
            }
            ReplicaEventKind::Changed { .. } => {}
            ReplicaEventKind::Removed { .. } => {
                if own {
                    discard(&mut self.own_names, &actor, &name);
                }
                discard(&mut self.by_name, &name, &(origin.clone(), actor));
            }
        }
    }
}

/// Removes `value` from the set under `key`. Removes the set too if it becomes empty.
fn discard<K: Ord, V: Ord>(sets: &mut BTreeMap<K, BTreeSet<V>>, key: &K, value: &V) {
    if let Some(set) = sets.get_mut(key) {
        set.remove(value);
        if set.is_empty() {
            sets.remove(key);
        }
    }
}

/// A snapshot of all entries that one node knows, for the command line, the dashboard and metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryView {
    /// The entries, ordered by name, node and actor.
    pub entries: Vec<RegisteredView>,
}

/// An entry in a [`RegistryView`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisteredView {
    /// The name under which the actor is registered.
    pub name: EntryName,
    /// The node on which the actor runs.
    pub node: NodeId,
    /// The actor's id on that node.
    pub actor: u64,
    /// The description of the actor.
    pub entry: Entry,
}

#[cfg(test)]
mod tests;
