//! Mail whose kind runs on another database, so that no holder reads it.

use std::collections::BTreeSet;
use std::time::Duration;

use umbel_actors::__private::inspect::durable::Reading;
use umbel_actors::System;

use crate::shared::Shared;
use crate::store::{Backlog, StoreError};

/// The age from which due mail counts as unread.
const UNREAD_AFTER_MS: i64 = 2000;

/// The kinds whose misplaced mail was logged.
#[derive(Default)]
pub(super) struct Misplaced(BTreeSet<String>);

impl Misplaced {
    /// Logs misplaced mail, and gives it a name of its own. The survey of its kind's database would otherwise hide it.
    pub(super) async fn rename(
        &mut self,
        shared: &Shared,
        backlogs: &mut [Backlog],
        now: i64,
    ) -> Result<(), StoreError> {
        self.0.retain(|kind| backlogs.iter().any(|it| it.kind == *kind));
        for Backlog { kind, due_since, .. } in backlogs {
            let is_unread = due_since.is_some_and(|it| now.saturating_sub(it) >= UNREAD_AFTER_MS);
            if !is_unread || !runs_elsewhere(shared, kind).await? {
                continue;
            }
            if self.0.insert(kind.clone()) {
                tracing::error!(
                    target: "umbel", kind = kind.as_str(),
                    "this database has mail for durable actors that run on another one; move its rows of \
                     umbel_mail there, and give senders and receivers the same database"
                );
            }
            kind.push_str(" (wrong database)");
        }
        Ok(())
    }
}

/// Returns the reading of each store of a system.
pub(super) fn readings(system: &System) -> Vec<Reading> {
    system.views().into_iter().filter_map(|(_, view)| Some(view.durable()?.read())).collect()
}

async fn runs_elsewhere(shared: &Shared, kind: &str) -> Result<bool, StoreError> {
    // Each kind that runs on a store publishes this option, in memory and in the database.
    if shared.keep_answers.lock().contains_key(kind) {
        return Ok(false);
    }
    let known = shared.kinds().into_iter().find(|it| *it == kind);
    if let (Some(cluster), Some(kind)) = (&shared.cluster, known)
        && cluster.runs_elsewhere(kind, shared.store.clone(), Duration::ZERO).await
    {
        return Ok(true);
    }
    let runs_here = readings(&shared.system)
        .iter()
        .flat_map(|it| &it.kinds)
        .any(|it| it.runs && it.name == kind);
    match shared.store.queues() {
        Some(queues) if runs_here => Ok(queues.keep_answers(kind).await?.is_none()),
        _ => Ok(false),
    }
}
