//! The terms on which a session offers a kind, and the changes of an offer. `compat` has their stored forms.

use serde::{Deserialize, Serialize};

use crate::row::{Kind, SessionId};
use crate::signature::Signature;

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
