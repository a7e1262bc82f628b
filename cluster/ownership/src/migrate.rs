//! The tables and shared logs that releases 0.1 have stored. `docs/internals/table-formats.md` has the argument.
//!
//! Each log begins in format 1, and has format 2 from its first [`Command::Raise`] on. A leader proposes that command
//! before any other, so only the replay of a log ever has a table of format 1.

mod first;

use self::first::FirstSnapshot;
use crate::grants::{Command, Grants, Refusal};
use crate::log::quorum::format::{Unreadable, decode, encode_as};

/// The version of a snapshot from before the raise.
const FIRST: u8 = 1;

/// The result of a command in a log that has had no raise yet.
pub(crate) enum Replayed {
    /// The table still has format 1. Contains the command's refusal, if any.
    Old(Option<Refusal>),
    /// The command is the raise. The table has the current format, and has not counted the command yet.
    Raised,
}

/// Replays a command of a log that has had no raise yet. `None` stands for an unreadable one.
pub(crate) fn replay(table: &mut Grants, index: u64, command: Option<Command>) -> Replayed {
    match command {
        Some(Command::Raise) => {
            raise(table);
            Replayed::Raised
        }
        Some(command) => Replayed::Old(first::replay(table, index, command).err()),
        None => Replayed::Old(Some(table.skip(index))),
    }
}

/// Gives a table from before the raise the current format.
pub(crate) fn raise(table: &mut Grants) {
    first::raise(table);
}

/// Encodes a table from before the raise. A voter may shorten its log before it has got that far.
pub(crate) fn snapshot(table: &Grants) -> Vec<u8> {
    encode_as(FIRST, &FirstSnapshot::from(table.clone()))
}

/// Reads a snapshot from before the raise. Returns `None` for any other one.
pub(crate) fn restore(snapshot: &[u8]) -> Option<Result<Grants, Unreadable>> {
    snapshot.starts_with(&[FIRST]).then(|| decode::<FirstSnapshot>(snapshot).map(Grants::from))
}

/// Returns whether a node of a release 0.1 has written a shared log's head of this version.
///
/// Such a node cannot link with this one, and never uses a log whose head has a later version.
pub(crate) fn is_old_head(version: u8) -> bool {
    matches!(version, 1 | 2)
}

/// Explains why this node leaves the shared log to a leader that writes an [old head](is_old_head).
pub(crate) fn old_leader(node: &str) -> String {
    format!("node {node} leads by it, and has a release 0.1 of Umbel: stop all old nodes")
}

#[cfg(test)]
mod tests;
