//! The start of the runtime, and the plan for its reload.

use std::collections::BTreeMap;
use std::sync::{Arc, Once, OnceLock};

use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::storage::{DirStorage, Storage};

use super::AgentsBuilder;
use crate::definition::bus::Bus;
use crate::definition::restrictions;
use crate::definition::setup::Setup;
use crate::model::pool::Pool;
use crate::node::control::{Control, Fixed, Plan};
use crate::node::maintenance;
use crate::policy::places::Places;
use crate::policy::spelling::Spelling;
use crate::runtime::{Halt, Runtime};
use crate::shell::parent;
use crate::tool::enforcer::Enforcer;
use crate::trail::{Entry, FolderAnchor, Trail, TrailOptions};
use crate::trail::{SharedTrail, open_shared, tree};
use crate::{BoxFuture, FileSessions, Sealing, StartError, StoreError};

/// Keeps the trail in a store that all nodes share. With a store of sessions, the agents then need no storage.
pub fn with_shared_trail(builder: AgentsBuilder, trail: SharedTrail) -> AgentsBuilder {
    AgentsBuilder { shared_trail: Some(trail), ..builder }
}

#[doc(hidden)]
impl AgentsBuilder {
    /// Returns the storage, if one is set.
    pub fn own_storage(&self) -> Option<Arc<dyn Storage>> {
        self.storage.clone()
    }

    /// Returns whether a store of sessions is set.
    pub fn has_sessions(&self) -> bool {
        self.store.is_some()
    }

    /// Returns whether the builder would start services.
    pub fn has_services(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// Returns the names of the kinds.
    pub fn kinds(&self) -> Vec<String> {
        self.definitions().into_iter().map(|it| it.name).collect()
    }

    /// Starts the runtime. That of a module leaves [`Control::check`] and [`Control::serve`] to the caller.
    ///
    /// The future is in a box, so that it is compiled here and not in each program that awaits it.
    pub fn launch(mut self, module: Option<&str>) -> BoxFuture<'_, Result<Control, StartError>> {
        Box::pin(async move {
            self.define();
            self.check().map_err(StartError::Invalid)?;
            if let Some(folder) = self.folder.take().filter(|_| self.storage.is_none()) {
                let opened = DirStorage::open(folder).await.map_err(StoreError::from)?;
                self.storage = Some(Arc::new(opened));
            }
            for host in std::mem::take(&mut self.hosts) {
                host(self.services.clone()).await.map_err(StartError::Invalid)?;
            }
            let (storage, shared_trail) = (self.storage.clone(), self.shared_trail.take());
            let required = || {
                let missing = || StartError::Invalid("no storage is set; call `storage`".into());
                storage.clone().ok_or_else(missing)
            };
            if shared_trail.is_none() {
                required()?;
            }
            let Plan { setup, policy, spelling } = self.plan(None)?;
            if module.is_none() {
                setup.find_services().await?;
            }
            let Self { system, store, router, mut anchors, sealing, .. } = self;
            if system.is_stopping() {
                return Err(StartError::Invalid(format!(
                    "the system {:?} is shutting down",
                    system.name()
                )));
            }
            let fixed = Fixed { storage: storage.clone(), anchors: anchors.len(), sealing };
            anchors.extend(storage.clone().map(|it| Arc::new(FolderAnchor(it)) as _));
            let options =
                TrailOptions { anchors, keep: setup.config.trail_keep, ..TrailOptions::default() };
            // The trail opens first, so that refused agents never touch the sessions of running ones.
            let trail = match shared_trail {
                Some(shared) => open_shared(&system, shared, options).await?,
                None => Trail::open_unsupervised(&system, required()?, options).await?,
            };
            let opened = async {
                let store = match store {
                    Some(store) => store,
                    None => Arc::new(FileSessions::new(required()?).await?),
                };
                let busy = if router.is_none() && module.is_none() {
                    store.busy().await?
                } else {
                    Vec::new()
                };
                Ok::<_, StartError>((store, busy))
            };
            let opened = opened.await;
            if opened.is_err() {
                trail.close().await;
            }
            let (store, busy) = opened?;
            trail.append(Entry::new("start", system.name(), "done"))?;
            let tree = tree(&trail, &module.map_or("agents".into(), |it| format!("agents/{it}")));
            let runtime = Arc::new(Runtime {
                #[cfg(all(feature = "sandboxes", target_os = "linux"))]
                sandboxing: Arc::new(crate::tool::sandboxing::Sandboxing::new(
                    system.clone(),
                    store.clone(),
                    router.clone().map(|it| it as _),
                )),
                system,
                name: tree.name().into(),
                tree: OnceLock::new(),
                topics: setup.bus.topics.keys().cloned().collect(),
                setup: Mutex::new(setup),
                #[cfg(feature = "http")]
                bearers: Mutex::default(),
                store,
                is_relayed: router.is_some() && module.is_some(),
                router,
                enforcer: Enforcer::new(policy, spelling, trail)?,
                handles: watch::Sender::new(()),
                is_serving: watch::Sender::new(false),
                unresumed: Mutex::default(),
                is_stopped: false.into(),
                is_draining: false.into(),
                halt: watch::Sender::new(Halt::NotYet),
                defers_until: Mutex::default(),
                callers: Mutex::default(),
                policy_error: Mutex::default(),
                active: Mutex::default(),
                sweep_error: Mutex::default(),
                unfenced_warning: Arc::new(Once::new()),
                start: parent::start,
            });
            let control = Control::start(runtime.clone(), tree, fixed).await?;
            if module.is_none() {
                let left = maintenance::resume(control.agents(), &busy).await;
                *runtime.unresumed.lock() = Some(left);
                control.serve();
            }
            Ok(control)
        })
    }

    /// Checks the definitions as a replacement for those of running agents, and changes nothing.
    ///
    /// # Errors
    /// Returns [`StartError::Invalid`] as a start does, and for a change that needs an unload.
    pub fn plan_for(mut self, running: &Control) -> Result<Plan, StartError> {
        let (runtime, fixed) = (&running.agents().0, &running.fixed);
        let former = runtime.setup();
        let is_fixed = |new| fixed.storage.as_ref().is_some_and(|it| Arc::ptr_eq(it, new));
        let changes = [
            ("storage", !self.storage.as_ref().is_none_or(is_fixed)),
            ("anchor", self.anchors.len() != fixed.anchors),
            (
                "sealed",
                self.sealing().map(Sealing::parts) != fixed.sealing.as_ref().map(Sealing::parts),
            ),
            ("trail_keep", self.config.trail_keep != former.config.trail_keep),
        ];
        if let Some((setting, _)) = changes.iter().find(|it| it.1) {
            return Err(StartError::Invalid(format!(
                "a reload cannot change `{setting}`; unload the module, and load it again"
            )));
        }
        self.store = Some(runtime.store.clone());
        self.router = runtime.router.clone();
        self.define();
        self.check().map_err(StartError::Invalid)?;
        self.plan(Some(&former))
    }

    fn plan(&mut self, former: Option<&Setup>) -> Result<Plan, StartError> {
        let allocation = self.config.allocation;
        let alike = former.filter(|it| it.config.allocation == allocation);
        let pools = self.models.iter().map(|(name, models)| {
            let former = alike.and_then(|it| it.pools.get(name));
            (name.clone(), Arc::new(Pool::new(models.clone(), allocation, former)))
        });
        let pools = pools.collect();
        let (place_names, capacities): (Vec<String>, _) =
            self.places.drain(..).map(|it| (it.0, it.1.amounts())).unzip();
        let places = Places::new(capacities, allocation)
            .or_former(alike.filter(|it| it.place_names == place_names).map(|it| &it.places));
        let mut kinds = BTreeMap::new();
        for agent in &self.agents {
            let invalid = |why| StartError::Invalid(format!("the kind {:?} {why}", agent.name));
            if let Some((tools, _)) = agent.needs.iter().find(|it| !places.can_hold(it.1.amounts()))
            {
                return Err(invalid(format!(
                    "has no place that is large enough for {tools:?}; add one by `place`"
                )));
            }
            let kind = self.kind(agent.clone(), &pools).map_err(invalid)?;
            if kinds.insert(agent.name.clone(), Arc::new(kind)).is_some() {
                return Err(invalid("is defined twice".into()));
            }
        }
        let lacks_tools = !kinds.values().all(|it| it.has_all_tools());
        restrictions::check(&*self.policy, &kinds, |it| lacks_tools && it.may_be_tool())
            .map_err(|why| StartError::Invalid(why.0))?;
        let spelling = restrictions::labels(&*self.policy, &kinds)
            .and_then(|it| Spelling::new(self.labels.take()).under(it))
            .map_err(|why| StartError::Invalid(why.0))?;
        let mut bus =
            Bus::new(&self.agents, self.config.messages_per_second).map_err(StartError::Invalid)?;
        if let Some(former) = former {
            bus.inherit(&former.bus);
        }
        let setup = Arc::new(Setup {
            services: self.services.clone(),
            config: self.config.clone(),
            kinds,
            pools,
            places,
            place_names,
            sources: self.sources.clone(),
            #[cfg(all(feature = "sandboxes", target_os = "linux"))]
            sandboxes: self.sandboxes.clone(),
            memory: self.memory.clone(),
            bus,
        });
        Ok(Plan { setup, policy: self.policy.clone(), spelling })
    }
}
