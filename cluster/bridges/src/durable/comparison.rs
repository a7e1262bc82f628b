//! The comparison of a caller's store with that of the nodes that run a kind.
//!
//! It runs in the background, because a tell needs the verdict when those nodes are down.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use umbel_actors::System;
use umbel_durable::store::SHARDS;
use umbel_durable::{Failover, Store};
use umbel_ownership::__private::compare_database;
use umbel_ownership::Ownership;

use crate::durable::marks::StoreMarks;

/// Minimum time between the starts of two comparisons.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Pause after a comparison that has found the same store. A failover can change that.
const SAME_PAUSE: Duration = Duration::from_secs(60);

/// Pause after any other comparison.
const DOUBT_PAUSE: Duration = Duration::from_secs(5);

/// The last verdict on the store for one kind.
pub(crate) struct Comparison {
    owned: Ownership,
    store: Arc<dyn Store>,
    kind: &'static str,
    /// The name of the kind's entities.
    name: String,
    /// The start of the last comparison. It is locked until that has ended.
    began: Mutex<Option<Instant>>,
    differs: parking_lot::Mutex<Option<bool>>,
}

impl Comparison {
    pub(crate) fn new(
        owned: Ownership,
        store: Arc<dyn Store>,
        kind: &'static str,
        name: String,
    ) -> Self {
        Self { owned, store, kind, name, began: Mutex::default(), differs: None.into() }
    }

    /// Returns whether the last comparison with a result has found another store.
    pub(crate) fn differs(&self) -> Option<bool> {
        *self.differs.lock()
    }

    /// Compares the stores, unless that has just happened. Returns whether they are the same, if this call proves it.
    pub(crate) async fn refresh(&self) -> Option<bool> {
        let mut began = self.began.lock().await;
        if began.is_some_and(|it| it.elapsed() < INTERVAL_MIN) {
            return None;
        }
        *began = Some(Instant::now());
        let kind = self.kind;
        let marks = StoreMarks { store: self.store.clone(), kind, failover: Failover::AfterLease };
        let is_same =
            compare_database(&self.owned, &self.name, SHARDS as u16, Box::new(marks)).await?;
        let has_differed = self.differs.lock().replace(!is_same) == Some(true);
        if !is_same && !has_differed {
            tracing::warn!(
                target: "umbel", kind,
                "the nodes that run this kind have another database, so this node's tells need a holder; unless that is intended, give all nodes the same one"
            );
        }
        Some(is_same)
    }
}

/// Repeats a comparison until it is dropped, or until the system has stopped.
pub(crate) async fn repeat(comparison: Weak<Comparison>, system: System) {
    let rounds = async {
        loop {
            let Some(current) = comparison.upgrade() else { return };
            let is_same = current.refresh().await;
            // The store can have a lock that the next one needs.
            drop(current);
            sleep(if is_same == Some(true) { SAME_PAUSE } else { DOUBT_PAUSE }).await;
        }
    };
    tokio::select! {
        biased;
        () = system.stopped() => {}
        () = rounds => {}
    }
}
