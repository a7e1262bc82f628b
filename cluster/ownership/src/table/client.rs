//! A node's calls of the shared log, and their last failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::log::shared::{Found, LogError, SharedLog, Write};
use crate::table::roster::Outage;

/// A shared log whose calls have a deadline.
pub(crate) struct Client {
    log: Box<dyn SharedLog>,
    within: Duration,
    failure: Mutex<Option<String>>,
    /// The last time at which this node has found that the log has gone back.
    pub(crate) went_back: Mutex<Option<Instant>>,
    created: Instant,
    /// Maximum time for which a starting node lets other nodes lead first.
    listening_max: Duration,
    /// The reason to give if this node is refused, once it has missed the writes of a leader and has found no other's.
    pub(crate) difference: Mutex<Option<String>>,
    /// The other node that writes the log, as far as this node has read.
    pub(crate) writer: Mutex<Option<String>>,
    pub(crate) comparison: watch::Sender<Comparison>,
    has_started: AtomicBool,
}

/// A node's knowledge of its log. It only moves on to later variants.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Comparison {
    #[default]
    Open,
    /// The node does not reach its database, or the cluster has voters. It may start, and compares later.
    Impossible,
    /// The node has led, or has read a write of its leader.
    Same,
    /// The node must end its ownership, for this reason.
    Refused(String),
}

impl Client {
    /// Creates the client. A call on a silent connection can be repeated within the lease.
    pub(crate) fn new(log: Box<dyn SharedLog>, lease: Duration, listening_max: Duration) -> Self {
        let (failure, went_back, difference, writer, comparison, has_started) = Default::default();
        Self {
            log,
            within: (lease / 2).max(Duration::from_secs(2)),
            failure,
            went_back,
            created: Instant::now(),
            listening_max,
            difference,
            writer,
            comparison,
            has_started,
        }
    }

    /// Returns whether this node is within the first `time` of its start.
    pub(crate) fn listens(&self, time: Duration) -> bool {
        self.created.elapsed() < self.bounded(time)
    }

    /// Shortens a wait so that a start has time left after it.
    pub(crate) fn bounded(&self, wait: Duration) -> Duration {
        wait.min(self.listening_max)
    }

    /// Ends the start of this node, once it has compared its log or has found that it cannot.
    pub(crate) async fn start(&self) {
        let is_over = |it: &Comparison| matches!(it, Comparison::Same | Comparison::Impossible);
        let _ = self.comparison.subscribe().wait_for(is_over).await;
        self.has_started.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Relaxed)
    }

    /// Returns the reason why this node has given up the log for good.
    pub(crate) fn refusal(&self) -> Option<String> {
        match &*self.comparison.borrow() {
            Comparison::Refused(why) => Some(why.clone()),
            _ => None,
        }
    }

    /// Returns the reason why this node has no leader.
    pub(crate) fn outage(&self) -> Outage {
        let failure = self.failure.lock().clone();
        match (failure, self.difference.lock().clone()) {
            (None, Some(why)) => Outage::OtherLog(format!(
                "at the last comparison, {why}; if that node has stopped and this node's URL is right, restart this node"
            )),
            (None, None) => {
                self.writer.lock().clone().map_or(Outage::SharedLog(None), Outage::WriterAbsent)
            }
            (failure, _) => Outage::SharedLog(failure),
        }
    }

    /// Records an outcome, unless a more definite one is known.
    pub(crate) fn conclude(&self, outcome: Comparison) {
        self.comparison.send_if_modified(|known| {
            let is_news = outcome > *known;
            if is_news {
                *known = outcome;
            }
            is_news
        });
    }

    /// Records that this node leads, or has read a write of its leader. The absence of a leader ends no difference.
    pub(crate) fn confirm(&self) {
        *self.difference.lock() = None;
        self.conclude(Comparison::Same);
    }

    /// Fails the start of this node. A running node keeps trying, so that a repair needs no restart.
    pub(crate) fn cannot_read(&self, why: &str) {
        if !self.has_started() {
            self.conclude(Comparison::Refused(why.to_owned()));
        }
    }

    pub(crate) fn fails(&self, why: String) {
        if self.failure.lock().replace(why.clone()).is_none() {
            tracing::warn!(target: "umbel", why, "this node cannot use the shared log of the ownership");
        }
    }

    pub(crate) fn works(&self) {
        if self.failure.lock().take().is_some() {
            tracing::info!(target: "umbel", "the shared log of the ownership works again");
        }
    }

    pub(crate) async fn claim(&self, stamp: i64) -> Result<(), LogError> {
        self.in_time(self.log.claim(stamp)).await
    }

    pub(crate) async fn read(&self, keys: &[Arc<str>]) -> Result<Found, String> {
        self.in_time(self.log.read(keys)).await.map_err(|why| match why {
            LogError::Failed(why) | LogError::Malformed(why) => why,
            LogError::Fenced => "the database has refused a read".to_owned(),
        })
    }

    pub(crate) async fn write(&self, write: &Write) -> Result<(), LogError> {
        self.in_time(self.log.write(write)).await
    }

    async fn in_time<T>(
        &self,
        call: impl Future<Output = Result<T, LogError>>,
    ) -> Result<T, LogError> {
        let late = |_| format!("the database has not answered within {:?}", self.within);
        match timeout(self.within, call).await.map_err(late).map_err(LogError::Failed)? {
            Err(LogError::Malformed(why)) => {
                self.cannot_read(&why);
                Err(LogError::Failed(why))
            }
            outcome => outcome,
        }
    }
}
