//! The state that all durable actors of a node share.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::__private::inspect::durable::DurableView;
use umbel_actors::__private::rendezvous::mixed;
use umbel_actors::System;

use crate::engine::isolation::Isolation;
use crate::feeds::{Feeds, Source};
use crate::node::health::Health;
use crate::node::home::Cluster;
use crate::requests::inbox::Inbox;
use crate::store::probe::Probe;
use crate::store::{SHARDS, Store};

pub(crate) struct Shared {
    pub(crate) system: System,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) cluster: Option<Arc<dyn Cluster>>,
    pub(crate) probe: Option<Arc<dyn Probe>>,
    pub(crate) feeds: Arc<Feeds>,
    pub(crate) health: Arc<Health>,
    pub(crate) isolation: Arc<Isolation>,
    /// The option `keep_answers` of each kind that runs on this node, in milliseconds.
    pub(crate) keep_answers: Mutex<BTreeMap<&'static str, i64>>,
    /// For each shard, the number of the last tell that a caller on this node has stored itself.
    pub(crate) inserted: [tokio::sync::Mutex<u64>; SHARDS],
    inboxes: Mutex<BTreeMap<&'static str, Arc<Inbox>>>,
    /// The time of the start. It keeps a system with a fixed seed from repeating its stamps and ids.
    salt: u64,
}

impl Shared {
    pub(crate) fn new(
        system: System,
        store: Arc<dyn Store>,
        cluster: Option<Arc<dyn Cluster>>,
    ) -> Self {
        let (probe, salt) = (store.probe(), mixed(system.clock().now().as_nanos() as u64));
        let source = Source::new(system.clone(), store.clone(), cluster.clone().map(|it| it as _));
        Self {
            feeds: Feeds::new(source).into(),
            system,
            store,
            cluster,
            probe,
            health: Arc::default(),
            isolation: Isolation::new(Instant::now()).into(),
            keep_answers: Mutex::default(),
            inserted: std::array::from_fn(|_| 0.into()),
            inboxes: Mutex::default(),
            salt,
        }
    }

    /// Returns the inbox of a kind. It has no shard unless this node runs the kind.
    pub(crate) fn inbox(&self, kind: &'static str) -> Arc<Inbox> {
        self.inboxes.lock().entry(kind).or_insert_with(|| Inbox::new().into()).clone()
    }

    /// Returns the kinds that this node runs or calls.
    pub(crate) fn kinds(&self) -> Vec<&'static str> {
        self.inboxes.lock().keys().copied().collect()
    }

    /// Returns the view of each store of the system, including this one.
    pub(crate) fn views(&self) -> impl Iterator<Item = Arc<dyn DurableView>> {
        self.system.views().into_iter().filter_map(|(_, view)| view.durable())
    }

    /// Returns whether any store of the system runs a kind.
    pub(crate) fn runs_in_system(&self, kind: &str) -> bool {
        self.views().any(|it| it.runs(kind) == Some(true))
    }

    /// Returns whether another `Durables` of the system has a kind, and this one does not run it.
    pub(crate) fn is_started_elsewhere(&self, kind: &str) -> bool {
        let here = self.health.runs(kind);
        let mut others = self.views().filter(|it| !std::ptr::addr_eq(Arc::as_ptr(it), self));
        // A worker counts for more than a start, because both may have started the kind once.
        others.any(|it| it.runs(kind) > here)
    }

    pub(crate) fn hint(&self, kind: &'static str, shard: u8) {
        let inbox = self.inbox(kind);
        match &self.cluster {
            Some(cluster) if !inbox.holds(shard) => cluster.hint(kind, shard),
            _ => inbox.hint(shard),
        }
    }

    pub(crate) fn random(&self) -> u64 {
        self.system.random() ^ self.salt
    }
}
