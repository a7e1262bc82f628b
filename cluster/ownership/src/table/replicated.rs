//! The table of grants on a voter.

use std::collections::VecDeque;

use tokio::sync::watch;
use umbel_grants::{Changed, Command, CommandV2, Grants, Purpose, Refusal};

use crate::log::quorum::Table;
use crate::log::quorum::format::{Unreadable, decode, encode, encode_as, version_of};
use crate::table::packet::Update;

/// Number of commands that are kept for followers. One that lacks more gets a snapshot.
const RECENT_MAX: usize = 4096;

/// Length from which an update takes no further command. Also the length of a snapshot's parts.
const UPDATE_BYTES: usize = 12 << 10;

/// The table of a voter, with its newest commands.
#[derive(Default)]
pub(crate) struct Replicated {
    pub(crate) grants: Grants,
    recent: VecDeque<Vec<u8>>,
    /// Notified after each command.
    pub(crate) applied: watch::Sender<()>,
    /// Notified after each command that may give the plan something to do.
    pub(crate) replan: watch::Sender<()>,
}

/// A command of any format.
pub(crate) enum AnyCommand {
    V1(Command),
    V2(CommandV2),
}

impl AnyCommand {
    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::V1(command) => encode(command),
            Self::V2(command) => encode_as(2, command),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Unreadable> {
        match version_of([bytes]) {
            1 => decode(bytes).map(Self::V1),
            _ => decode(bytes).map(Self::V2),
        }
    }
}

impl From<Command> for AnyCommand {
    fn from(command: Command) -> Self {
        Self::V1(command)
    }
}

impl From<CommandV2> for AnyCommand {
    fn from(command: CommandV2) -> Self {
        Self::V2(command)
    }
}

/// Applies an encoded command to a copy of the table.
pub(crate) fn apply(grants: &mut Grants, index: u64, command: &[u8]) -> Result<Changed, Refusal> {
    match AnyCommand::decode(command) {
        Ok(AnyCommand::V1(command)) => grants.apply(index, command),
        Ok(AnyCommand::V2(command)) => grants.apply_v2(index, command),
        Err(_) => Err(grants.skip(index)),
    }
}

/// Reads a snapshot of any format.
pub(crate) fn restore(snapshot: &[u8]) -> Result<Grants, Unreadable> {
    match version_of([snapshot]) {
        1 => decode(snapshot),
        _ => decode(snapshot).map(|(grants, facts)| Grants::with_facts(grants, facts)),
    }
}

impl Replicated {
    /// Returns whether a command may enter the log. Any of a later format shuts older nodes out, which only a raise may do.
    pub(crate) fn admits(&self, command: &[u8]) -> bool {
        version_of([command]) <= self.grants.format()
            || matches!(AnyCommand::decode(command), Ok(AnyCommand::V2(CommandV2::Raise)))
    }

    /// Returns the next updates for a copy at the index `after`, and the index that they lead to.
    pub(crate) fn updates(&self, after: u64) -> (Vec<Update>, u64) {
        let index = self.grants.index();
        if after >= index {
            return (Vec::new(), after);
        }
        let Some(known) = (self.recent.len() as u64).checked_sub(index - after) else {
            let snapshot = self.snapshot();
            let parts = snapshot.chunks(UPDATE_BYTES).enumerate().map(|(number, part)| {
                let offset = number * UPDATE_BYTES;
                let is_last = offset + part.len() == snapshot.len();
                Update::Snapshot { index, offset: offset as u64, part: part.to_vec(), is_last }
            });
            return (parts.collect(), index);
        };
        let (mut commands, mut bytes) = (Vec::new(), 0);
        for command in self.recent.range(known as usize..) {
            commands.push(command.clone());
            bytes += command.len() + 3;
            if bytes >= UPDATE_BYTES {
                break;
            }
        }
        let last = after + commands.len() as u64;
        (vec![Update::Commands { after, commands }], last)
    }
}

impl Table for Replicated {
    fn apply(&mut self, index: u64, command: &[u8]) -> Vec<u8> {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(command.to_vec());
        let applied = apply(&mut self.grants, index, command);
        self.applied.send_replace(());
        // A plan reads all rows, which would slow down a burst of claims.
        let concerns_plan = match &applied {
            Ok(Changed::Row(key)) => {
                let row = self.grants.rows().get(key);
                row.is_some_and(|row| matches!(row.purpose, Purpose::Placed { .. }))
            }
            applied => *applied == Ok(Changed::AnyRow),
        };
        self.replan.send_if_modified(|()| concerns_plan);
        encode(&applied.err())
    }

    fn snapshot(&self) -> Vec<u8> {
        match self.grants.facts() {
            None => encode(&self.grants),
            Some(facts) => encode_as(2, &(&self.grants, facts)),
        }
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        self.grants = restore(snapshot).map_err(|why| why.to_string())?;
        self.recent.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
