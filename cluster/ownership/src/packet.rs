//! The packets that the nodes of an ownership exchange.

use serde::{Deserialize, Serialize};
use umbel_grants::{Name, Refusal, SessionId};
use umbel_protocol::NodeName;

use crate::database::{Lookup, Report};

/// A packet from one node to another, or to itself.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Packet {
    Status(Status),
    Request {
        group: u64,
        id: u64,
        request: Request,
    },
    Answer {
        id: u64,
        answer: Answer,
    },
    Update {
        group: u64,
        update: Update,
    },
    /// Asks the leader for an answer. Any other node relays it to its leader. Older nodes drop it.
    Seek {
        round: u64,
    },
    /// The leader's answer to a seek.
    Found {
        round: u64,
        status: Status,
    },
    /// A status with its standing. Older nodes drop it, so it also shows the sender's release.
    Standing(Status, Standing),
    /// The number of states of entities that a leaving node has lost. Older nodes drop it.
    Lost {
        entities: Name,
        states: u64,
    },
    /// Asks a node to look for a mark in its database. Older nodes are not asked.
    Lookup(Lookup),
    /// The answer to a lookup.
    Report {
        id: u64,
        report: Report,
    },
    /// A status with its standing, from a node of [`Version::V3`]. Older nodes drop it.
    StandingV3(Status, Standing),
}

/// The packets that a node understands. Each version has its own packet for the status, which older nodes drop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    #[default]
    V1,
    /// Adds the standing, relays and loans.
    V2,
    /// Adds lookups, and the layouts of states that move by order.
    V3,
}

impl Version {
    pub(crate) const NEWEST_FIRST: [Self; 3] = [Self::V3, Self::V2, Self::V1];

    /// Returns the packet that announces a status in this version.
    pub(crate) fn announcement(self, status: &Status) -> Packet {
        match self {
            Self::V1 => Packet::Status(status.clone()),
            Self::V2 => Packet::Standing(status.clone(), status.standing.clone()),
            Self::V3 => Packet::StandingV3(status.clone(), status.standing.clone()),
        }
    }
}

/// A packet on its way through a relay. Older nodes drop it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Relayed {
    /// Goes from the sender to the relay.
    To(NodeName, Packet),
    /// Goes from the relay to the receiver.
    From(NodeName, Packet),
}

/// A node, and the way in which packets are exchanged with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    pub(crate) node: NodeName,
    /// The relay, if the packets do not use the link with the node.
    pub(crate) via: Option<NodeName>,
}

impl Path {
    pub(crate) fn direct(node: NodeName) -> Self {
        Self { node, via: None }
    }
}

/// The state of a node, which it announces after each change and once a second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    /// The id of the node's disk, if it has one that works.
    pub(crate) disk: Option<u64>,
    /// True if the disk has the log of a group.
    pub(crate) has_log: bool,
    /// The group whose table the node follows.
    pub(crate) group: Option<u64>,
    /// The index of the node's copy of the table.
    pub(crate) index: u64,
    pub(crate) leads: Option<Reign>,
    /// The voters, if the node leads them.
    pub(crate) voters: Vec<NodeName>,
    pub(crate) is_leaving: bool,
    /// Travels beside the status. It is the default for an older node, and through a relay.
    #[serde(skip)]
    pub(crate) standing: Standing,
}

impl Status {
    /// Returns whether the node has begun to leave. An older node shows that only at the end.
    pub(crate) fn leaves(&self) -> bool {
        self.is_leaving || self.standing.is_resigning
    }
}

/// The part of a node's state that older nodes neither announce nor read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    /// True from the start of a leave. The node then wants to give up its vote and the lead.
    pub(crate) is_resigning: bool,
    /// True if the node's disk votes, and has caught up since the node's start.
    pub(crate) is_caught_up: bool,
    /// The floor of the last recovery, if the node has checked that its disk is not outdated by it.
    pub(crate) floor: u64,
    /// The group and the floor of the last recovery that the node's disk knows. No earlier reign counts.
    pub(crate) recovery: Option<Reign>,
    /// The voters according to the node's disk, after the length that its log had when it found them.
    pub(crate) voters_on_disk: (u64, Vec<NodeName>),
    /// The time for which voters have been away, if the node leads them.
    pub(crate) away_seconds: Vec<(NodeName, u64)>,
    /// The epochs of the node's shards that have given a [loan](crate::loan). The leader moves none of them.
    pub(crate) lending: Vec<u64>,
}

/// The time in which one node leads a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reign {
    /// The id of the group: the time at which it was formed, in microseconds.
    pub(crate) group: u64,
    pub(crate) number: u64,
}

/// A request to the leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Executes an encoded command.
    Propose(Vec<u8>),
    Renew(SessionId),
    /// Asks for an index that includes every command that is committed now.
    Index,
    /// Asks for all updates of the table after this index. It has no answer.
    Follow(u64),
    /// Asks whether the sender, which leaves, may go. Older leaders drop it.
    Dismiss,
    /// Asks the leader to hand the lead to this voter, or to any. Older leaders drop it.
    Abdicate(Option<NodeName>),
}

/// An answer of the leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The request has succeeded at this index of the table.
    Done(u64),
    Refused(Refusal),
    /// The node does not lead, or is busy. The request was and will not be executed.
    NotExecuted,
    /// The request may have been executed, or may be later.
    Unknown,
}

/// A part of the table, from the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Update {
    Commands { after: u64, commands: Vec<Vec<u8>> },
    Snapshot { index: u64, offset: u64, part: Vec<u8>, is_last: bool },
}
