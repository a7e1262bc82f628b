//! The periodic survey of the store, and the gauges that follow from it.

mod lag;
mod misplaced;
mod unheld;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use metrics::gauge;
use tokio::time::{Instant, timeout};
use umbel_actors::__private::inspect::durable::Reading;
use umbel_actors::__private::task;
use umbel_actors::System;

use self::misplaced::Misplaced;
use crate::data::limits::millis;
use crate::node::health::Health;
use crate::node::shared::Shared;
use crate::store::{Backlog, StoreError, Stored, shards};

const FIRST_AFTER: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(5);

/// The time after which a survey or a listing counts as unanswered.
const READ_WITHIN: Duration = Duration::from_secs(10);

/// Maximum number of kinds whose pauses a survey reads, and of the pauses of each.
const KINDS_MAX: usize = 100;
const PAUSES_MAX: usize = 20;

/// The value of each gauge, by its name and its labels.
type Gauges = BTreeMap<(&'static str, Vec<(&'static str, String)>), f64>;

/// Shows the durable actors to the observer of their node, and starts the surveys of their store.
pub(crate) fn start(shared: &Arc<Shared>) {
    let weak = Arc::downgrade(shared);
    shared.system.publish_view("durable", weak.clone());
    task::spawn(Box::pin(run(shared.system.clone(), shared.health.clone(), weak)));
}

/// Surveys the store until the system has stopped, or until nothing else uses the store.
///
/// The task holds the store only during a call, because a store can have a lock that the next one needs.
async fn run(system: System, health: Arc<Health>, shared: Weak<Shared>) {
    let surveys = async {
        let (mut pause, mut exported) = (FIRST_AFTER, Gauges::new());
        let mut misplaced = Misplaced::default();
        loop {
            let _ = timeout(pause, health.changed.notified()).await;
            let Some(shared) = shared.upgrade().filter(|_| !system.is_stopping()) else { return };
            let (began, wall) = (Instant::now(), millis(system.clock().now()));
            let store = &*shared.store;
            let survey = async {
                let mut backlogs = store.survey(wall).await?;
                misplaced.report(&shared, &mut backlogs, wall).await;
                let pauses = pauses(&shared, &backlogs).await?;
                Ok((backlogs, lag::measure(store, wall).await?, pauses))
            };
            let result = bounded(READ_WITHIN, Box::pin(survey)).await;
            health.conditions.lock().surveyed(began, wall, result.map_err(|it| it.to_string()));
            // All stores of a process share this gauge.
            let outage_ms = shared.views().map(|it| it.read().outage_ms).max().unwrap_or(0);
            gauge!("umbel_durable_outage_seconds").set(outage_ms as f64 / 1e3);
            (pause, exported) = (INTERVAL, export(&read(&shared), &exported));
        }
    };
    tokio::select! {
        biased;
        () = system.stopped() => {}
        () = surveys => {}
    }
}

/// Returns the first paused keys of the kinds that have mail or that this node knows, each with its kind.
async fn pauses(
    shared: &Shared,
    backlogs: &[Backlog],
) -> Result<Vec<(String, Arc<str>)>, StoreError> {
    let store = &shared.store;
    let mut kinds: BTreeSet<&str> = shared.kinds().into_iter().collect();
    kinds.extend(backlogs.iter().map(|it| it.kind.as_str()));
    let mut pauses = Vec::new();
    let kinds = store.with_pauses(kinds.into_iter().map(String::from).collect()).await?;
    for kind in kinds.into_iter().take(KINDS_MAX) {
        let keys = store.paused(&kind, None, PAUSES_MAX).await?;
        pauses.extend(keys.into_iter().map(|key| (kind.clone(), key)));
    }
    Ok(pauses)
}

/// Awaits a call of the store for a limited time.
async fn bounded<T>(within: Duration, call: Stored<'_, T>) -> Result<T, StoreError> {
    let late = |_| Err(StoreError::Unknown(format!("no answer within {within:?}")));
    timeout(within, call).await.unwrap_or_else(late)
}

fn read(shared: &Shared) -> Reading {
    shared.health.conditions.lock().read(Instant::now(), |kind| {
        let inbox = shared.inbox(kind);
        shards().filter(|shard| inbox.holds(*shard)).count() as u64
    })
}

/// Sets the gauges, and returns them. Those of a kind or a projection that has vanished become zero.
fn export(reading: &Reading, before: &Gauges) -> Gauges {
    let mut gauges = Gauges::new();
    for kind in &reading.kinds {
        let of_kind = ("kind", kind.name.clone());
        for (name, value) in [
            ("umbel_durable_shards", kind.shards as f64),
            ("umbel_durable_paused", f64::from(!kind.paused.is_empty())),
            ("umbel_durable_dead_letters", kind.dead as f64),
            ("umbel_durable_mail_late_seconds", kind.late_ms as f64 / 1e3),
        ] {
            gauges.insert((name, vec![of_kind.clone()]), value);
        }
        for lag in &kind.projections {
            for (name, value) in [
                ("umbel_durable_projection_late_seconds", lag.late_ms as f64 / 1e3),
                ("umbel_durable_projection_stopped", f64::from(lag.error.is_some())),
            ] {
                gauges
                    .insert((name, vec![of_kind.clone(), ("projection", lag.name.clone())]), value);
            }
        }
    }
    for series @ (name, labels) in before.keys().chain(gauges.keys()) {
        gauge!(*name, labels).set(gauges.get(series).copied().unwrap_or(0.0));
    }
    gauges
}
