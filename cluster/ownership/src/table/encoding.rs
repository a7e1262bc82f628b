//! The stored form of commands and snapshots: a version, and a value in the encoding of messages.

use crate::grants::{Command, FORMAT_MAX, Grants};

use crate::log::quorum::format::{Unreadable, decode, encode_as};

/// Number of the commands that have version 1. The others have version 2, and count their positions from 0 again.
const FIRST_COMMANDS: u8 = 15;

pub(crate) fn encode_command(command: &Command) -> Vec<u8> {
    let mut bytes = encode_as(1, command);
    if let Some(position) = bytes[1].checked_sub(FIRST_COMMANDS) {
        bytes[..2].copy_from_slice(&[2, position]);
    }
    bytes
}

/// Returns `None` for a command that this release does not know.
pub(crate) fn decode_command(bytes: &[u8]) -> Option<Command> {
    match bytes {
        [1, 0..FIRST_COMMANDS, ..] => decode(bytes).ok(),
        [2, position @ 0..FIRST_COMMANDS, fields @ ..] => {
            decode(&[&[1, FIRST_COMMANDS + position][..], fields].concat()).ok()
        }
        _ => None,
    }
}

pub(crate) fn encode_snapshot(table: &Grants) -> Vec<u8> {
    encode_as(FORMAT_MAX, table)
}

pub(crate) fn decode_snapshot(bytes: &[u8]) -> Result<Grants, Unreadable> {
    match bytes.first().copied() {
        Some(FORMAT_MAX) => decode(bytes),
        other => Err(Unreadable::Version(other)),
    }
}
