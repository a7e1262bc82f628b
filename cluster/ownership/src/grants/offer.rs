//! The changes of a session's offer of a kind, and their stored form.
//!
//! A [withdrawal](OfferChange) is a claim of a reserved name, so it ends with its session.

use std::collections::BTreeSet;

use crate::grants::command::Command;
use crate::grants::row::{Ending, Key, Kind, Name, SessionId};
use crate::grants::table::Grants;

/// The beginning of the name of a withdrawal, with the version of its format.
const WITHDRAWN: &str = "$umbel/note/withdrawn/1/";

/// A command that changes an offer within its session. `docs/internals/withdrawals.md` has the argument.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OfferChange<'a> {
    /// Asks the leader to move the rows of a kind away from a session, and to grant it no more.
    Withdraw { session: SessionId, kind: &'a Kind },
    /// Ends a withdrawal.
    Resume { session: SessionId, kind: &'a Kind },
}

impl OfferChange<'_> {
    /// Returns the command that stores this change in a table, or `None` if it would change nothing.
    #[must_use]
    pub(crate) fn command_for(self, table: &Grants) -> Option<Command> {
        match self {
            Self::Withdraw { session, kind } => {
                let claim = Command::Claim { name: withdrawal(session, kind), session, token: 0 };
                (!table.has_withdrawn(session, kind)).then_some(claim)
            }
            Self::Resume { session, kind } => {
                let key = Key::from(withdrawal(session, kind));
                let epoch = table.rows.get(&key)?.grant?.epoch;
                Some(Command::Ended { key, epoch, ending: Ending::Stopped })
            }
        }
    }
}

impl Grants {
    /// Returns whether a session has withdrawn its offer of a kind.
    #[must_use]
    pub(crate) fn has_withdrawn(&self, session: SessionId, kind: &Kind) -> bool {
        self.rows.contains_key(&withdrawal(session, kind).into())
    }

    /// Returns the sessions that have withdrawn any kind.
    pub(crate) fn withdrawing(&self) -> BTreeSet<SessionId> {
        let rows = self.rows.range(Key::from(Name::cut(WITHDRAWN))..);
        let rows = rows.take_while(|(key, _)| key.is_withdrawal());
        rows.filter_map(|(_, row)| Some(row.grant?.session)).collect()
    }
}

impl Key {
    pub(crate) fn is_withdrawal(&self) -> bool {
        self.name.as_str().starts_with(WITHDRAWN)
    }
}

impl Kind {
    /// Returns the sort and the FNV-1a hash of the name, which would not fit into another name.
    pub(crate) fn digest(&self) -> String {
        let sort = match self {
            Self::Actor(_) => 'a',
            Self::Singleton(_) => 's',
            Self::Entities(..) => 'e',
        };
        let add = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = self.name().as_str().bytes().fold(0xcbf2_9ce4_8422_2325, add);
        format!("{sort}{hash:016x}")
    }
}

/// Returns the name of the row that stands for a withdrawal.
fn withdrawal(session: SessionId, kind: &Kind) -> Name {
    let shards = if let Kind::Entities(_, shards) = kind { *shards } else { 0 };
    Name::cut(format!("{WITHDRAWN}{}/{}/{shards}", session.0, kind.digest()))
}

#[cfg(test)]
mod tests;
