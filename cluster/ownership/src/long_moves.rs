//! The calls of durable actors to shards whose move can wait long for [jobs](crate::holding::jobs).

use std::sync::Arc;
use std::time::Duration;

use umbel_actors::{Address, AskError};

use crate::entities::{AsyncEntity, Entities};
use crate::grants::Name;
use crate::holding::inbox::{self, Handoff};
use crate::holding::jobs::Jobs;
use crate::holding::routes::Stage;
use crate::ownership::Ownership;

/// The node that still holds a shard whose move has begun.
#[derive(Debug)]
pub struct MovingHolder {
    inbox: Address<Handoff>,
    name: Name,
}

impl MovingHolder {
    /// Returns the holder of a shard, if the shard moves and that node answers meanwhile.
    #[must_use]
    pub fn of<E: AsyncEntity>(entities: &Entities<E>, shard: u16) -> Option<Self> {
        let (shared, key) = entities.row(shard);
        let state = shared.state.lock();
        let (node, grant) = state.table.holder(&key)?;
        let answers =
            grant.moving.is_some() && state.routes.stage != Stage::Closed && shared.links.has(node);
        let session = state.table.sessions().get(&grant.session).filter(|_| answers)?;
        Some(Self { inbox: inbox::of(&shared.node, &session.enrolment)?, name: key.name })
    }

    /// Passes a request to [`Jobs::answer`] on that node.
    ///
    /// # Errors
    /// Returns an [`AskError`].
    pub async fn ask(self, request: Vec<u8>, within: Duration) -> Result<Vec<u8>, AskError> {
        let Self { inbox, name } = self;
        let call = |reply| Handoff::Call { name, request, within, reply };
        inbox.ask_within(within, call).await?.ok_or(AskError::NoSuchActor)
    }
}

/// Sets the jobs of the entities that this node declares next under a name. A second call keeps the first ones.
pub fn set_jobs(owned: &Ownership, name: &str, jobs: Arc<dyn Jobs>) {
    owned.shared.state.lock().runners.jobs.entry(name.to_owned()).or_insert(jobs);
}

/// Lets asks to some entities fail unsent: at once in a move, and soon without a holder. Call it before their first use.
pub fn fail_early(owned: &Ownership, name: &str) {
    owned.shared.state.lock().routes.failing_early.insert(name.to_owned());
}
