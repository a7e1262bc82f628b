//! The changes of the table, and their results.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_cluster::protocol::{Incarnation, NodeName};
use umbel_derive::DebugAsDisplay;

use crate::grants::facts::Setting;
use crate::grants::row::{Ending, Key, Kind, Name, Policy, SessionId};
use crate::grants::session::Enrolment;
use crate::grants::signature::Signature;

/// A change of the table. Stored logs identify its variant by position.
///
/// A command names the session, epoch or leader epoch that it was decided for. So one that arrives late
/// or twice does no harm. The exceptions are `Claim` and `Spawn`, which a node never repeats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields of all variants are the same few terms")]
pub enum Command {
    /// Begins a leader epoch. The first one also sets the id of the group.
    Lead { group: u64 },
    /// Opens a session.
    Enrol(Enrolment),
    /// Occurs only in logs of an earlier format. A table that runs refuses it.
    Offer { session: SessionId, kind: Kind },
    /// Asks the leader to move everything away from a session.
    Drain { session: SessionId },
    /// Closes a session whose node has stopped its actors.
    Close { session: SessionId },
    /// Closes a session whose lease has ended, unless the leader epoch `reign` has ended too.
    Expire { session: SessionId, reign: u64 },
    /// Takes a free name.
    Claim { name: Name, session: SessionId, token: u64 },
    /// Creates the row of an actor that the leader places.
    Spawn { name: Name, kind: Name, arguments: Vec<u8>, policy: Policy },
    /// Ends an actor for good. Only the first such command succeeds.
    Stop { name: Name, created: u64 },
    /// Grants a row that has no holder.
    Assign { key: Key, session: SessionId },
    /// Reports that the holder's actor runs.
    Opened { key: Key, epoch: u64, actor: u64 },
    /// Reports that the holder's actor has ended, which ends the grant.
    Ended { key: Key, epoch: u64, ending: Ending },
    /// Begins a planned move.
    Move { key: Key, epoch: u64, to: SessionId },
    /// Completes a planned move, and grants the row to the next holder.
    Yield { key: Key, epoch: u64 },
    /// Sets the number of voters that the leader keeps.
    Voters { count: u8 },
    /// Begins the part of a log that has the current format. It changes nothing in a table that runs.
    Raise,
    /// Changes a setting of the cluster.
    Set(Setting),
    /// Adds a kind with these types to a session, and creates the row of a singleton or the shards of entities.
    /// It is outdated if the kind has a [rival](crate::grants::Grants::rivals).
    Declare { session: SessionId, kind: Kind, signature: Signature },
    /// Records that the node of a session compares its databases with those of other nodes.
    CheckDatabases { session: SessionId },
    /// Records that the process of a session goes on as a later incarnation of its node.
    Rejoin { session: SessionId, incarnation: Incarnation },
}

/// The part of the table that a command has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changed {
    /// No row is affected.
    NoRow,
    /// One row was created, changed or removed.
    Row(Key),
    /// Any row may be affected.
    AnyRow,
}

/// The reason why a command has changed nothing.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Refusal {
    /// The session, epoch or leader epoch of the command has ended.
    #[error("the command is outdated")]
    Outdated,
    /// The name is in use. Contains the holder, if it has one now.
    #[error("the name is taken")]
    Taken(Option<NodeName>),
    /// The entities have this other number of shards.
    #[error("the entities have {0} shards")]
    Shards(u16),
    /// No node offers the kind and has the role.
    #[error("no node offers the kind")]
    NotOffered,
    /// The table has its maximum number of rows, of sessions, or of kinds in this session.
    #[error("the table is full")]
    Full,
    /// The command is unknown, or one of its values is out of range.
    #[error("the command is invalid")]
    Invalid,
}
