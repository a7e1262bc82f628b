//! The encoding of everything that a voter stores or sends. It does not change with openraft.
//!
//! The first byte is the version. The rest is a value in the encoding of messages.
//!
//! A command or a snapshot has the version of its format. A record or a packet has the highest version of its
//! contents. So a node that lacks a format refuses the whole of it, and never skips a command that it does not know.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{BasicNode, EntryPayload};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;
use umbel_actors::codec::{self, DecodeError, Limits};

use super::group::{Batch, Entry, LogId, Membership, StoredMembership, Vote};
use crate::grants::FORMAT_MAX;

/// The reason why bytes were not read.
#[derive(Debug, Error)]
pub(crate) enum Unreadable {
    #[error("format {0:?} is unknown: use the release that wrote it")]
    Version(Option<u8>),
    #[error(transparent)]
    Value(#[from] DecodeError),
}

/// Returns the version that a reader of all these encoded values needs.
pub(crate) fn version_of(contents: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u8 {
    let versions = contents.into_iter().filter_map(|it| it.as_ref().first().copied());
    versions.filter(|it| *it <= FORMAT_MAX).fold(1, u8::max)
}

/// Encodes a value in version 1.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    encode_as(1, value)
}

pub(crate) fn encode_as(version: u8, value: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![version];
    codec::encode(value, &mut bytes, usize::MAX).expect("the types of this module can be encoded");
    bytes
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unreadable> {
    match bytes.split_first() {
        Some((1..=FORMAT_MAX, value)) => Ok(codec::decode(value, Limits::default())?),
        other => Err(Unreadable::Version(other.map(|(version, _)| *version))),
    }
}

/// Bytes that are copied at once. Their encoding is that of a `Vec<u8>`, which serde visits byte by
/// byte: too slowly for a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bytes(pub(super) Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(|bytes| Self(bytes.to_vec()))
    }
}

/// The place of an entry in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) term: u64,
    pub(super) index: u64,
}

impl From<LogId> for Position {
    fn from(id: LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<Position> for LogId {
    fn from(position: Position) -> Self {
        Self::new_term_index(position.term, position.index)
    }
}

/// A vote in an election, or the acceptance of an elected leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ballot {
    term: u64,
    candidate: Option<u64>,
    is_elected: bool,
}

impl From<Vote> for Ballot {
    fn from(vote: Vote) -> Self {
        let Vote { leader_id, committed } = vote;
        Self { term: leader_id.term, candidate: Some(leader_id.voted_for), is_elected: committed }
    }
}

impl From<Ballot> for Vote {
    fn from(ballot: Ballot) -> Self {
        // openraft has no vote without a candidate. One for the id 0 promises only more.
        let vote = Self::new(ballot.term, ballot.candidate.unwrap_or(0));
        Self { committed: ballot.is_elected, ..vote }
    }
}

/// The members of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Members {
    /// The ids of the voters. During a change there are two sets, and each must agree.
    voters: Vec<BTreeSet<u64>>,
    /// The names of all members' nodes, by their ids.
    nodes: BTreeMap<u64, String>,
}

impl From<&Membership> for Members {
    fn from(members: &Membership) -> Self {
        let nodes = members.nodes().map(|(id, node)| (*id, node.addr.clone()));
        Self { voters: members.get_joint_config().clone(), nodes: nodes.collect() }
    }
}

impl From<Members> for Membership {
    fn from(members: Members) -> Self {
        let Members { voters, mut nodes } = members;
        // A voter without a node still counts, and is never reached.
        for id in voters.iter().flatten() {
            nodes.entry(*id).or_default();
        }
        let nodes = nodes.into_iter().map(|(id, addr)| (id, BasicNode { addr }));
        Self::new(voters, nodes.collect::<BTreeMap<_, _>>()).expect("each voter has a node")
    }
}

/// The state before the first entry of a log, except for the table itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Applied {
    /// The last entry that the state contains.
    pub(super) last: Option<Position>,
    members_at: Option<Position>,
    members: Members,
}

impl Applied {
    pub(super) fn new(last: Option<LogId>, members: &StoredMembership) -> Self {
        Self {
            last: last.map(Into::into),
            members_at: members.log_id().map(Into::into),
            members: members.membership().into(),
        }
    }

    pub(super) fn members(&self) -> StoredMembership {
        StoredMembership::new(self.members_at.map(Into::into), self.members.clone().into())
    }
}

/// An entry of the log.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) at: Position,
    content: Content,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Content {
    /// The first entry of a leader.
    Nothing,
    Commands(Vec<Vec<u8>>),
    Members(Members),
}

impl Line {
    pub(super) fn commands(&self) -> &[Vec<u8>] {
        match &self.content {
            Content::Commands(commands) => commands,
            Content::Nothing | Content::Members(_) => &[],
        }
    }
}

impl From<&Entry> for Line {
    fn from(entry: &Entry) -> Self {
        let content = match &entry.payload {
            EntryPayload::Blank => Content::Nothing,
            EntryPayload::Normal(batch) => Content::Commands(batch.0.clone()),
            EntryPayload::Membership(members) => Content::Members(members.into()),
        };
        Self { at: entry.log_id.into(), content }
    }
}

impl From<Line> for Entry {
    fn from(line: Line) -> Self {
        let payload = match line.content {
            Content::Nothing => EntryPayload::Blank,
            Content::Commands(commands) => EntryPayload::Normal(Batch(commands)),
            Content::Members(members) => EntryPayload::Membership(members.into()),
        };
        Self { log_id: line.at.into(), payload }
    }
}
