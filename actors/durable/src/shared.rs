//! The state that all durable actors of a node share, and their way to other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use umbel_actors::__private::rendezvous::mixed;
use umbel_actors::System;

use crate::durables::StartError;
use crate::health::Health;
use crate::inbox::Inbox;
use crate::probe::Probe;
use crate::request::{Outcome, Request};
use crate::store::Store;

/// The nodes that share the shards. A cluster only says which node should claim a shard, and the store
/// decides which one holds it.
pub trait Cluster: Send + Sync + 'static {
    /// Lets the cluster [grant](Inbox::grant) shards of a kind to this node, if the other holders have the
    /// same store.
    fn host(
        &self,
        kind: &'static str,
        inbox: Arc<Inbox>,
        store: Arc<dyn Store>,
    ) -> BoxFuture<'_, Result<(), StartError>>;

    /// Sends a request to the holder of its key, once.
    fn send(
        &self,
        kind: &'static str,
        request: Request,
        within: Duration,
    ) -> BoxFuture<'_, Outcome>;

    /// Notifies the holder of a shard that it has new mail. The hint may be lost.
    fn hint(&self, kind: &'static str, shard: u8);
}

pub(crate) struct Shared {
    pub(crate) system: System,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) cluster: Option<Arc<dyn Cluster>>,
    pub(crate) probe: Option<Arc<dyn Probe>>,
    pub(crate) health: Arc<Health>,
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
        let (health, inboxes) = Default::default();
        Self { system, store, cluster, probe, health, inboxes, salt }
    }

    /// Returns the inbox of a kind. It has no shard unless this node runs the kind.
    pub(crate) fn inbox(&self, kind: &'static str) -> Arc<Inbox> {
        self.inboxes.lock().entry(kind).or_insert_with(|| Inbox::new().into()).clone()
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
