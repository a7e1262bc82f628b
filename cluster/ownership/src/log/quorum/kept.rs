//! The content of a voter's file: its records, and the state that follows from them.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::LogState;
use serde::{Deserialize, Serialize};
use umbel_actors::codec::{self, Limits};

use super::format::{
    Applied, Ballot, Bytes, Line, Position, Unreadable, decode, encode_as, version_of,
};
use super::group::{Entry, Group, LogId};

/// The kind of a voter's file, in its first record.
pub(super) const KIND: &str = "umbel quorum";

/// The version of the file, which is that of its last [`Record::Owner`]. A release refuses a file of a later version.
pub(super) const VERSION: u8 = 3;

/// The byte with which the value of a [`Record::Owner`] begins.
const OWNER: u8 = 0;

/// A record of the file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    /// The first record of each file. A later one raises the version of the file, or tries the disk.
    Owner(Owner),
    /// The newest vote.
    Vote(Ballot),
    /// The next entry of the log.
    Entry(Line),
    /// Removes the entries from this index on.
    Cut(u64),
    /// The state before the first entry.
    Base(Arc<Base>),
}

impl Record {
    pub(super) fn encode(&self) -> Vec<u8> {
        let version = match self {
            Self::Owner(_) => VERSION,
            Self::Entry(line) => version_of(line.commands()),
            Self::Base(base) => version_of([&base.table.0]),
            Self::Vote(_) | Self::Cut(_) => 1,
        };
        encode_as(version, self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Unreadable> {
        match bytes {
            [VERSION, OWNER, owner @ ..] => {
                Ok(Self::Owner(codec::decode(owner, Limits::default())?))
            }
            _ => decode(bytes),
        }
    }
}

/// The voter that a file belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Owner {
    /// Distinguishes this kind of file from others.
    pub(super) kind: String,
    pub(super) cluster: String,
    pub(super) node: String,
    /// The id under which the voter votes. It is drawn for an empty disk: a voter that has lost its
    /// votes must not vote again under the same id.
    pub(super) voter: u64,
}

/// A snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Base {
    pub(super) applied: Applied,
    pub(super) table: Bytes,
}

/// The state that follows from the records.
#[derive(Debug, Default)]
pub(super) struct Kept {
    pub(super) vote: Option<Ballot>,
    pub(super) base: Option<Arc<Base>>,
    /// The last entry that was dropped from the start of `entries`.
    pub(super) dropped: Option<Position>,
    pub(super) entries: BTreeMap<u64, Entry>,
}

impl Kept {
    /// Adds a record, after it was written or when it is read back.
    pub(super) fn add(&mut self, record: Record) {
        match record {
            Record::Owner(_) => {}
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Entry(line) => {
                self.entries.insert(line.at.index, line.into());
            }
            Record::Cut(from) => drop(self.entries.split_off(&from)),
            Record::Base(base) => {
                self.dropped = base.applied.last;
                self.base = Some(base);
            }
        }
    }

    /// Drops the entries up to a position from memory.
    pub(super) fn drop_to(&mut self, position: Position) {
        self.entries = self.entries.split_off(&(position.index + 1));
        self.dropped = self.dropped.max(Some(position));
    }

    /// Returns whether the file has this base or a newer one, or entries after it were dropped.
    pub(super) fn is_outdated(&self, base: &Base) -> bool {
        let last = base.applied.last;
        self.base.as_ref().is_some_and(|old| old.applied.last >= last) || self.dropped > last
    }

    /// Returns the records that follow this base in a new file, unless it is outdated.
    pub(super) fn records_after(&self, base: &Base) -> Option<Vec<Record>> {
        let after = base.applied.last.map_or(0, |last| last.index + 1);
        let vote = self.vote.map(Record::Vote);
        let entries = self.entries.range(after..).map(|(_, entry)| Record::Entry(entry.into()));
        (!self.is_outdated(base)).then(|| vote.into_iter().chain(entries).collect())
    }

    pub(super) fn log_state(&self) -> LogState<Group> {
        let dropped = self.dropped.map(LogId::from);
        let last = self.entries.last_key_value().map(|(_, entry)| entry.log_id);
        LogState { last_purged_log_id: dropped, last_log_id: last.or(dropped) }
    }
}
