//! The two places in which a leader's commands are stored.

use std::sync::Arc;

use crate::grants::SessionId;

use crate::leader::shared_log::Writer;
use crate::log::quorum::{Quorum, Undecided};
use crate::table::links::Links;
use crate::table::replicated::Replicated;

/// The log of a leader, with the table that it leads to. Cheap to clone.
#[derive(Clone)]
pub(crate) enum Log {
    Voters(Arc<Quorum<Replicated>>),
    Shared(Arc<Writer>),
}

impl Log {
    /// Executes a command. Returns its index and its answer.
    pub(super) async fn propose(&self, command: Vec<u8>) -> Result<(u64, Vec<u8>), Undecided> {
        match self {
            Self::Voters(quorum) => quorum.propose(command).await,
            Self::Shared(writer) => writer.propose(command).await,
        }
    }

    /// Returns whether this node is proved to lead, by a check that began after the call. `session` asks for it.
    pub(super) async fn confirm(&self, session: Option<SessionId>) -> bool {
        match self {
            Self::Voters(quorum) => quorum.confirm().await.is_ok(),
            Self::Shared(writer) => writer.confirm(session).await,
        }
    }

    pub(super) fn read<R>(&self, look: impl FnOnce(&Replicated) -> R) -> R {
        match self {
            Self::Voters(quorum) => quorum.read(look),
            Self::Shared(writer) => writer.read(look),
        }
    }

    /// Returns whether commands have a chance now: a majority is linked, or the database answers.
    pub(super) fn is_writable(&self, links: &Links) -> bool {
        match self {
            Self::Voters(quorum) => {
                let voters = quorum.voters();
                let linked = voters.iter().filter(|voter| links.reaches(&voter.node)).count();
                2 * linked > voters.len() || quorum.is_changing()
            }
            Self::Shared(writer) => writer.is_current(),
        }
    }
}
