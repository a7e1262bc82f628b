//! A module's access to its runtime.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use thiserror::Error;
use umbel_actors::__private::Erased;
use umbel_actors::System;
use umbel_config::__private::read_exactly;
use umbel_derive::DebugAsDisplay;
use umbel_services::ServiceManager;

use crate::modules::config::{ENVIRONMENT_PREFIX, RuntimeConfig, spelling};
use crate::modules::events::Events;
use crate::modules::offers::OfferError;
use crate::modules::options::RuntimeOptions;
use crate::modules::phase::{Phase, Phases};
use crate::modules::resources::Resources;

/// A module's access to its runtime: services, events, the offers of other modules, and its
/// configuration. Cheap to clone.
#[derive(Clone)]
pub struct ModuleContext {
    resources: Arc<Erased<Resources>>,
    module: Arc<str>,
    requires: Arc<[String]>,
    generation: u64,
    /// The configuration at the time the instance was created.
    settings: Arc<RuntimeConfig>,
    phases: Phases,
    is_optional: bool,
    /// The values that the parts keep for this instance, one of each type.
    locals: Arc<Mutex<Vec<Arc<dyn Any + Send + Sync>>>>,
}

/// The error of a module's section in the configuration that cannot be read as the expected type.
///
/// The text contains the path of the key and what was expected there. Values that serde would
/// repeat are removed. Nevertheless, declare secret values as [`Secret`](crate::modules::Secret): error
/// texts from a type's own `Deserialize` are not changed. `Debug` of the section's type also shows
/// its fields.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[error("configuration of module '{module}': {why}")]
pub struct SectionError {
    /// The module.
    pub module: String,
    /// The reason.
    pub why: String,
}

impl SectionError {
    fn new(module: &str, why: &serde_path_to_error::Error<serde_json::Error>) -> Self {
        let text = umbel_config::secret::without_value(&why.inner().to_string());
        let path = why.path().to_string();
        // The path `.` stands for the whole section.
        let why = if path == "." { text } else { format!("{path}: {text}") };
        Self { module: module.to_owned(), why }
    }
}

/// The error of a module that uses the database in a cluster that has none.
#[cfg(feature = "database")]
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[error(
    "module '{module}' cannot use the database, because this cluster has none: set DATABASE_URL"
)]
pub struct NoDatabase {
    /// The module.
    pub module: String,
}

impl ModuleContext {
    pub(crate) fn new(
        resources: Arc<Resources>,
        module: &str,
        requires: Vec<String>,
        generation: u64,
    ) -> Self {
        let (module, requires) = (module.into(), requires.into());
        let (settings, phases) = (resources.settings.latest(), Phases::new());
        Self {
            resources: Arc::new(resources),
            module,
            requires,
            generation,
            settings,
            phases,
            is_optional: false,
            locals: Arc::default(),
        }
    }

    pub(crate) fn with_optional(self, is_optional: bool) -> Self {
        Self { is_optional, ..self }
    }

    /// Returns the module's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.module
    }

    /// Returns the names of the modules that it requires.
    #[must_use]
    pub fn requires(&self) -> &[String] {
        &self.requires
    }

    /// Returns the number of this instance of the module, counted from 1. Each load, reload and
    /// upgrade creates the next instance.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Waits until this instance should finish its work, because another instance replaces it, the
    /// module is unloaded, or the runtime shuts down. Work that is still running after
    /// [`RuntimeOptions::drain`] is cut off.
    ///
    /// Use it to end work that does not end by itself, such as server-sent events, a WebSocket or a
    /// loop. Clients then connect to the new instance. A second later, an `App`'s server-sent events that answer a GET
    /// end, and a WebSocket's handler reads a close frame. A WebSocket is work until its handler drops it.
    pub async fn retiring(&self) {
        self.phases.until(Phase::Retiring).await;
    }

    /// Returns whether this instance should finish its work. See
    /// [`retiring`](ModuleContext::retiring).
    #[must_use]
    pub fn is_retiring(&self) -> bool {
        self.phases.now() >= Phase::Retiring
    }

    /// Returns the system on which the runtime runs.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.resources.system
    }

    /// Returns the manager that calls services of this and other modules, on this and other nodes.
    #[must_use]
    pub fn services(&self) -> &ServiceManager {
        &self.resources.services
    }

    /// Returns access to events, to publish them and to subscribe to them.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::new(self.resources.bus.clone())
    }

    /// Reads the module's section `modules.<name>` of the configuration. A missing section is read
    /// as an empty table.
    ///
    /// The section is the one from the time this instance was created. A
    /// [reload](crate::modules::Runtime::reload) creates an instance with the current section.
    ///
    /// # Errors
    /// Returns a [`SectionError`] if the section does not have the form that `T` expects.
    pub fn config<T: DeserializeOwned>(&self) -> Result<T, SectionError> {
        let config = &self.settings;
        if let Some(written) = config.written(&self.module) {
            return written.read().map_err(|why| {
                let (module, why) = (self.module.to_string(), why.to_string());
                SectionError { module, why }
            });
        }
        let section = config.modules.get(&*self.module);
        let section = section.cloned().unwrap_or_else(|| Value::Object(serde_json::Map::new()));
        serde_path_to_error::deserialize(section)
            .map_err(|why| SectionError::new(&self.module, &why))
    }

    /// Returns what a required module offers under a key. The value belongs to the module's current
    /// instance: after a reload of that module, a value that was kept is still the old one.
    ///
    /// # Errors
    /// Returns an [`OfferError`] if this module does not require the other one, or if that one does
    /// not run here or offers no such value.
    pub fn offer_of<T: Send + Sync + 'static>(
        &self,
        module: &str,
        key: &str,
    ) -> Result<Arc<T>, OfferError> {
        if !self.requires.iter().any(|required| required == module) {
            let (by, module) = (self.module.to_string(), module.to_owned());
            return Err(OfferError::NotRequired { by, module });
        }
        self.resources.offers.get(module, key)
    }

    /// Returns the application's database.
    ///
    /// # Errors
    /// Returns [`NoDatabase`] in a cluster with voters and without a configured database. To have the start fail there,
    /// declare that the module [needs](crate::modules::Needs) one.
    #[cfg(feature = "database")]
    pub fn database(&self) -> Result<&umbel_database::Database, NoDatabase> {
        let database = self.resources.database.as_ref();
        database.ok_or_else(|| NoDatabase { module: self.module.to_string() })
    }

    /// Returns the system-wide name of an actor or supervisor of this module. The name contains the
    /// number of the instance, so it is unique across reloads.
    #[must_use]
    pub fn actor_name(&self, name: &str) -> String {
        format!("module/{}#{}/{name}", self.module, self.generation)
    }

    /// Returns this instance's value of a type.
    #[cfg(any(feature = "agents", feature = "durable"))]
    pub(crate) fn local<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut locals = self.locals.lock();
        let known = locals.iter().find_map(|local| local.clone().downcast().ok());
        known.unwrap_or_else(|| {
            let new = Arc::new(T::default());
            locals.push(new.clone());
            new
        })
    }

    /// Drops those values, which may hold this context.
    pub(crate) fn clear_locals(&self) {
        let _locals = std::mem::take(&mut *self.locals.lock());
    }

    /// Logs that work of this module was lost. During a shutdown, the report lists it too.
    pub(crate) fn record_loss(&self, what: impl fmt::Display) {
        let (module, generation) = (self.name(), self.generation);
        tracing::warn!(target: "umbel::module", module, generation, "{what}");
        self.resources.losses.add(format!("module '{module}' ({what})"));
    }

    pub(crate) fn is_optional(&self) -> bool {
        self.is_optional
    }

    pub(crate) fn resources(&self) -> &Resources {
        &self.resources
    }

    pub(crate) fn phases(&self) -> &Phases {
        &self.phases
    }

    pub(crate) fn options(&self) -> &RuntimeOptions {
        &self.resources.options
    }
}

/// Reads a module's section as [`ModuleContext::config`] does, and refuses written keys that `T` lacks.
///
/// # Errors
/// Returns a [`SectionError`], which also says where the settings are written.
pub(crate) fn exact_config<T: DeserializeOwned>(
    context: &ModuleContext,
) -> Result<T, SectionError> {
    let module = context.name();
    let read = match context.settings.written(module) {
        Some(written) => read_exactly(written).map_err(|problem| problem.to_string()),
        None => context.config().map_err(|error| error.why),
    };
    read.map_err(|why| SectionError {
        module: module.to_owned(),
        why: format!(
            "{why}; set each key under `[modules.{module}]`, or as {ENVIRONMENT_PREFIX}MODULES__{}__KEY",
            spelling(module)
        ),
    })
}

impl fmt::Debug for ModuleContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ModuleContext")
            .field("module", &self.module)
            .field("generation", &self.generation)
            .finish_non_exhaustive()
    }
}
