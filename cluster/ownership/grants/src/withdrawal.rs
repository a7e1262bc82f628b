//! The offers that a session has taken back. `docs/internals/withdrawals.md` has the argument.
//!
//! No command removes a kind from a session. So the session claims a reserved name, which every release
//! stores in every format. That row ends with the session, or when the node offers the kind again.

use std::collections::BTreeSet;

use crate::command::{Changed, Command};
use crate::grants::Grants;
use crate::row::{Ending, Key, Kind, Name, Purpose, Row, SessionId};

/// The beginning of the name of a withdrawal, with the version of its format.
const PREFIX: &str = "$umbel/note/withdrawn/1/";

impl Command {
    /// Returns the command by which a session withdraws its offer of a kind.
    #[doc(hidden)]
    #[must_use]
    pub fn withdraw(session: SessionId, kind: &Kind) -> Self {
        Self::Claim { name: name(session, kind), session, token: 0 }
    }
}

impl Grants {
    /// Returns whether a session has withdrawn its offer of a kind.
    #[doc(hidden)]
    #[must_use]
    pub fn has_withdrawn(&self, session: SessionId, kind: &Kind) -> bool {
        self.rows.contains_key(&name(session, kind).into())
    }

    /// Returns the sessions that have withdrawn any kind.
    pub(crate) fn withdrawing(&self) -> BTreeSet<SessionId> {
        let rows = self.rows.range(Key::from(Name::cut(PREFIX))..);
        let rows = rows.take_while(|(key, _)| key.is_withdrawal());
        rows.filter_map(|(_, row)| Some(row.grant?.session)).collect()
    }

    /// Returns the command that ends a withdrawal, if there is one.
    #[doc(hidden)]
    #[must_use]
    pub fn end_of_withdrawal(&self, session: SessionId, kind: &Kind) -> Option<Command> {
        let key = Key::from(name(session, kind));
        let epoch = self.rows.get(&key)?.grant?.epoch;
        Some(Command::Ended { key, epoch, ending: Ending::Stopped })
    }

    /// Returns whether a session accepts a row, and has not withdrawn its kind.
    #[doc(hidden)]
    #[must_use]
    pub fn takes(&self, session: SessionId, row: &Row) -> bool {
        self.sessions.get(&session).is_some_and(|it| it.accepts(row))
            && match &row.purpose {
                // An offer of actors is never withdrawn, so all releases decide a spawn alike.
                Purpose::Placed { kind: Kind::Actor(_), .. } | Purpose::Claimed { .. } => true,
                Purpose::Placed { kind, .. } => !self.has_withdrawn(session, kind),
            }
    }
}

impl Key {
    /// Returns whether the row is a withdrawal. Its holder runs no actor for it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_withdrawal(&self) -> bool {
        self.name.as_str().starts_with(PREFIX)
    }

    /// Returns the rows that the creation or the end of this one affects.
    pub(crate) fn affected(self) -> Changed {
        if self.is_withdrawal() { Changed::AnyRow } else { Changed::Row(self) }
    }
}

fn name(session: SessionId, kind: &Kind) -> Name {
    let shards = if let Kind::Entities(_, shards) = kind { *shards } else { 0 };
    Name::cut(format!("{PREFIX}{}/{}/{shards}", session.0, kind.digest()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CommandV2;
    use crate::tests::{self, Cluster};

    #[test]
    fn the_name_of_a_withdrawal_never_changes_and_is_reserved() {
        let key = Key::from(name(SessionId(7), &Kind::Entities(tests::name("a"), 16)));
        assert_eq!(key.name.as_str(), "$umbel/note/withdrawn/1/7/eaf63dc4c8601ec8c/16");
        assert!(key.is_note());
    }

    #[test]
    fn only_format_2_refuses_a_grant_to_a_session_that_has_withdrawn() {
        let mut cluster = Cluster::default();
        let session = cluster.join("a", "1");
        cluster.apply(Command::withdraw(session, &Kind::Entities(tests::name("e"), 16))).unwrap();
        let key = |shard| Key { name: tests::name("e"), shard: Some(shard) };
        assert!(cluster.apply(Command::Assign { key: key(0), session }).is_ok());
        cluster.table.apply_v2(cluster.table.index() + 1, CommandV2::Raise).unwrap();
        assert!(cluster.apply(Command::Assign { key: key(1), session }).is_err());
    }
}
