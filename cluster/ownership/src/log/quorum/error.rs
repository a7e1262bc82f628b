use thiserror::Error;
use umbel_actors::storage::{JournalError, StorageError, StoragePath};
use umbel_derive::DebugAsDisplay;

use super::Voter;

/// The reason why a voter did not start.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The file could not be opened, or its first record not be written.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The file belongs to another node, or is not that of a voter. It was not changed.
    #[error("`{path}` belongs to {owner}; move it away, or start that node")]
    Foreign {
        /// The file.
        path: StoragePath,
        /// Its owner.
        owner: String,
    },
    /// The file has a record that this release cannot read. It was not changed.
    #[error("cannot read record {number} of `{path}`: {why}")]
    Unreadable {
        /// The file.
        path: StoragePath,
        /// The number of the record, from 1.
        number: u64,
        /// The reason.
        why: String,
    },
    /// The table rejected its own snapshot.
    #[error("cannot restore the table from its snapshot: {0}")]
    Table(String),
    /// The voter stopped while it was starting.
    #[error("the voter stopped during its start: {0}")]
    Stopped(String),
}

/// The reason why a command has no answer.
#[derive(Clone, DebugAsDisplay, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum Undecided {
    /// Another voter leads the group, or none has a majority. The command was and will not be executed.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The command is too long. It was and will not be executed.
    #[error("the command has {bytes} bytes, the limit is {bytes_max}")]
    TooLong {
        /// The length of the command.
        bytes: usize,
        /// The limit, [`COMMAND_BYTES_MAX`](super::COMMAND_BYTES_MAX).
        bytes_max: usize,
    },
    /// The voter has stopped. The command was and will not be executed.
    #[error("the voter has stopped; ask another one")]
    Stopped,
    /// No majority answered in time, or the leader changed. The command was executed, or will be, or
    /// never.
    #[error("no majority confirmed the command; it may still be executed")]
    Unknown,
}

/// The error if a voter does not lead the group.
#[derive(Clone, DebugAsDisplay, Default, Error, PartialEq, Eq)]
#[error("this voter is not the leader: {}", match .leader {
    Some(leader) => format!("ask node {}", leader.node),
    None => "try again after the election".to_owned(),
})]
pub struct NotLeader {
    /// The leader, if this voter knows it.
    pub leader: Option<Voter>,
}

/// The reason why a group was not formed.
#[derive(Clone, DebugAsDisplay, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum FormError {
    /// This voter is already a member of a group. Nothing was changed.
    #[error("this voter is already a member of a group")]
    AlreadyFormed,
    /// The list does not contain this voter. Nothing was changed.
    #[error("the first voters do not include this one")]
    NotIncluded,
    /// The voter has stopped. The group is formed if this voter is a member after a restart.
    #[error("the voter has stopped; start it again to see whether the group was formed")]
    Stopped,
}

/// The reason why the voters were not changed, or not completely.
#[derive(Clone, DebugAsDisplay, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeError {
    /// Another voter leads the group, or none does.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// Another change is in progress. Nothing was changed.
    #[error("another change of the voters is in progress; try again later")]
    InProgress,
    /// The list is empty. Nothing was changed.
    #[error("a group needs at least one voter")]
    NoVoters,
    /// The voter has stopped, or the leader changed. The next leader completes the change, or the old
    /// voters stay.
    #[error("the outcome of the change is unknown; compare the voters, then repeat it")]
    Unknown,
}

/// The reason why the lead was not handed over.
#[derive(Clone, DebugAsDisplay, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferError {
    /// Another voter leads the group, or none does.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The successor is not a voter. This voter still leads.
    #[error("the successor is not a voter; choose another one")]
    NotAVoter,
    /// The successor lacks entries, or it or a majority does not answer. This voter still leads.
    #[error("the successor or a majority is behind or does not answer; choose another voter")]
    NotReady,
    /// This voter has resigned. The successor leads, or the voters elect a leader as after a failure.
    #[error("the successor has not confirmed that it leads; wait for the election")]
    Unknown,
}

/// The reason why a group was not recovered.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// There is no file, or its voter was never a member of a group. Nothing was changed.
    #[error("this storage has no table of the voters; use that of another voter")]
    NoGroup,
    /// The file could not be read. Nothing was changed.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The new file could not be written. The storage has the old file or the new one.
    #[error("cannot write the recovered file: {0}; remove the fault and repeat the recovery")]
    Write(String),
}
