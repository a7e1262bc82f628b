//! The periodic survey of the store, and the gauges that follow from it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use metrics::gauge;
use tokio::time::{Instant, timeout};
use umbel_actors::System;

use super::Health;
use super::condition::{KindReading, Reading};
use crate::limits::millis;
use crate::shared::Shared;
use crate::store::{StoreError, Stored, shards};

const FIRST_AFTER: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(5);

/// The time after which a survey or a listing counts as unanswered.
pub(super) const READ_WITHIN: Duration = Duration::from_secs(10);

/// Surveys the store until the system has stopped, or until nothing else uses the store.
///
/// The task holds the store only during a call, because a store can have a lock that the next one needs.
pub(super) async fn run(system: System, health: Arc<Health>, shared: Weak<Shared>) {
    let surveys = async {
        let (mut pause, mut exported) = (FIRST_AFTER, Vec::new());
        loop {
            let _ = timeout(pause, health.changed.notified()).await;
            let Some(shared) = shared.upgrade().filter(|_| !system.is_stopping()) else { return };
            let (began, wall) = (Instant::now(), millis(system.clock().now()));
            let result = bounded(READ_WITHIN, shared.store.survey(wall)).await;
            health.conditions.lock().surveyed((began, wall), result.map_err(|it| it.to_string()));
            (pause, exported) = (INTERVAL, export(read(&shared), exported));
        }
    };
    tokio::select! {
        biased;
        () = system.stopped() => {}
        () = surveys => {}
    }
}

/// Awaits a call of the store for a limited time.
pub(super) async fn bounded<T>(within: Duration, call: Stored<'_, T>) -> Result<T, StoreError> {
    let late = |_| Err(StoreError::Unknown(format!("no answer within {within:?}")));
    timeout(within, call).await.unwrap_or_else(late)
}

pub(super) fn read(shared: &Shared) -> Reading {
    shared.health.conditions.lock().read(Instant::now(), |kind| {
        let inbox = shared.inbox(kind);
        shards().filter(|shard| inbox.holds(*shard)).count() as u64
    })
}

/// Sets the gauges, and returns the kinds that have them. Those of a kind that has vanished become zero.
fn export(reading: Reading, mut before: Vec<String>) -> Vec<String> {
    gauge!("umbel_durable_outage_seconds").set(reading.outage_ms as f64 / 1e3);
    let set = |kind: &str, it: &KindReading| {
        for (name, value) in [
            ("umbel_durable_shards", it.shards as f64),
            ("umbel_durable_dead_letters", it.dead as f64),
            ("umbel_durable_mail_late_seconds", it.late_ms as f64 / 1e3),
        ] {
            gauge!(name, "kind" => kind.to_owned()).set(value);
        }
    };
    before.retain(|name| reading.kinds.binary_search_by_key(&name, |it| &it.name).is_err());
    before.iter().for_each(|name| set(name, &KindReading::default()));
    reading.kinds.iter().for_each(|it| set(&it.name, it));
    reading.kinds.into_iter().map(|it| it.name).collect()
}
