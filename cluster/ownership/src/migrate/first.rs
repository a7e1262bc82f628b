//! The tables of format 1, which stored logs still have before their [`Command::Raise`].
//!
//! Each copy of such a log must lead to the same table, in every release. So no rule in this module or below it may change.

mod labels;
mod notes;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::grants::{Changed, Command, Facts, Grants, Key, Refusal, Row, Session, SessionId};

/// A snapshot of format 1. It has no facts, because its notes and labels stand for them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FirstSnapshot {
    index: u64,
    group: Option<u64>,
    reign: u64,
    voter_count: Option<u8>,
    sessions: BTreeMap<SessionId, Session>,
    rows: BTreeMap<Key, Row>,
}

impl From<FirstSnapshot> for Grants {
    fn from(snapshot: FirstSnapshot) -> Self {
        let FirstSnapshot { index, group, reign, voter_count, sessions, rows } = snapshot;
        let facts = Facts { settings: notes::read(&rows), ..Facts::default() };
        Self { index, group, reign, voter_count, sessions, rows, facts }
    }
}

impl From<Grants> for FirstSnapshot {
    fn from(table: Grants) -> Self {
        let Grants { index, group, reign, voter_count, sessions, rows, .. } = table;
        Self { index, group, reign, voter_count, sessions, rows }
    }
}

/// Applies a command to a table of format 1, as [`Grants::apply`] does to one that runs.
///
/// The table's settings follow its notes, because a voter needs the floor of its disk before any leader serves.
///
/// # Errors
/// Returns a [`Refusal`] if only the index has changed.
pub(crate) fn replay(table: &mut Grants, index: u64, command: Command) -> Result<Changed, Refusal> {
    table.index = index;
    let changed = match command {
        Command::Offer { session, kind } => table.add_kind(session, kind),
        Command::Assign { key, session } if accepts(table, session, &key) => {
            table.assign(key, session)
        }
        Command::Move { key, epoch, to } if accepts(table, to, &key) => {
            table.begin_move(key, epoch, to)
        }
        Command::Set(_)
        | Command::Declare { .. }
        | Command::CheckDatabases { .. }
        | Command::Rejoin { .. } => Err(Refusal::Outdated),
        command => table.apply(index, command),
    }?;
    if matches!(&changed, Changed::Row(key) if key.is_reserved()) {
        table.facts.settings = notes::read(&table.rows);
    }
    Ok(changed)
}

/// Turns the notes and labels of a table of format 1 into facts. It changes no index, grant or lease.
pub(crate) fn raise(table: &mut Grants) {
    table.sessions.retain(|_, session| !notes::is_writer(session));
    table.facts = Facts { settings: notes::take(&mut table.rows), ..Facts::default() };
    for (id, session) in &mut table.sessions {
        if labels::checks_databases(session) {
            table.facts.database_checkers.insert(*id);
        }
        table.facts.offers.insert(*id, labels::take(session));
    }
}

/// Returns whether a session can be granted a row. Format 1 ignores withdrawals here.
fn accepts(table: &Grants, session: SessionId, key: &Key) -> bool {
    let both = table.sessions.get(&session).zip(table.rows.get(key));
    both.is_some_and(|(session, row)| session.accepts(row))
}

#[cfg(test)]
mod tests;
