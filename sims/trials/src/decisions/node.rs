//! A machine, and the node that runs on it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use umbel_cluster::protocol::{
    CodecId, Endpoint, Entry, EntryKey, Identity, LinkId, MemberState, NodeId, NodeName, Peers,
    PeersConfig, Profile, Registry, ReplicaLimits, Terms, VersionRange,
};

use crate::decisions::network::{Packet, Side};

/// A machine. It runs at most one incarnation of its node at a time.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) name: NodeName,
    pub(crate) endpoint: Endpoint,
    /// The configuration of each incarnation from its start.
    pub(crate) config: PeersConfig,
    /// The number of incarnations so far, which is the number of the running one.
    pub(crate) lives: u64,
    /// True if the kernel answers.
    pub(crate) has_power: bool,
    pub(crate) running: Option<Life>,
}

/// An incarnation of a node: the state machines under test, and the state of the shell around them.
#[derive(Debug)]
pub(crate) struct Life {
    /// The number of this incarnation on its machine.
    pub(crate) number: u64,
    /// The current id. It differs from the first one after the node was declared down.
    pub(crate) id: NodeId,
    pub(crate) peers: Peers,
    pub(crate) registry: Registry,
    pub(crate) started: Duration,
    pub(crate) paused_until: Option<Duration>,
    pub(crate) resumed: Duration,
    /// The items that have arrived during a pause.
    pub(crate) inbox: VecDeque<Item>,
    /// The time of the next wake-up.
    pub(crate) wake_at: Option<Duration>,
    /// The peers that were reported as up.
    pub(crate) up: BTreeMap<NodeName, (NodeId, LinkId)>,
    /// The members that were reported, and that have not left and are not down.
    pub(crate) members: BTreeMap<NodeId, MemberState>,
    /// The node's own registry entries.
    pub(crate) own: BTreeMap<EntryKey, Entry>,
}

/// An input for a node.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    Packet(LinkId, Side, Packet),
    DialTimedOut(LinkId),
    Wake,
    Room(NodeId),
    Work,
}

impl Machine {
    /// Starts the next incarnation.
    pub(crate) fn start(&mut self, now: Duration) {
        self.lives += 1;
        self.has_power = true;
        // Microseconds, as in production. The number is always higher than the previous one.
        let incarnation = umbel_cluster::protocol::Incarnation(now.as_micros() as u64 + self.lives);
        let id = NodeId { name: self.name.clone(), incarnation };
        let peers = Peers::new(self.config.clone(), id.clone());
        let profile = Profile::default().with_endpoint(Some(self.endpoint.clone()));
        let limits = ReplicaLimits { message_entries_max: 2, ..ReplicaLimits::default() };
        self.running = Some(Life {
            number: self.lives,
            peers: peers.expect("the configuration is valid").with_profile(profile),
            // The limit is so small that a snapshot has several parts.
            registry: Registry::new(id.clone(), limits),
            id,
            started: now,
            paused_until: None,
            resumed: now,
            inbox: VecDeque::new(),
            wake_at: None,
            up: BTreeMap::new(),
            members: BTreeMap::new(),
            own: BTreeMap::new(),
        });
    }

    /// Returns the terms of the running incarnation for handshakes.
    pub(crate) fn terms(&self, id: NodeId) -> Terms {
        Terms {
            protocol: VersionRange { min: 1, max: 1 },
            codec: CodecId(1),
            cluster: self.identity().cluster,
            node: id,
            listen: Some(self.endpoint.clone()),
        }
    }

    /// Returns the identity in the node's certificate.
    pub(crate) fn identity(&self) -> Identity {
        let cluster = "sim".parse().expect("three letters are a name");
        Identity::new(cluster, self.name.clone())
    }
}
