//! The operator's control of the moves for balance.

use tokio::time::timeout;

use crate::error::OwnershipError;
use crate::grants::{Grant, Key, Name, SessionId, Setting};
use crate::holding::shared::Shared;
use crate::ownership::Ownership;

/// A planned move that is in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedMove {
    /// The name of the actor, or of the entities.
    pub name: String,
    /// The number of the shard, for entities.
    pub shard: Option<u16>,
    /// The node that hands over. `None` once it has done so, while the next holder starts.
    pub from: Option<String>,
    /// The next holder. `None` if that node has ended during the move.
    pub to: Option<String>,
}

impl Ownership {
    /// Stops the moves for balance in the whole cluster, until a node calls
    /// [`resume_balancing`](Self::resume_balancing). The pause outlasts changes of the leader and restarts.
    ///
    /// Moves in progress are completed. A node that leaves still hands over, and the actors of a dead
    /// node still start elsewhere.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Unknown`] if no majority answers.
    pub async fn pause_balancing(&self) -> Result<(), OwnershipError> {
        self.shared.set_balancing_paused(true).await
    }

    /// Ends the pause of [`pause_balancing`](Self::pause_balancing), if there is one.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Unknown`] if no majority answers.
    pub async fn resume_balancing(&self) -> Result<(), OwnershipError> {
        self.shared.set_balancing_paused(false).await
    }

    /// Returns whether balancing is paused, according to this node's copy of the table.
    #[must_use]
    pub fn is_balancing_paused(&self) -> bool {
        self.shared.state.lock().table.is_balancing_paused()
    }

    /// Returns the planned moves that are in progress, according to this node's copy of the table.
    #[must_use]
    pub fn moves(&self) -> Vec<PlannedMove> {
        let table = &self.shared.state.lock().table;
        let node = |id: SessionId| Some(table.sessions().get(&id)?.enrolment.node.name.to_string());
        let describe = |(key, grant): (&Key, Grant)| PlannedMove {
            name: key.name.to_string(),
            shard: key.shard,
            from: grant.moving.and_then(|_| node(grant.session)),
            to: node(grant.destination()),
        };
        table.moves().map(describe).collect()
    }
}

impl Shared {
    /// Pauses or resumes balancing, and returns when this node's copy of the table shows it.
    pub(crate) async fn set_balancing_paused(&self, is_paused: bool) -> Result<(), OwnershipError> {
        let change = self.set(Setting::BalancingPaused(is_paused));
        let changed = timeout(self.request_timeout(), change).await;
        let refused = |why| OwnershipError::refused(&Name::cut("balancing"), why);
        changed.map_err(|_| OwnershipError::Unknown)?.map_err(refused)
    }
}
