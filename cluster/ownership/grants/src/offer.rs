//! The terms on which a session offers a kind, the changes of an offer, and their stored forms.
//!
//! A [withdrawal](OfferChange) is a claim of a reserved name, so it ends with its session. A
//! [revocable](Offer::is_revocable) offer has a prefix in the name of its message, which nodes do not compare.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::grants::Grants;
use crate::row::{Ending, Key, Kind, Name, SessionId};
use crate::signature::Signature;

/// The beginning of the name of a withdrawal, with the version of its format.
const WITHDRAWN: &str = "$umbel/note/withdrawn/1/";

/// The beginning of the message's name in the stored form of a revocable offer.
const REVOCABLE: &str = "$umbel/revocable/";

/// The terms on which a session offers a kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Signature", into = "Signature")]
pub struct Offer {
    /// The types of the kind.
    pub signature: Signature,
    /// True if the node's shards may move before its lease has ended, because a database fences them.
    pub is_revocable: bool,
}

/// A command that changes an offer within its session. `docs/internals/withdrawals.md` has the argument.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum OfferChange<'a> {
    /// Asks the leader to move the rows of a kind away from a session, and to grant it no more.
    Withdraw { session: SessionId, kind: &'a Kind },
    /// Ends a withdrawal.
    Resume { session: SessionId, kind: &'a Kind },
}

impl From<Offer> for Signature {
    /// Returns the form in which commands and snapshots store an offer.
    fn from(Offer { signature, is_revocable }: Offer) -> Self {
        let message = if is_revocable {
            format!("{REVOCABLE}{}", signature.message)
        } else {
            // The name of a user's message must not make its entities run without a lease.
            signature.message.trim_start_matches(REVOCABLE).to_owned()
        };
        Self { message, ..signature }
    }
}

impl From<Signature> for Offer {
    /// Reads the stored form of an offer.
    fn from(stored: Signature) -> Self {
        match stored.message.strip_prefix(REVOCABLE).map(str::to_owned) {
            Some(message) => {
                Self { signature: Signature { message, ..stored }, is_revocable: true }
            }
            None => Self { signature: stored, is_revocable: false },
        }
    }
}

impl OfferChange<'_> {
    /// Returns the command that stores this change in a table, or `None` if it would change nothing.
    #[must_use]
    pub fn command_for(self, table: &Grants) -> Option<Command> {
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
    #[doc(hidden)]
    #[must_use]
    pub fn has_withdrawn(&self, session: SessionId, kind: &Kind) -> bool {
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
