//! The loaded modules, and the questions that can be answered from them alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use futures_util::future::join_all;
use umbel_services::{Failure, ServiceView};

use super::instance::Instance;
use super::loaded::Loaded;
use crate::modules::error::ReplaceError;
use crate::modules::module::SharedModule;
use crate::modules::offers::OfferTable;
use crate::modules::view::{ModuleHealth, ModuleState, ModuleView};

/// The loaded modules. It keeps the table of their offers up to date.
pub(super) struct ModuleTable {
    loaded: ArcSwap<Vec<Arc<Loaded>>>,
    offers: Arc<OfferTable>,
}

impl ModuleTable {
    pub(super) fn new(offers: Arc<OfferTable>) -> Self {
        Self { loaded: ArcSwap::default(), offers }
    }

    /// Returns the loaded modules, in the order in which they were started.
    pub(super) fn all(&self) -> Arc<Vec<Arc<Loaded>>> {
        self.loaded.load_full()
    }

    /// Returns the instances that serve, in the same order.
    pub(super) fn instances(&self) -> Vec<Arc<Instance>> {
        self.all().iter().map(|loaded| loaded.current()).collect()
    }

    /// Returns an error if another module owns a part of this name.
    pub(super) fn part_conflict(&self, module: &str, part: &str) -> Option<Failure> {
        let other = self.instances().into_iter().find(|it| it.name() != module && it.owns(part))?;
        Some(Failure::new(format!(
            "module '{}' already has '{part}': register it once",
            other.name()
        )))
    }

    /// Returns a loaded module by its name.
    pub(super) fn find(&self, module: &str) -> Option<Arc<Loaded>> {
        self.all().iter().find(|loaded| loaded.name == module).cloned()
    }

    /// Adds a module after all others.
    pub(super) fn push(&self, loaded: &Arc<Loaded>) {
        self.publish_offers(loaded);
        self.change(|table| table.push(loaded.clone()));
    }

    /// Makes the offers of a module's serving instance available to other modules.
    pub(super) fn publish_offers(&self, loaded: &Loaded) {
        self.offers.insert(&loaded.name, &loaded.current().offers);
    }

    pub(super) fn remove(&self, module: &str) {
        self.offers.remove(module);
        self.change(|table| table.retain(|loaded| loaded.name != module));
    }

    pub(super) fn clear(&self) {
        self.offers.clear();
        self.loaded.store(Arc::default());
    }

    /// Changes the table of loaded modules. `change` runs again if the table changes in the meantime.
    fn change(&self, change: impl Fn(&mut Vec<Arc<Loaded>>)) {
        self.loaded.rcu(|table| {
            let mut table = Vec::clone(table);
            change(&mut table);
            table
        });
    }

    /// Returns the loaded modules that require this one, directly or through others, in reverse
    /// order of their start.
    pub(super) fn dependents(&self, module: &str) -> Vec<String> {
        let table = self.all();
        let mut found = BTreeSet::from([module.to_owned()]);
        // The table is in start order, so a module comes after those that it requires.
        for loaded in table.iter() {
            if loaded.current().context.requires().iter().any(|one| found.contains(one)) {
                found.insert(loaded.name.clone());
            }
        }
        let others =
            table.iter().rev().filter(|one| one.name != module && found.contains(&one.name));
        others.map(|loaded| loaded.name.clone()).collect()
    }

    pub(super) async fn health(&self) -> Vec<ModuleHealth> {
        let table = self.all();
        let checks = table.iter().map(|loaded| async {
            let why = loaded.current().health().await.err().map(|why| why.to_string());
            ModuleHealth { module: loaded.name.clone(), why }
        });
        join_all(checks).await
    }

    /// Returns an error if another module already has one of these services.
    pub(super) fn service_conflict(&self, module: &str, views: &[ServiceView]) -> Option<Failure> {
        let table = self.all();
        let others = table.iter().filter(|loaded| loaded.name != module);
        let other = others.map(|loaded| loaded.current()).find_map(|instance| {
            let is_same = |view: &&ServiceView| {
                instance.views.iter().any(|other| other.name() == view.name())
            };
            let service = views.iter().find(is_same)?.name().to_owned();
            Some((service, instance.name().to_owned()))
        });
        other.map(|(service, other)| {
            Failure::new(format!(
                "module '{other}' already has a service '{service}': use another name"
            ))
        })
    }

    /// Checks that all modules that a loaded module requires were started before it.
    pub(super) fn check_order(
        &self,
        module: &str,
        new_module: &SharedModule,
    ) -> Result<(), ReplaceError> {
        let table = self.all();
        let position_of = |name: &str| table.iter().position(|loaded| loaded.name == name);
        let requires =
            new_module.requires().into_iter().find(|one| position_of(one) >= position_of(module));
        match requires {
            Some(requires) if position_of(&requires).is_some() => {
                Err(ReplaceError::Order { module: module.to_owned(), requires })
            }
            _ => Ok(()),
        }
    }

    /// Returns a snapshot of a loaded module.
    pub(super) fn view(&self, loaded: &Loaded) -> ModuleView {
        let instance = loaded.current();
        ModuleView {
            name: loaded.name.clone(),
            state: if instance.is_up() { ModuleState::Running } else { ModuleState::Restarting },
            generation: instance.context.generation(),
            requires: instance.context.requires().to_vec(),
            dependents: self.dependents(&loaded.name),
            services: instance.views.iter().map(|view| view.name().to_owned()).collect(),
            events_lost: instance.events_lost(),
        }
    }
}
