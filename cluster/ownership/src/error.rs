//! The errors of an ownership.

use std::error::Error;
use std::fmt::Display;
use std::time::Duration;

use thiserror::Error;
use umbel_cluster::protocol::IdentityError;
use umbel_derive::DebugAsDisplay;

use crate::grants::{Name, ROWS_MAX, Refusal};

/// The reason why an ownership did not start. The node goes on, and the start can be repeated.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The node is not a development node, or has a storage, and no voters were named.
    #[error(
        "name the first voters, the same on every node: `Ownership::builder(&node).voters([\"a\", \"b\", \"c\"])`"
    )]
    NoVoters,
    /// The number of different voters is not 1, 3 or 5.
    #[error("{0} different voters are named: name 1, 3 or 5")]
    VoterCount(usize),
    /// No node can have the name of a voter.
    #[error("invalid name of a voter: {0}")]
    VoterName(#[from] IdentityError),
    /// This node is named as a voter, and has no storage.
    #[error(
        "this node is a voter: give it a disk with `.storage(Arc::new(DirStorage::open(path).await?))`"
    )]
    NoStorage,
    /// The shared log cannot serve this node, cannot be read, or is not that of the cluster's leader.
    #[error("cannot use the shared log: {0}")]
    SharedLog(String),
    /// The lease is out of range.
    #[error("the lease is {0:?}: it must be from 1s to 60s")]
    Lease(Duration),
    /// The voter's file cannot be used. Its content is kept.
    #[error("cannot use the disk of this voter: {0}")]
    Storage(#[source] Box<dyn Error + Send + Sync>),
    /// The voter's file is damaged. It was not changed.
    #[error(
        "`ownership.journal` is damaged at byte {at_bytes}: if a majority of the voters is healthy, move \
         it away and start again; never restore it from a backup"
    )]
    Damaged {
        /// The offset of the first record that cannot be read.
        at_bytes: u64,
    },
    /// The node already has an ownership.
    #[error("this node already has an ownership: clone that one")]
    AlreadyStarted,
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
    /// No majority of the voters gave this node a lease in time.
    #[error("no quorum within {waited:?}: {why}")]
    NoQuorum {
        /// The time that the node has waited.
        waited: Duration,
        /// The state of each voter that is missing.
        why: String,
    },
}

/// The reason why a request to an [`Ownership`](crate::Ownership) failed.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OwnershipError {
    /// The name is in use. No actor was started or stopped.
    #[error("the name {name:?} is taken{}", .holder.as_ref().map(|it| format!(" by node {it}")).unwrap_or_default())]
    Taken {
        /// The name.
        name: String,
        /// The node that holds it. `None` between two holders.
        holder: Option<String>,
    },
    /// No node offers this kind and has the role. Nothing was changed.
    #[error("no node can run {0:?}: call `offer` for its kind on a node that has its role")]
    NotOffered(String),
    /// The entities already have another number of shards. Nothing was changed.
    #[error(
        "the entities {name:?} have {existing} shards, not {wanted}: keep the number, or choose another name"
    )]
    Shards {
        /// The name of the entities.
        name: String,
        /// The number in the cluster's table.
        existing: u16,
        /// The number in the request.
        wanted: u16,
    },
    /// This node has used the name for another type. Nothing was changed.
    #[error("this node already uses {0:?} for another type: choose another name")]
    OtherType(String),
    /// Another node declares the name with another type of messages, keys or arguments. This node does
    /// not run it.
    #[error(
        "node {node} declares {name:?} with other types: it has {theirs}, and this node has {own}; use \
         the same types, choose another name, or first stop all nodes that have the others"
    )]
    Mismatch {
        /// The name.
        name: String,
        /// One of the nodes that have the other types.
        node: String,
        /// The description of the types on that node.
        theirs: String,
        /// The description of the types in the request.
        own: String,
    },
    /// An argument is out of range. Nothing was changed.
    #[error("invalid {what}: {why}")]
    Invalid {
        /// The argument.
        what: &'static str,
        /// The rule that it breaks.
        why: String,
    },
    /// The cluster has too many names and shards, or this node too many kinds. Nothing was changed.
    #[error(
        "the cluster has its maximum of {ROWS_MAX} names and shards, or this node offers too many kinds"
    )]
    Full,
    /// The actor of a claim did not start. The name becomes free again.
    #[error("the actor did not start: {0}")]
    NotStarted(String),
    /// This node reaches no leader of the voters, or has lost its lease. Nothing was changed.
    #[error(
        "this node reaches no leader of the voters, or has lost its lease; nothing was changed \
         (`umbel status` names the cause)"
    )]
    NoQuorum,
    /// The voters did not answer in time. The request may still take effect.
    #[error("the voters did not answer in time; the request may still take effect")]
    Unknown,
}

impl StartError {
    pub(crate) fn storage(why: impl Error + Send + Sync + 'static) -> Self {
        Self::Storage(Box::new(why))
    }
}

impl OwnershipError {
    pub(crate) fn invalid(what: &'static str, why: impl Display) -> Self {
        Self::Invalid { what, why: why.to_string() }
    }

    pub(crate) fn refused(name: &Name, why: Refusal) -> Self {
        let name = name.to_string();
        match why {
            Refusal::Outdated => Self::NoQuorum,
            Refusal::Taken(holder) => Self::Taken { name, holder: holder.map(|it| it.to_string()) },
            Refusal::NotOffered => Self::NotOffered(name),
            Refusal::Full => Self::Full,
            Refusal::Shards(_) | Refusal::Invalid => Self::invalid("request", why),
        }
    }
}

/// The reason why a session does not offer a kind.
#[derive(Debug, Error)]
pub(crate) enum NotOffered {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Mismatch(#[from] OwnershipError),
}
