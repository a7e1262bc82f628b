//! The encoding of everything that a voter stores or sends. It does not change with openraft.
//!
//! The first byte is the version. The rest is a value in the encoding of messages.
//!
//! A command or a snapshot has the version of its format. A record or a packet has the highest version of its
//! contents. So an older node refuses the whole of it, and never skips a command that it does not know.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{
    BasicNode, CommittedLeaderId, Entry, EntryPayload, LeaderId, LogId, Membership,
    StoredMembership, Vote,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;
use umbel_actors::codec::{self, DecodeError, Limits};
use umbel_grants::FORMAT_MAX;

use super::group::{Batch, Group};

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

/// Encodes a value that every release may read.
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

impl From<LogId<u64>> for Position {
    fn from(id: LogId<u64>) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<Position> for LogId<u64> {
    fn from(position: Position) -> Self {
        // With one leader in each term, the id of the node is not part of the position.
        Self::new(CommittedLeaderId::new(position.term, 0), position.index)
    }
}

/// A vote in an election, or the acceptance of an elected leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ballot {
    term: u64,
    candidate: Option<u64>,
    is_elected: bool,
}

impl From<Vote<u64>> for Ballot {
    fn from(vote: Vote<u64>) -> Self {
        let LeaderId { term, voted_for } = vote.leader_id;
        Self { term, candidate: voted_for, is_elected: vote.committed }
    }
}

impl From<Ballot> for Vote<u64> {
    fn from(ballot: Ballot) -> Self {
        let leader_id = LeaderId { term: ballot.term, voted_for: ballot.candidate };
        Self { leader_id, committed: ballot.is_elected }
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

impl From<&Membership<u64, BasicNode>> for Members {
    fn from(members: &Membership<u64, BasicNode>) -> Self {
        let nodes = members.nodes().map(|(id, node)| (*id, node.addr.clone()));
        Self { voters: members.get_joint_config().clone(), nodes: nodes.collect() }
    }
}

impl From<Members> for Membership<u64, BasicNode> {
    fn from(members: Members) -> Self {
        let nodes = members.nodes.into_iter().map(|(id, addr)| (id, BasicNode { addr }));
        Self::new(members.voters, nodes.collect::<BTreeMap<_, _>>())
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
    pub(super) fn new(
        last: Option<LogId<u64>>,
        members: &StoredMembership<u64, BasicNode>,
    ) -> Self {
        Self {
            last: last.map(Into::into),
            members_at: members.log_id().map(Into::into),
            members: members.membership().into(),
        }
    }

    pub(super) fn members(&self) -> StoredMembership<u64, BasicNode> {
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

impl From<&Entry<Group>> for Line {
    fn from(entry: &Entry<Group>) -> Self {
        let content = match &entry.payload {
            EntryPayload::Blank => Content::Nothing,
            EntryPayload::Normal(batch) => Content::Commands(batch.commands.clone()),
            EntryPayload::Membership(members) => Content::Members(members.into()),
        };
        Self { at: entry.log_id.into(), content }
    }
}

impl From<Line> for Entry<Group> {
    fn from(line: Line) -> Self {
        let payload = match line.content {
            Content::Nothing => EntryPayload::Blank,
            Content::Commands(commands) => EntryPayload::Normal(Batch::new(commands)),
            Content::Members(members) => EntryPayload::Membership(members.into()),
        };
        Self { log_id: line.at.into(), payload }
    }
}
