//! The right of a node to run an agent.

use std::fmt;
use std::sync::Arc;

use super::StoreError;
use crate::BoxFuture;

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
