//! The right of a node to run an agent.

use std::fmt;
use std::sync::{Arc, Once};

use umbel_actors::__private::owned::Lease;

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
    unfenced_warning: Option<Arc<Once>>,
    pub(crate) leases: Option<[Arc<Lease>; 2]>,
}

impl Grant {
    /// Creates a grant with the function behind [`is_current`](Self::is_current).
    pub fn new<F>(epoch: u64, is_current: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<bool, StoreError>> + Send + 'static,
    {
        Self {
            epoch,
            is_current: Arc::new(move || Box::pin(is_current())),
            unfenced_warning: None,
            leases: None,
        }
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

    /// Lets tools and calls of the model run only while the leases of a node and of a shard are valid.
    #[doc(hidden)]
    #[must_use]
    pub fn limited_by(self, leases: [Arc<Lease>; 2]) -> Self {
        Self { leases: Some(leases), ..self }
    }

    /// Returns the grant with the warning that all grants of a node share.
    pub(crate) fn sharing(self, warning: &Arc<Once>) -> Self {
        Self { unfenced_warning: Some(warning.clone()), ..self }
    }

    /// Warns that a store ignores grants, unless the node has done so.
    pub(super) fn ignored_by(&self, store: &str) {
        let Some(warning) = &self.unfenced_warning else { return };
        warning.call_once(|| {
            tracing::warn!(
                target: "umbel::agent",
                store,
                "the store of sessions is not fenced, so a former holder of an agent can take or remove its \
                 session; implement `open_under` and `remove_under`, or pass them on to the wrapped store"
            );
        });
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Grant").field(&self.epoch).finish()
    }
}
