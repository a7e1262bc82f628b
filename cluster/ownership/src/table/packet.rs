//! The packets that the nodes of an ownership exchange.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_cluster::protocol::NodeName;

use crate::grants::{Condition, Defect, Kind, Name, Refusal, SessionId};

/// A packet from one node to another, or to itself. Its variant is identified by position.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Packet {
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
    /// Asks the leader for an answer. Any other node relays it to its leader.
    Seek {
        round: u64,
    },
    /// The leader's answer to a seek.
    Found {
        round: u64,
        status: Status,
    },
    /// The number of states of entities that the sender has lost, while it or the receiver leaves.
    Lost {
        entities: Name,
        states: u64,
    },
    /// Asks a node to look for a mark in its database.
    Lookup(Lookup),
    /// The answer to a lookup.
    Report {
        id: u64,
        report: Report,
    },
    /// The status of the sender.
    Status(Status),
    /// Asks a node which form of some arguments it reads.
    Trial(Trial),
    /// Asks a lender for more time.
    Renewal(Renewal),
    /// The answer to a renewal.
    Renewed {
        id: u64,
        renewed: Renewed,
    },
    /// A node's report to the leader.
    Condition(Condition),
    /// The answer to a condition: the defects for which the session gives way.
    Verdict {
        session: SessionId,
        defects: BTreeSet<Defect>,
    },
}

/// A request to renew [loans](crate::holding::loan).
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Renewal {
    pub(crate) id: u64,
    pub(crate) lender: SessionId,
    /// The epochs under which the borrower has held the shards. No two grants have the same one.
    pub(crate) epochs: BTreeSet<u64>,
}

/// The loans that a lender has renewed, and their time.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Renewed {
    pub(crate) epochs: BTreeSet<u64>,
    pub(crate) time: Duration,
}

/// A packet on its way through a relay.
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
    pub(crate) leads: Option<LeaderEpoch>,
    /// The voters, if the node leads them.
    pub(crate) voters: Vec<NodeName>,
    pub(crate) is_leaving: bool,
    /// True from the start of a leave. The node then wants to give up its vote and the lead.
    pub(crate) is_resigning: bool,
    /// True if the node's disk votes, and has caught up since the node's start.
    pub(crate) is_caught_up: bool,
    /// The floor of the last recovery, if the node has checked that its disk is not outdated by it.
    pub(crate) floor: u64,
    /// The group and the floor of the last recovery that the node's disk knows. No earlier leader epoch counts.
    pub(crate) recovery: Option<LeaderEpoch>,
    /// The voters according to the node's disk, after the length that its log had when it found them.
    pub(crate) voters_on_disk: (u64, Vec<NodeName>),
    /// The time for which voters have been away, if the node leads them.
    pub(crate) away_seconds: Vec<(NodeName, u64)>,
    /// The epochs of the node's shards that have given a [loan](crate::holding::loan). The leader moves none of them.
    pub(crate) lending: Vec<u64>,
    /// True while the runtime of the node's application is late or hung.
    pub(crate) is_late: bool,
    /// The time for which that runtime has made no progress, once its revocable shards should move.
    pub(crate) stalled_seconds: Option<u64>,
    /// True once the start of the node's ownership has returned.
    pub(crate) has_started: bool,
    /// The node's session. The table names a new incarnation in it only later.
    pub(crate) session: Option<SessionId>,
    /// The sessions whose nodes this node does not hear.
    pub(crate) unheard: Vec<(SessionId, Absence)>,
    /// The number of [loans](crate::holding::loan) that the node has taken, or is asking for.
    pub(crate) loans: u32,
    /// The session of an earlier process, whose end this node has proved.
    pub(crate) predecessor: Option<SessionId>,
}

impl Status {
    /// Returns whether the node has begun to leave.
    pub(crate) fn leaves(&self) -> bool {
        self.is_leaving || self.is_resigning
    }
}

/// The way in which a node misses another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Absence {
    Silent,
    /// A dial was refused after the end of the link, or a later incarnation runs without the session.
    Gone,
}

/// The time in which one node leads a group. Its number is [`Grants::reign`](crate::grants::Grants::reign).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LeaderEpoch {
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
    /// Asks whether the sender, which leaves, may go.
    Dismiss,
    /// Asks the leader to hand the lead to this voter, or to any.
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

/// Both forms of an actor's arguments. The [`Answer`] is `Refused` if they need names, `Done` if they do not, and
/// `NotExecuted` if the node lacks the kind.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub(crate) id: u64,
    pub(crate) kind: Kind,
    pub(crate) plain: Vec<u8>,
    pub(crate) named: Vec<u8>,
}

/// A request to look for a mark in the database of a kind.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Lookup {
    pub(crate) id: u64,
    pub(crate) kind: Kind,
    pub(crate) mark: i64,
}

/// A node's answer to a lookup. The default is that of a node without the kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) stage: Stage,
    /// True if the node was admitted in any session, and not refused since. False from its giving way for
    /// this database until a read succeeds.
    pub(crate) has_run: bool,
    /// `None` if the node has not read its database.
    pub(crate) has_mark: Option<bool>,
}

/// The progress of a node's check in its current session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The node will ask all others before it takes a shard.
    #[default]
    Idle,
    Checking,
    Admitted,
}
