//! A node's calls of the shared log, and their last failure.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{Found, LogError, SharedLog, Write};

/// A shared log whose calls have a deadline.
pub(crate) struct Client {
    log: Box<dyn SharedLog>,
    within: Duration,
    failure: Mutex<Option<String>>,
    /// The last time at which this node has found that the log has gone back.
    pub(crate) went_back: Mutex<Option<Instant>>,
}

impl Client {
    /// Creates the client. A call on a silent connection can be repeated within the lease.
    pub(crate) fn new(log: Box<dyn SharedLog>, lease: Duration) -> Self {
        let (failure, went_back) = Default::default();
        Self { log, within: (lease / 2).max(Duration::from_secs(2)), failure, went_back }
    }

    /// Returns the reason why this node cannot use the log.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    pub(super) fn fails(&self, why: String) {
        if self.failure.lock().replace(why.clone()).is_none() {
            tracing::warn!(target: "umbel", why, "this node cannot use the shared log of the ownership");
        }
    }

    pub(super) fn works(&self) {
        if self.failure.lock().take().is_some() {
            tracing::info!(target: "umbel", "the shared log of the ownership works again");
        }
    }

    pub(super) async fn claim(&self, stamp: i64) -> Result<(), LogError> {
        self.in_time(self.log.claim(stamp)).await
    }

    pub(super) async fn read(&self, keys: &[Arc<str>]) -> Result<Found, String> {
        self.in_time(self.log.read(keys)).await.map_err(|why| match why {
            LogError::Failed(why) => why,
            LogError::Fenced => "the database has refused a read".to_owned(),
        })
    }

    pub(super) async fn write(&self, write: &Write) -> Result<(), LogError> {
        self.in_time(self.log.write(write)).await
    }

    async fn in_time<T>(
        &self,
        call: impl Future<Output = Result<T, LogError>>,
    ) -> Result<T, LogError> {
        let late = |_| format!("the database has not answered within {:?}", self.within);
        timeout(self.within, call).await.map_err(late).map_err(LogError::Failed)?
    }
}
