//! The table of grants on a voter.

use std::collections::VecDeque;

use tokio::sync::watch;

use crate::grants::{Changed, Grants, Purpose, Refusal};
use crate::log::quorum::Table;
use crate::log::quorum::format::encode;
use crate::migrate::{self, Replayed};
use crate::table::encoding::{decode_command, decode_snapshot, encode_snapshot};
use crate::table::packet::Update;

/// Number of commands that are kept for followers. One that lacks more gets a snapshot.
const RECENT_MAX: usize = 4096;

/// Length from which an update takes no further command. Also the length of a snapshot's parts.
const UPDATE_BYTES: usize = 12 << 10;

/// The table of a voter, with its newest commands.
#[derive(Default)]
pub(crate) struct Replicated {
    pub(crate) grants: Grants,
    /// True once the log has had its [raise](migrate). No command from before it goes to a follower.
    is_raised: bool,
    recent: VecDeque<Vec<u8>>,
    /// Notified after each command.
    pub(crate) applied: watch::Sender<()>,
    /// Notified after each command that may give the plan something to do.
    pub(crate) replan: watch::Sender<()>,
}

/// Applies an encoded command to a copy of the table.
pub(crate) fn apply(grants: &mut Grants, index: u64, command: &[u8]) -> Result<Changed, Refusal> {
    match decode_command(command) {
        Some(command) => grants.apply(index, command),
        None => Err(grants.skip(index)),
    }
}

impl Replicated {
    /// Begins a log with a table of the current format.
    pub(crate) fn of(grants: Grants) -> Self {
        Self { grants, is_raised: true, ..Self::default() }
    }

    /// Returns whether the table has the current format. A leader serves only such a table.
    pub(crate) fn is_raised(&self) -> bool {
        self.is_raised
    }

    /// Returns the table in the current format, without its log.
    pub(crate) fn into_raised(mut self) -> Grants {
        if !self.is_raised {
            migrate::raise(&mut self.grants);
        }
        self.grants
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
        if !self.is_raised {
            match migrate::replay(&mut self.grants, index, decode_command(command)) {
                Replayed::Old(refusal) => return encode(&refusal),
                Replayed::Raised => self.is_raised = true,
            }
        }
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
        if self.is_raised { encode_snapshot(&self.grants) } else { migrate::snapshot(&self.grants) }
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        let old = migrate::restore(snapshot);
        let is_raised = old.is_none();
        let grants = old.unwrap_or_else(|| decode_snapshot(snapshot));
        self.grants = grants.map_err(|why| why.to_string())?;
        self.is_raised = is_raised;
        self.recent.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
