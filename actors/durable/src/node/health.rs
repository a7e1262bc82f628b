//! The condition of the durable actors of a node, as logs, metrics and operators see it.
//!
//! Each worker reports its own kind here. `survey` adds the facts about the store, and passes both to
//! the observer of the node.

mod condition;
mod failing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Counter, counter};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::condition::{Conditions, Kind, Outage};
use crate::engine::Note;
use crate::requests::recent::Recent;
use crate::store::NEVER;

/// Minimum time between two log lines of the same sort for one kind. The metrics count all.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The condition of the durable actors of a node.
#[derive(Default)]
pub(crate) struct Health {
    pub(crate) conditions: Mutex<Conditions>,
    /// Starts the next survey early.
    pub(crate) changed: Notify,
}

/// The receiver of the notes of one worker. The kind counts as running while this exists.
pub(crate) struct Reporter {
    kind: &'static str,
    health: Arc<Health>,
    turns: Counter,
    commits: Counter,
    failed_attempts: Counter,
    fenced: Counter,
    lost_commits: Counter,
    large_states: Counter,
    /// The keys whose large states were logged, each with the logarithm of the length.
    large: Recent<(Arc<str>, u32), ()>,
    /// The time of the last log line of each sort.
    logged: BTreeMap<&'static str, Instant>,
}

impl Health {
    /// Records the time for a turn of a kind, in which its message is not yet late.
    pub(crate) fn declare(&self, kind: &'static str, turn_within: Duration) {
        self.update(kind, |it| it.turn_within = turn_within);
    }

    /// Returns whether a kind has a worker, or `None` if it was never started.
    pub(crate) fn runs(&self, kind: &str) -> Option<bool> {
        self.conditions.lock().kinds.get(kind).map(|it| it.workers > 0)
    }

    fn update(&self, kind: &'static str, change: impl FnOnce(&mut Kind)) {
        change(self.conditions.lock().kinds.entry(kind).or_default());
    }
}

impl Reporter {
    /// Records all counters at once, because an alert on an increase misses the first value.
    pub(crate) fn new(health: Arc<Health>, kind: &'static str) -> Self {
        health.update(kind, |it| it.workers += 1);
        Self {
            kind,
            health,
            turns: counter!("umbel_durable_turns_total", "kind" => kind),
            commits: counter!("umbel_durable_commits_total", "kind" => kind),
            failed_attempts: counter!("umbel_durable_failed_attempts_total", "kind" => kind),
            fenced: counter!("umbel_durable_fenced_total", "kind" => kind),
            lost_commits: counter!("umbel_durable_lost_commits_total", "kind" => kind),
            large_states: counter!("umbel_durable_large_states_total", "kind" => kind),
            large: Recent::default(),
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
                let outage = Outage { since: Instant::now(), cause: why };
                self.health.update(kind, |it| it.outage = Some(outage));
            }
            Note::Recovered => {
                self.health.update(kind, |it| it.outage = None);
                if self.logs("recovered") {
                    tracing::info!(target: "umbel", kind, "the database of durable actors answers again");
                }
            }
            Note::Fenced { shard } => {
                self.fenced.increment(1);
                self.health.update(kind, |it| it.fenced(shard, Instant::now()));
                if self.logs("fenced") {
                    tracing::warn!(
                        target: "umbel", kind, shard,
                        "another process has claimed a shard of this node, or the database was restored; if this \
                         recurs, two programs use one database without being one cluster"
                    );
                }
            }
            Note::WentBack { shard, commits } => {
                self.lost_commits.increment(commits.unsigned_abs());
                self.health.update(kind, |it| it.went_back(commits.unsigned_abs(), Instant::now()));
                if self.logs("went back") {
                    tracing::error!(
                        target: "umbel", kind, shard, commits,
                        "the database has lost commits that it had confirmed; it was restored, or has \
                         failed over to an asynchronous standby"
                    );
                }
            }
            Note::Locked(key) => {
                if self.logs("locked") {
                    tracing::warn!(target: "umbel", kind, key = &*key, "a durable actor waits for a row that another transaction has locked");
                }
            }
            Note::NotUnique { key, why } => {
                tracing::info!(target: "umbel", kind, key = &*key, why, "a call was refused, because its actor's state would violate a unique index");
            }
            Note::Large { key, bytes } => {
                self.large_states.increment(1);
                let size = (key.clone(), bytes.ilog2());
                if self.large.get(&size).is_none() && self.logs("large") {
                    self.large.insert(size, ());
                    tracing::warn!(
                        target: "umbel", kind, key = &*key, bytes,
                        "the state of a durable actor is large, and a turn fails if it exceeds 1 MiB; \
                         move its history to events, or split it among several keys"
                    );
                }
            }
            Note::Suspect { key, turns } => {
                tracing::warn!(target: "umbel", kind, key = &*key, turns, "processes have ended during turns of a stored message, which now runs beside fewer others");
            }
            Note::MergedTicks(key) => {
                // Most kinds want this, so one line is enough.
                if self.logged.insert("ticks", Instant::now()).is_none() {
                    tracing::warn!(
                        target: "umbel", kind, key = &*key,
                        "the missed ticks of a reminder have become one; if each period counts, set `Options::catch_up`"
                    );
                }
            }
            Note::Passed(mail) => self.health.update(kind, |it| it.failing.passed(&mail)),
            Note::Failed(mail) => {
                self.health.update(kind, |it| it.failing.failed(&mail));
                self.failed_attempts.increment(1);
                let (key, attempts, why) = (&*mail.key, mail.attempts, mail.error.as_deref());
                if mail.due == NEVER && self.logs("dead") {
                    tracing::error!(target: "umbel", kind, key, attempts, why, "a stored message has become a dead letter");
                } else if mail.due != NEVER && self.logs("failed") {
                    tracing::warn!(target: "umbel", kind, key, attempts, why, "the turn of a stored message has failed");
                }
            }
        }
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

impl Drop for Reporter {
    fn drop(&mut self) {
        self.health.update(self.kind, |it| (it.workers, it.outage) = (it.workers - 1, None));
    }
}
