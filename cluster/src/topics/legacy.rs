//! Subscriptions as the protocol versions 1 to 3 carry them: in three replicated maps.

use umbel_protocol::{Change, Control, NodeId, ReplicaError, ReplicaMessage, Topic};

use super::announcer::{Announcement, Subscribed};
use super::audience::Update;
use crate::lane::ControlMessage;

/// The number of another node's topics that a peer of these versions stores.
pub(crate) const TOPICS_MAX: usize = 65_536;

/// The sender of the three maps over one link. They begin empty, and get all entries as changes.
pub(crate) struct Maps {
    origin: NodeId,
    version: u64,
}

impl Maps {
    /// Returns the sender, and its first messages.
    pub(crate) fn open(origin: NodeId) -> (Self, [ControlMessage; 3]) {
        let maps = Self { origin, version: 0 };
        let messages = in_order(maps.empty(), maps.empty(), maps.empty());
        (maps, messages)
    }

    pub(crate) fn translate(&mut self, announcement: &Announcement) -> [ControlMessage; 3] {
        self.version += 1;
        in_order(
            self.delta(announcement, |it| it.waits.then_some(())),
            self.delta(announcement, |it| Some(it.schema)),
            self.delta(announcement, |_| Some(())),
        )
    }

    fn empty<V>(&self) -> ReplicaMessage<Topic, V> {
        let origin = self.origin.clone();
        ReplicaMessage::Snapshot { origin, version: 0, part: 0, last: true, entries: Vec::new() }
    }

    fn delta<V>(
        &self,
        announcement: &Announcement,
        value: fn(Subscribed) -> Option<V>,
    ) -> ReplicaMessage<Topic, V> {
        let changes =
            announcement.changes.iter().cloned().map(|(key, it)| match it.and_then(value) {
                Some(value) => Change::Put { key, value },
                None => Change::Remove { key },
            });
        let (origin, to) = (self.origin.clone(), self.version);
        ReplicaMessage::Delta { origin, from: to - 1, to, changes: changes.collect() }
    }
}

/// Orders the messages so that a peer knows all about a subscription when it learns of it.
fn in_order(
    waiting: ReplicaMessage<Topic, ()>,
    schemas: ReplicaMessage<Topic, u32>,
    interest: ReplicaMessage<Topic, ()>,
) -> [ControlMessage; 3] {
    [
        ControlMessage::Waiting(waiting),
        ControlMessage::Schemas(schemas),
        ControlMessage::Core(Control::Interest(interest)),
    ]
}

/// Returns the updates in a message about one map. A lane keeps the order and loses nothing, so the
/// parts of a snapshot and the changes between them apply as they arrive.
pub(crate) fn updates<V>(
    from: &NodeId,
    message: ReplicaMessage<Topic, V>,
    update: fn(Option<V>) -> Update,
) -> Result<Vec<(Topic, Update)>, ReplicaError> {
    Ok(match message {
        ReplicaMessage::SyncRequest { .. } => Vec::new(),
        _ if message.origin() != from => {
            return Err(ReplicaError::NotItsOwn {
                from: from.clone(),
                origin: message.origin().clone(),
            });
        }
        ReplicaMessage::Snapshot { entries, .. } => {
            entries.into_iter().map(|(key, value)| (key, update(Some(value)))).collect()
        }
        ReplicaMessage::Delta { changes, .. } => {
            let read = |change| match change {
                Change::Put { key, value } => (key, update(Some(value))),
                Change::Remove { key } => (key, update(None)),
            };
            changes.into_iter().map(read).collect()
        }
    })
}

#[cfg(test)]
mod tests {
    use umbel_protocol::{Incarnation, Replica, ReplicaInput, ReplicaLimits};

    use super::*;

    #[test]
    fn the_replica_of_an_earlier_release_follows_the_messages() {
        let node = |name: &str| NodeId { name: name.parse().unwrap(), incarnation: Incarnation(1) };
        let mut replica = Replica::<Topic, u32>::new(node("old"), ReplicaLimits::default());
        replica.step(ReplicaInput::PeerUp { peer: node("new") }).unwrap();
        let topic = Topic::new("news").unwrap();
        let mut receive = |[_, schemas, _]: [ControlMessage; 3]| {
            let ControlMessage::Schemas(message) = schemas else { panic!("{schemas:?}") };
            replica.step(ReplicaInput::Received { from: node("new"), message }).unwrap();
            replica.get(&node("new"), &topic).copied()
        };
        let (mut maps, first) = Maps::open(node("new"));
        assert_eq!(receive(first), None);
        for schema in [Some(5), None, Some(6)] {
            let changes = vec![(
                topic.clone(),
                schema.map(|schema| Subscribed { token: 1, schema, waits: false }),
            )];
            assert_eq!(
                receive(maps.translate(&Announcement { changes, completes: false })),
                schema
            );
        }
        assert_eq!(ReplicaLimits::default().entries_max, TOPICS_MAX);
    }
}
