//! The state that all handles of a runtime share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::__private::stages::Deadline;
use umbel_actors::SupervisorRef;

use super::http::Http;
use super::table::ModuleTable;
use super::unloading::Unloading;
use crate::modules::module::Factory;
use crate::modules::resources::Resources;
use crate::modules::view::{Change, Ended, MODULE_CHANGES, ModuleChange};

/// The state that all handles of a runtime share.
pub(super) struct Shared {
    pub(super) name: String,
    pub(super) resources: Arc<Resources>,
    pub(super) elsewhere: BTreeSet<String>,
    /// True if callers in other processes may find its services.
    pub(super) is_on_a_node: bool,
    /// All registered modules, loaded or not.
    pub(super) known: Mutex<BTreeMap<String, Factory>>,
    /// The modules that may have migrations, loaded or not.
    #[cfg(feature = "database")]
    pub(super) with_migrations: Mutex<umbel_database::__private::Program>,
    /// The number of instances that each module has had. It keeps counting across unload and load.
    pub(super) generations: Mutex<BTreeMap<String, u64>>,
    pub(super) table: ModuleTable,
    pub(super) supervisor: SupervisorRef,
    /// Held during a change of the modules, except while a module that is unloaded finishes its work.
    pub(super) changing: tokio::sync::Mutex<()>,
    pub(super) unloading: Unloading,
    /// True once all modules of the plan have started.
    pub(super) is_started: AtomicBool,
    /// The deadline of the shutdown, once one has begun.
    pub(super) stopping: watch::Sender<Option<Deadline>>,
    /// The way in which the runtime stopped, once it has.
    pub(super) ended: watch::Sender<Option<Ended>>,
    pub(super) http: Http,
    pub(super) http_parts: super::parts::HttpParts,
}

impl Shared {
    pub(super) fn next_generation(&self, module: &str) -> u64 {
        let mut generations = self.generations.lock();
        let generation = generations.entry(module.to_owned()).or_default();
        *generation += 1;
        *generation
    }

    /// Waits until the runtime begins to stop.
    pub(super) async fn stopping(&self) {
        let mut stopping = self.stopping.subscribe();
        // The sender is in `self`, so the channel is open.
        let _ = stopping.wait_for(Option::is_some).await;
    }

    /// Logs a change of a module and publishes it to subscribers.
    pub(super) fn publish_change(&self, module: &str, generation: u64, what: Change) {
        tracing::info!(target: "umbel::module", runtime = %self.name, module, generation, ?what, "module changed");
        if let Ok(topic) = self.resources.system.topic(MODULE_CHANGES) {
            let (runtime, module) = (self.name.clone(), module.to_owned());
            topic.publish(ModuleChange { runtime, module, generation, what });
        }
    }
}
