//! The right of a node to run an agent, and its way from the cluster to the store.

use std::fmt;
use std::sync::Arc;

use super::{OpenSession, StoreError};
use crate::{AgentRef, BoxFuture};

/// The right of one node of a cluster to run an agent and its delegates.
///
/// A shared [`SessionStore`](super::SessionStore) keeps the [epoch](Self::epoch) with each journal. A higher
/// stored epoch has one of two reasons: this node is a former holder, or the cluster's epochs have begun anew.
/// [`is_current`](Self::is_current) tells them apart.
#[derive(Clone)]
pub struct Grant {
    epoch: u64,
    is_current: Arc<dyn Fn() -> BoxFuture<'static, Result<bool, StoreError>> + Send + Sync>,
}

impl Grant {
    /// Creates a grant with the function behind [`is_current`](Self::is_current).
    pub fn new<F>(epoch: u64, is_current: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<bool, StoreError>> + Send + 'static,
    {
        Self { epoch, is_current: Arc::new(move || Box::pin(is_current())) }
    }

    /// Returns the number of the grant. Each later holder has a higher one, until epochs begin anew.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Asks the voters whether this is the latest grant. The answer includes every grant from before the call.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the voters do not answer.
    pub async fn is_current(&self) -> Result<bool, StoreError> {
        (self.is_current)().await
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Grant").field(&self.epoch).finish()
    }
}

impl AgentRef {
    /// Returns a reference that starts the actors of the agent and its delegates under a grant.
    #[doc(hidden)]
    #[must_use]
    pub fn under(self, grant: Option<Grant>) -> Self {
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
