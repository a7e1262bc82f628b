//! Mail whose kind runs on another database, so that no holder reads it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::data::limits::COMPARE_WITHIN;
use crate::node::shared::Shared;
use crate::store::Backlog;

/// The age from which due mail counts as unread.
const UNREAD_AFTER_MS: i64 = 2000;

/// The time for which a comparison of the databases counts.
const VERDICT_LASTS: Duration = Duration::from_secs(60);

/// For each kind with unread mail, whether it runs on another database, and the time of that verdict.
#[derive(Default)]
pub(super) struct Misplaced(BTreeMap<String, (bool, Instant)>);

impl Misplaced {
    /// Logs misplaced mail, and lists it under a name of its own. The survey of its kind's database would otherwise hide it.
    pub(super) async fn report(&mut self, shared: &Shared, backlogs: &mut Vec<Backlog>, now: i64) {
        self.0.retain(|_, (_, at)| at.elapsed() < VERDICT_LASTS);
        let until = Instant::now() + COMPARE_WITHIN;
        for Backlog { kind, dead, due_since } in backlogs.clone() {
            let is_unread = due_since.is_some_and(|it| now.saturating_sub(it) >= UNREAD_AFTER_MS);
            // Each kind that runs on a store publishes this option, in memory and in the database.
            if !is_unread || shared.keep_answers.lock().contains_key(&*kind) {
                continue;
            }
            if self.is_misplaced(shared, &kind, until).await == Some(true) {
                // The gauges of that name belong to the store that runs the kind.
                if shared.runs_in_system(&kind) {
                    backlogs.retain(|it| it.kind != kind);
                }
                backlogs.push(Backlog {
                    kind: format!("{kind} (other database)"),
                    dead,
                    due_since,
                });
            }
        }
    }

    async fn is_misplaced(&mut self, shared: &Shared, kind: &str, until: Instant) -> Option<bool> {
        if let Some((verdict, _)) = self.0.get(kind) {
            return Some(*verdict);
        }
        let verdict = timeout_at(until, runs_elsewhere(shared, kind)).await.ok()??;
        if verdict {
            tracing::error!(
                target: "umbel", kind,
                "this database has mail for durable actors that run on another one, so it is not delivered; \
                 check the URLs, and give senders and receivers the same database"
            );
        }
        self.0.insert(kind.into(), (verdict, Instant::now()));
        Some(verdict)
    }
}

async fn runs_elsewhere(shared: &Shared, kind: &str) -> Option<bool> {
    match &shared.cluster {
        Some(cluster) => cluster.runs_elsewhere(kind, shared.store.clone()).await,
        None if shared.runs_in_system(kind) => {
            Some(shared.store.keep_answers(kind).await.ok()?.is_none())
        }
        None => None,
    }
}
