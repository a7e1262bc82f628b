//! The list of an application's parts.

use std::collections::BTreeMap;
use std::fmt;
use std::mem::{replace, take};
use std::path::Path;
use std::sync::Arc;

use crate::app::App;
use crate::error::AppError;
use crate::modules::module::Factory;
use crate::modules::runtime::HttpParts;
use crate::modules::{
    ENVIRONMENT_PREFIX, Failure, Module, Registration, RuntimeConfig, RuntimeOptions,
};
use crate::own_module::OwnModule;
use crate::settings::{Place, Settings};

/// The parts of an [`App`]. Return it from a function, so that `main`, tests and simulations start the same application.
///
/// The parts that are not in a [module](Self::module) form a first module, which has the application's name.
#[must_use = "a builder does nothing until `start` or `run`"]
pub struct AppBuilder {
    pub(crate) own: OwnModule,
    pub(crate) place: Place,
    pub(crate) config: Option<RuntimeConfig>,
    /// Single settings, as variables.
    pub(crate) forced: BTreeMap<String, String>,
    pub(crate) runtime: ForRuntime,
    /// The changes that the catalog lets pass.
    #[cfg(feature = "durable")]
    pub(crate) accepted: std::collections::BTreeSet<String>,
    #[cfg(feature = "durable")]
    pub(crate) reports_unique_violations: bool,
    #[cfg(feature = "ownership")]
    pub(crate) node: crate::node::NodePlan,
}

/// The parts of a builder that its runtime gets.
#[derive(Default)]
pub(crate) struct ForRuntime {
    pub(crate) modules: Vec<Factory>,
    pub(crate) options: Option<RuntimeOptions>,
    pub(crate) http: HttpParts,
}

impl App {
    /// Returns a builder for an application. Its files have its name: `NAME.toml`, `NAME.db` and `NAME.data`.
    pub fn builder(name: impl Into<String>) -> AppBuilder {
        AppBuilder {
            own: OwnModule { name: name.into(), ..OwnModule::default() },
            place: Place::Process,
            config: None,
            forced: BTreeMap::new(),
            runtime: ForRuntime::default(),
            #[cfg(feature = "durable")]
            accepted: Default::default(),
            #[cfg(feature = "durable")]
            reports_unique_violations: false,
            #[cfg(feature = "ownership")]
            node: crate::node::NodePlan::default(),
        }
    }
}

impl AppBuilder {
    /// Adds a module. `make` creates it each time it is loaded or reloaded.
    pub fn module<M: Module>(mut self, make: impl Fn() -> M + Send + Sync + 'static) -> Self {
        self.runtime.modules.push(Factory::new(make));
        self
    }

    /// Adds parts as [`Module::on_register`] does. The function runs again at each reload.
    pub fn register(
        mut self,
        register: impl Fn(&mut Registration) -> Result<(), Failure> + Send + Sync + 'static,
    ) -> Self {
        self.own.steps.push(Arc::new(register));
        self
    }

    /// Sets the configuration, instead of `NAME.toml` and the `UMBEL_RUNTIME_` variables. `DATABASE_URL` and `PORT`
    /// apply only if it has no database or no HTTP server.
    pub fn config(mut self, config: RuntimeConfig) -> Self {
        self.config = Some(config);
        self
    }

    /// Sets one key, such as `cluster.node`, over the file and the environment. Use it for a flag or in a test.
    ///
    /// The value is written as that of a variable, and an error names that variable. The start fails if the builder
    /// also has a [`config`](Self::config).
    pub fn setting(mut self, key: &str, value: impl fmt::Display) -> Self {
        let variable = format!("{ENVIRONMENT_PREFIX}{}", key.to_uppercase().replace('.', "__"));
        self.forced.insert(variable, value.to_string());
        self
    }

    /// Prepares the application for a test. It reads no environment, file of settings or signal, and installs no log.
    ///
    /// It keeps its files in `folder`, and takes free ports on loopback. Applications with the same folder form a
    /// development cluster, unless their [settings](Self::setting) have another `app.mode`, a secret or certificates.
    pub fn isolated(mut self, folder: impl AsRef<Path>) -> Self {
        self.place = Place::Isolated(folder.as_ref().to_owned());
        self
    }

    /// Sets the time limits and restart limits of the modules.
    ///
    /// Without this call, `startup` is the setting `app.start_within`, and `drain` and `shutdown` are at least
    /// `app.shutdown_within`. The setting `http.drain` overrides `drain` in both cases.
    ///
    /// ```
    /// use std::time::Duration;
    /// use umbel::{App, modules::RuntimeOptions};
    ///
    /// let options = RuntimeOptions { event: Duration::from_secs(120), ..RuntimeOptions::default() };
    /// let shop = App::builder("shop").runtime_options(options);
    /// # drop(shop);
    /// ```
    pub fn runtime_options(mut self, options: RuntimeOptions) -> Self {
        self.runtime.options = Some(options);
        self
    }
}

impl AppBuilder {
    /// Reads and checks the settings. The builder keeps only its parts.
    pub(crate) fn take_settings(&mut self) -> Result<Settings, AppError> {
        let place = replace(&mut self.place, Place::Process);
        let forced = take(&mut self.forced).into_iter().collect();
        let settings = Settings::new(self.own.name.clone(), place, self.config.take(), forced)?;
        #[cfg(feature = "durable")]
        let settings = Settings {
            accepted: take(&mut self.accepted)
                .into_iter()
                .chain(settings.app.accept_changes.clone())
                .collect(),
            reports_unique_violations: self.reports_unique_violations,
            ..settings
        };
        Ok(settings)
    }
}

impl fmt::Debug for AppBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppBuilder")
            .field("name", &self.own.name)
            .field("place", &self.place)
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
