//! The copy of a peer's entries, and the state of the exchange with that peer.

use std::collections::BTreeMap;

use super::{
    Change, ReplicaError, ReplicaEvent, ReplicaEventKind, ReplicaMessage, ReplicaOutput, StepResult,
};
use crate::protocol::{Incarnation, NodeId, NodeName};

/// A peer, the copy of its entries, and the progress of the snapshots in both directions.
#[derive(Debug)]
pub(super) struct Origin<K, V> {
    pub(super) incarnation: Incarnation,
    pub(super) up: bool,
    /// The value of the replica's `down_count` when this peer went down. Only used while it is
    /// down.
    pub(super) down_number: u64,
    /// The version of this node's entries when it last started to send a snapshot to the peer.
    pub(super) snapshot_version: u64,
    /// The progress of that snapshot. `None` once it is complete.
    pub(super) sending: Option<SnapshotProgress<K>>,
    pub(super) entries: BTreeMap<K, V>,
    /// The version of `entries`. `None` until the first snapshot is complete.
    version: Option<u64>,
    /// True while a requested snapshot has not arrived.
    syncing: bool,
    staged: Option<StagedSnapshot<K, V>>,
}

/// The progress of a snapshot that is being sent.
#[derive(Debug)]
pub(super) struct SnapshotProgress<K> {
    /// The number of the next part.
    pub(super) part: u32,
    /// The last key of the previous part.
    pub(super) after: Option<K>,
}

/// The parts of a snapshot that have arrived so far, with the changes between them.
#[derive(Debug)]
struct StagedSnapshot<K, V> {
    version: u64,
    /// The number of the next part.
    next: u32,
    entries: BTreeMap<K, V>,
    left_out: usize,
}

impl<K: Ord, V> StagedSnapshot<K, V> {
    fn put(&mut self, key: K, value: V, entries_max: usize) {
        if self.entries.len() < entries_max || self.entries.contains_key(&key) {
            self.entries.insert(key, value);
        } else {
            self.left_out += 1;
        }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> Origin<K, V> {
    pub(super) fn new(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            up: false,
            down_number: 0,
            snapshot_version: 0,
            sending: None,
            entries: BTreeMap::new(),
            version: None,
            syncing: false,
            staged: None,
        }
    }

    pub(super) fn id(&self, name: &NodeName) -> NodeId {
        NodeId { name: name.clone(), incarnation: self.incarnation }
    }

    /// Removes all entries. Returns an event for each, ordered by key.
    pub(super) fn clear(&mut self, name: &NodeName) -> Vec<ReplicaOutput<K, V>> {
        let id = self.id(name);
        self.staged = None;
        self.version = None;
        let entries = std::mem::take(&mut self.entries);
        entries.into_iter().map(|(key, was)| removed(&id, key, was)).collect()
    }

    pub(super) fn snapshot(
        &mut self,
        from: NodeId,
        version: u64,
        (part, last): (u32, bool),
        entries: Vec<(K, V)>,
        entries_max: usize,
    ) -> StepResult<K, V> {
        let begun = || StagedSnapshot { version, next: 0, entries: BTreeMap::new(), left_out: 0 };
        let staged = if part == 0 { Some(begun()) } else { self.staged.take() };
        let expected = staged.filter(|it| (it.version, it.next) == (version, part));
        let Some(mut staged) = expected else { return Err(ReplicaError::Malformed { from }) };
        staged.next = staged.next.wrapping_add(1);
        for (key, value) in entries {
            staged.put(key, value, entries_max);
        }
        if !last {
            self.staged = Some(staged);
            return Ok(Vec::new());
        }
        self.syncing = false;
        self.staged = None;
        self.version = Some(version);
        let mut outputs = self.replace(&from, staged.entries);
        if staged.left_out > 0 {
            outputs.push(ReplicaOutput::Overflow { origin: from, left_out: staged.left_out });
        }
        Ok(outputs)
    }

    /// Replaces all entries. Returns the events of removed entries first, then all others, each
    /// ordered by key.
    fn replace(&mut self, id: &NodeId, entries: BTreeMap<K, V>) -> Vec<ReplicaOutput<K, V>> {
        let mut before = std::mem::replace(&mut self.entries, entries);
        let old = before.extract_if(.., |key, _| !self.entries.contains_key(key));
        let mut outputs: Vec<_> = old.map(|(key, was)| removed(id, key, was)).collect();
        for (key, value) in &self.entries {
            outputs.extend(put(id, key, value, before.remove(key)));
        }
        outputs
    }

    pub(super) fn delta(
        &mut self,
        from: NodeId,
        (base, to): (u64, u64),
        changes: Vec<Change<K, V>>,
        entries_max: usize,
    ) -> StepResult<K, V> {
        if to <= base {
            return Err(ReplicaError::Malformed { from });
        }
        if let Some(staged) = &mut self.staged {
            // All messages come over one lane, so the delta must directly follow the snapshot's
            // version.
            if staged.version != base {
                return Err(ReplicaError::Malformed { from });
            }
            staged.version = to;
            for change in changes {
                match change {
                    Change::Put { key, value } => staged.put(key, value, entries_max),
                    Change::Remove { key } => drop(staged.entries.remove(&key)),
                }
            }
            return Ok(Vec::new());
        }
        if self.version.is_some_and(|version| to <= version) {
            return Ok(Vec::new());
        }
        if self.version != Some(base) {
            return Ok(self.request_snapshot(from));
        }
        self.version = Some(to);
        let mut outputs = Vec::new();
        let mut left_out = 0;
        for change in changes {
            match change {
                Change::Put { key, value } => {
                    if self.entries.len() >= entries_max && !self.entries.contains_key(&key) {
                        left_out += 1;
                        continue;
                    }
                    let was = self.entries.insert(key.clone(), value.clone());
                    outputs.extend(put(&from, &key, &value, was));
                }
                Change::Remove { key } => {
                    let was = self.entries.remove(&key);
                    outputs.extend(was.map(|was| removed(&from, key, was)));
                }
            }
        }
        if left_out > 0 {
            outputs.push(ReplicaOutput::Overflow { origin: from, left_out });
        }
        Ok(outputs)
    }

    /// Requests a snapshot, unless one is already requested. It brings all entries up to date.
    fn request_snapshot(&mut self, from: NodeId) -> Vec<ReplicaOutput<K, V>> {
        if std::mem::replace(&mut self.syncing, true) {
            return Vec::new();
        }
        let have = self.version.unwrap_or(0);
        let message = ReplicaMessage::SyncRequest { origin: from.clone(), have };
        vec![ReplicaOutput::Send { to: from, message }]
    }
}

fn removed<K, V>(origin: &NodeId, key: K, was: V) -> ReplicaOutput<K, V> {
    let kind = ReplicaEventKind::Removed { was };
    ReplicaOutput::Event(ReplicaEvent { origin: origin.clone(), key, kind })
}

fn put<K: Clone, V: Clone + PartialEq>(
    origin: &NodeId,
    key: &K,
    value: &V,
    was: Option<V>,
) -> Option<ReplicaOutput<K, V>> {
    let value = value.clone();
    let kind = match was {
        Some(was) if was == value => return None,
        Some(was) => ReplicaEventKind::Changed { value, was },
        None => ReplicaEventKind::Added { value },
    };
    let (origin, key) = (origin.clone(), key.clone());
    Some(ReplicaOutput::Event(ReplicaEvent { origin, key, kind }))
}
