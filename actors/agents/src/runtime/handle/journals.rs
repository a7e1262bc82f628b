//! The journals of an agent, under the grant of its node.

use super::AgentRef;
use crate::{Grant, OpenSession, StoreError};

impl AgentRef {
    /// Returns a reference that starts the actors of the agent and its delegates under a grant.
    #[doc(hidden)]
    #[must_use]
    pub fn under(self, grant: Option<Grant>) -> Self {
        let grant = grant.map(|it| it.sharing(&self.runtime.unfenced_warning));
        Self { grant, ..self }
    }

    /// Opens one of this agent's journals.
    pub(crate) async fn open_journal(&self, name: &str) -> Result<OpenSession, StoreError> {
        match &self.grant {
            Some(grant) => self.runtime.store.open_under(name, grant).await,
            None => self.runtime.store.open(name).await,
        }
    }

    /// Removes one of this agent's journals.
    pub(crate) async fn remove_journal(&self, name: &str) -> Result<(), StoreError> {
        match &self.grant {
            Some(grant) => self.runtime.store.remove_under(name, grant).await,
            None => self.runtime.store.remove(name).await,
        }
    }
}
