//! The condition of the kinds on a node, as logs and metrics report it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Counter, counter};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::engine::Note;
use crate::shared::Shared;
use crate::store::NEVER;

/// Minimum time between two log lines of the same sort for one kind. The metrics count all.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The condition of each kind that runs on this node.
pub(crate) type Conditions = Arc<Mutex<BTreeMap<&'static str, Condition>>>;

/// The condition of a kind on this node.
#[derive(Clone, Default)]
pub(crate) struct Condition {
    /// The start and the cause of the current outage.
    pub(crate) outage: Option<(Instant, String)>,
    /// The last time at which a shard had a lower version than before.
    pub(crate) went_back: Option<Instant>,
}

/// The receiver of the notes of one worker.
pub(crate) struct Reporter {
    kind: &'static str,
    conditions: Conditions,
    turns: Counter,
    commits: Counter,
    /// The time of the last log line of each sort.
    logged: BTreeMap<&'static str, Instant>,
}

impl Reporter {
    pub(crate) fn new(shared: &Shared, kind: &'static str) -> Self {
        shared.conditions.lock().insert(kind, Condition::default());
        Self {
            kind,
            conditions: shared.conditions.clone(),
            turns: counter!("umbel_durable_turns_total", "kind" => kind),
            commits: counter!("umbel_durable_commits_total", "kind" => kind),
            logged: BTreeMap::new(),
        }
    }

    pub(crate) fn report(&mut self, note: Note) {
        let kind = self.kind;
        match note {
            Note::Committed(turns) => {
                self.commits.increment(1);
                self.turns.increment(turns as u64);
            }
            Note::Outage(why) => {
                if self.logs("outage") {
                    tracing::warn!(target: "umbel", kind, why, "durable actors wait for their database");
                }
                self.update(|it| it.outage = Some((Instant::now(), why)));
            }
            Note::Recovered => {
                self.update(|it| it.outage = None);
                if self.logs("recovered") {
                    tracing::info!(target: "umbel", kind, "the database of durable actors answers again");
                }
            }
            Note::Fenced { shard } => {
                counter!("umbel_durable_fenced_total", "kind" => kind).increment(1);
                if self.logs("fenced") {
                    tracing::warn!(
                        target: "umbel", kind, shard,
                        "another process has claimed a shard of this node; if this recurs, two programs \
                         use one database without being one cluster"
                    );
                }
            }
            Note::WentBack { shard, commits } => {
                self.update(|it| it.went_back = Some(Instant::now()));
                if self.logs("went back") {
                    tracing::error!(
                        target: "umbel", kind, shard, commits,
                        "the database has lost commits that it had confirmed; it was restored, or has \
                         failed over to an asynchronous standby"
                    );
                }
            }
            Note::Failed(mail) => {
                counter!("umbel_durable_failed_attempts_total", "kind" => kind).increment(1);
                let (key, attempts, why) = (&*mail.key, mail.attempts, mail.error.as_deref());
                if mail.due == NEVER && self.logs("dead") {
                    tracing::error!(target: "umbel", kind, key, attempts, why, "a stored message has become a dead letter");
                } else if mail.due != NEVER && self.logs("failed") {
                    tracing::warn!(target: "umbel", kind, key, attempts, why, "the turn of a stored message has failed");
                }
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut Condition)) {
        change(self.conditions.lock().entry(self.kind).or_default());
    }

    /// Returns whether a line of this sort is due.
    fn logs(&mut self, sort: &'static str) -> bool {
        let is_due = self.logged.get(sort).is_none_or(|last| last.elapsed() >= LOG_INTERVAL);
        if is_due {
            self.logged.insert(sort, Instant::now());
        }
        is_due
    }
}
