//! The configuration of a runtime and its modules.

#[doc(hidden)]
mod app;
mod sections;

use std::collections::{BTreeMap, BTreeSet};
#[cfg(feature = "database")]
use std::num::NonZeroU32;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use umbel_config::optional_duration;
use umbel_config::{Source, Tree, environment, translate_sage};
use umbel_services::{ConfigError, ConfigFormat, ConfigReader, ServicesConfig};

use self::app::ObserveSection;
pub(crate) use self::app::{AppSection, ClusterSection, Mode};
pub(crate) use self::sections::spelling;

/// The prefix of environment variables that override the configuration file.
pub const ENVIRONMENT_PREFIX: &str = "UMBEL_RUNTIME_";

/// The configuration of a runtime: which modules run here, how services are called, and a section
/// for each module. It is read from a file and from environment variables.
///
/// ```
/// use umbel::modules::RuntimeConfig;
/// use umbel::services::ConfigFormat;
///
/// let config = r#"
///     run = ["catalog", "ordering"]        # default: all registered modules
///
///     [modules.ordering]                   # read by the module itself
///     most_items = 100
///
///     [services.catalog]                   # as in `ServicesConfig`
///     retries = 5
/// "#;
/// let variables = [("UMBEL_RUNTIME_MODULES__ORDERING__MOST_ITEMS".into(), "10".into())];
/// RuntimeConfig::parse(config, ConfigFormat::Toml, variables)?;
/// # Ok::<(), umbel::services::ConfigError>(())
/// ```
///
/// A variable has a module's name in upper case, with `_` for `-`: `MY_SHOP` for `my-shop`. Unknown
/// keys are refused with their line. `Debug` shows only the names of the modules' sections, so that
/// no secret is printed by mistake.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
#[non_exhaustive]
pub struct RuntimeConfig {
    /// The modules that run here. Other registered modules are not loaded; on a node they are
    /// assumed to run elsewhere. Default: all registered modules.
    pub run: Option<BTreeSet<String>>,
    /// Modules that run elsewhere, so that modules here may require them.
    #[serde(default)]
    pub elsewhere: BTreeSet<String>,
    /// Each module's own section. The runtime refuses to start if a section belongs to a module
    /// that is neither registered nor listed in `elsewhere`, because its name may be misspelled. To
    /// load a module later, register it and leave it out of `run`.
    #[serde(default)]
    pub modules: BTreeMap<String, Value>,
    /// The settings of services and of their callers.
    #[serde(default)]
    pub services: ServicesConfig,
    /// The application's database. Default: the SQLite file `NAME.db` in the working directory.
    #[cfg(feature = "database")]
    pub database: Option<DatabaseConfig>,
    /// The HTTP server for the modules' routes. Default: one on loopback, as soon as a module has routes.
    pub http: Option<HttpConfig>,
    #[doc(hidden)]
    pub app: Option<AppSection>,
    #[doc(hidden)]
    pub cluster: Option<ClusterSection>,
    #[doc(hidden)]
    pub observe: Option<ObserveSection>,
    /// The files that a reload looks for, if none was read.
    #[serde(skip)]
    pub(crate) absent_files: Vec<PathBuf>,
    /// Variables that count as set unless the environment has them.
    #[serde(skip)]
    implied: Vec<(String, String)>,
    /// Variables that override the environment.
    #[serde(skip)]
    forced: Vec<(String, String)>,
    /// The settings in their original form. `modules` is JSON, which has no infinity, and
    /// in which a text that looks like a number would have become one.
    #[serde(skip)]
    pub(crate) tree: Option<Arc<Tree>>,
    /// The source of this configuration.
    #[serde(skip)]
    origin: Origin,
}

/// The source of a configuration.
#[derive(Clone, Debug, Default)]
enum Origin {
    /// The program created it, or parsed it from a text.
    #[default]
    Program,
    /// Environment variables only.
    Environment,
    /// This file and environment variables.
    File(PathBuf),
}

/// The settings of a runtime's database. Unset values have the default of
/// [`DatabaseOptions`](umbel_database::DatabaseOptions).
#[cfg(feature = "database")]
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
#[non_exhaustive]
pub struct DatabaseConfig {
    /// The database's URL. `Debug` and `Display` hide its password.
    pub url: umbel_database::DatabaseUrl,
    /// Maximum number of open connections.
    pub connections_max: Option<NonZeroU32>,
    /// Maximum time to wait for a connection.
    #[serde(default, deserialize_with = "optional_duration")]
    pub acquire_within: Option<Duration>,
    /// Maximum time to wait at startup for a server that cannot be reached yet.
    #[serde(default, deserialize_with = "optional_duration")]
    pub open_within: Option<Duration>,
    /// Time after which an unused connection is closed.
    #[serde(default, deserialize_with = "optional_duration")]
    pub idle_max: Option<Duration>,
    /// Age at which a connection is replaced.
    #[serde(default, deserialize_with = "optional_duration")]
    pub age_max: Option<Duration>,
    /// Maximum time to wait while another connection writes. Only for SQLite.
    #[serde(default, deserialize_with = "optional_duration")]
    pub busy_within: Option<Duration>,
    /// Maximum time that a statement may run. Only for PostgreSQL, without PgBouncer.
    #[serde(default, deserialize_with = "optional_duration")]
    pub statement_within: Option<Duration>,
    /// Deadline of `Database::transact` and `Database::run`. Only for PostgreSQL.
    #[serde(default, deserialize_with = "optional_duration")]
    pub operation_within: Option<Duration>,
    /// Maximum time between two statements of a transaction from `Database::begin`. Only for PostgreSQL.
    #[serde(default, deserialize_with = "optional_duration")]
    pub transaction_idle_max: Option<Duration>,
    /// Maximum time to wait for a lock in a transaction from `Database::begin`. Only for PostgreSQL.
    #[serde(default, deserialize_with = "optional_duration")]
    pub lock_within: Option<Duration>,
    /// Maximum time to wait while another process migrates.
    #[serde(default, deserialize_with = "optional_duration")]
    pub migrate_within: Option<Duration>,
    /// Maximum time for a health check.
    #[serde(default, deserialize_with = "optional_duration")]
    pub health_within: Option<Duration>,
    /// Maximum time to wait at shutdown for connections that are in use.
    #[serde(default, deserialize_with = "optional_duration")]
    pub close_within: Option<Duration>,
}

/// The settings of a runtime's HTTP server. Unset values have the default of
/// [`HttpOptions`](umbel_http::HttpOptions).
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
#[non_exhaustive]
pub struct HttpConfig {
    /// The address to listen on, such as `127.0.0.1:8080`, or `0.0.0.0:8080` for all addresses of
    /// the machine. Port 0 selects any free port.
    pub listen: String,
    /// A separate server for the admin API, which loads, unloads and reloads modules. Default: no
    /// admin API.
    pub admin: Option<AdminConfig>,
    /// Maximum number of simultaneous connections.
    pub connections: Option<NonZeroUsize>,
    /// Maximum number of [clients that read feeds](umbel_http::HttpServerBuilder::readers).
    pub readers: Option<NonZeroUsize>,
    /// The [foreign origins](umbel_http::HttpServerBuilder::origins) that may open WebSockets. Default: none.
    pub origins: Option<Vec<String>>,
    /// Maximum time until the response to a request begins.
    #[serde(default, deserialize_with = "optional_duration")]
    pub deadline: Option<Duration>,
    /// Maximum time to receive a request's headers.
    #[serde(default, deserialize_with = "optional_duration")]
    pub head_wait: Option<Duration>,
    /// Maximum size of a request's headers.
    pub head_bytes_max: Option<NonZeroUsize>,
    /// Time after which a connection without a request is closed.
    #[serde(default, deserialize_with = "optional_duration")]
    pub idle: Option<Duration>,
    /// Time after which the connection of a client that stops reading is closed.
    #[serde(default, deserialize_with = "optional_duration")]
    pub stall: Option<Duration>,
    /// Maximum time for running requests to finish when a module or the runtime stops. This is
    /// [`RuntimeOptions::drain`](crate::modules::RuntimeOptions::drain), so it also applies to service calls
    /// and events.
    #[serde(default, deserialize_with = "optional_duration")]
    pub drain: Option<Duration>,
    /// Time for which the server keeps serving after SIGTERM, while `/readyz` answers 503. May be
    /// `0s`. It takes at most half of `app.shutdown_within`. Default: 5 s in a production cluster and in Kubernetes
    /// (if `KUBERNETES_SERVICE_HOST` is set), otherwise no delay.
    #[serde(default, deserialize_with = "umbel_config::optional_duration_or_zero")]
    pub shutdown_delay: Option<Duration>,
}

/// The settings of a runtime's admin API.
///
/// * `GET /modules` and `GET /modules/{name}` return modules as [`ModuleView`](crate::modules::ModuleView)s.
/// * `POST /modules/{name}/load`, `/reload` and `/unload` change a module.
/// * `/unload?cascade=true` also unloads the modules that require it.
///
/// The answer to a load or a reload lists the changed keys that it could not apply, in `needs_restart`.
///
/// Errors are returned as problem details (RFC 9457) with status 404, 409, 422 or 503, and 504 if a
/// module took too long to start.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
#[non_exhaustive]
pub struct AdminConfig {
    /// The address to listen on. Default: [`ADMIN_ADDRESS`], which other machines cannot reach.
    #[serde(default = "admin_address")]
    pub listen: String,
    /// The token that clients must send in the header `Authorization: Bearer <token>`. `Debug`
    /// hides it. A [reload](crate::modules::Runtime::reload) applies a changed token.
    pub token: umbel_config::secret::Secret,
}

/// The default address of the admin API.
pub const ADMIN_ADDRESS: &str = "127.0.0.1:7480";

fn admin_address() -> String {
    ADMIN_ADDRESS.to_owned()
}

/// Overwrites an option if a value was configured.
fn set<T>(option: &mut T, configured: Option<T>) {
    if let Some(configured) = configured {
        *option = configured;
    }
}

#[cfg(feature = "database")]
impl DatabaseConfig {
    /// Returns the settings of a database with this URL, and defaults for everything else.
    #[must_use]
    pub fn new(url: umbel_database::DatabaseUrl) -> Self {
        Self {
            url,
            connections_max: None,
            acquire_within: None,
            open_within: None,
            idle_max: None,
            age_max: None,
            busy_within: None,
            statement_within: None,
            operation_within: None,
            transaction_idle_max: None,
            lock_within: None,
            migrate_within: None,
            health_within: None,
            close_within: None,
        }
    }

    /// Returns the options of the database, with defaults for unset values.
    #[doc(hidden)]
    #[must_use]
    pub fn options(&self) -> umbel_database::DatabaseOptions {
        let mut options = umbel_database::DatabaseOptions::new(self.url.clone());
        set(&mut options.connections_max, self.connections_max.map(NonZeroU32::get));
        set(&mut options.acquire_within, self.acquire_within);
        set(&mut options.open_within, self.open_within);
        set(&mut options.idle_max, self.idle_max);
        set(&mut options.age_max, self.age_max);
        set(&mut options.busy_within, self.busy_within);
        options.statement_within = self.statement_within;
        set(&mut options.operation_within, self.operation_within);
        options.transaction_idle_max = self.transaction_idle_max;
        options.lock_within = self.lock_within;
        set(&mut options.migrate_within, self.migrate_within);
        set(&mut options.health_within, self.health_within);
        set(&mut options.close_within, self.close_within);
        options
    }
}

impl HttpConfig {
    /// Returns the settings of a server that listens on this address, without an admin API.
    pub fn new(listen: impl Into<String>) -> Self {
        Self {
            listen: listen.into(),
            admin: None,
            connections: None,
            readers: None,
            origins: None,
            deadline: None,
            head_wait: None,
            head_bytes_max: None,
            idle: None,
            stall: None,
            drain: None,
            shutdown_delay: None,
        }
    }

    /// Returns the server's options, with defaults for unset values.
    pub(crate) fn options(&self) -> umbel_http::HttpOptions {
        let mut options = umbel_http::HttpOptions::default();
        set(&mut options.connections, self.connections.map(NonZeroUsize::get));
        set(&mut options.deadline, self.deadline);
        set(&mut options.head_wait, self.head_wait);
        set(&mut options.head_bytes_max, self.head_bytes_max.map(NonZeroUsize::get));
        set(&mut options.idle, self.idle);
        set(&mut options.stall, self.stall);
        options
    }

    /// Adds an admin API at [`ADMIN_ADDRESS`], which clients use with this token.
    #[must_use]
    pub fn admin(self, token: impl Into<umbel_config::secret::Secret>) -> Self {
        self.admin_at(ADMIN_ADDRESS, token)
    }

    /// Adds an admin API at another address, which clients use with this token.
    #[must_use]
    pub fn admin_at(
        mut self,
        listen: impl Into<String>,
        token: impl Into<umbel_config::secret::Secret>,
    ) -> Self {
        self.admin = Some(AdminConfig { listen: listen.into(), token: token.into() });
        self
    }
}

impl RuntimeConfig {
    /// Reads a file that ends in `.toml`, `.yaml` or `.yml`. Environment variables that begin with
    /// [`ENVIRONMENT_PREFIX`] override it.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the line or variable that is invalid.
    pub fn read(file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::read_with(Some(file.as_ref()), Vec::new(), Vec::new())
    }

    /// Reads the file, if there is one, and the environment. The `implied` variables rank between the two,
    /// and the `forced` ones above all.
    pub(crate) fn read_with(
        file: Option<&Path>,
        implied: Vec<(String, String)>,
        forced: Vec<(String, String)>,
    ) -> Result<Self, ConfigError> {
        let variables: BTreeMap<_, _> =
            implied.iter().cloned().chain(environment()).chain(forced.clone()).collect();
        let config = Self::load(file.map_or(Source::Environment, Source::File), variables)?;
        // Make the path absolute: the program may change its working directory before it reads the
        // file again.
        let file = file.map(|file| std::path::absolute(file).unwrap_or_else(|_| file.to_owned()));
        Ok(Self {
            origin: file.map_or(Origin::Environment, Origin::File),
            implied,
            forced,
            ..config
        })
    }

    /// Reads the same file and the environment again, as a reload does. A configuration from
    /// [`RuntimeConfig::from_environment`] is read from the environment again.
    ///
    /// Returns a copy if there is no source to read: the program created the configuration or
    /// parsed it from a text. Changes that the program made after reading are not in the new
    /// configuration.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] if the file or a variable is now invalid. This configuration stays
    /// unchanged.
    pub fn read_again(&self) -> Result<Self, ConfigError> {
        match &self.origin {
            Origin::Program => Ok(self.clone()),
            Origin::Environment => {
                let file = self.absent_files.iter().find(|it| it.exists()).map(PathBuf::as_path);
                let config = Self::read_with(file, self.implied.clone(), self.forced.clone())?;
                Ok(Self { absent_files: self.absent_files.clone(), ..config })
            }
            Origin::File(file) => {
                Self::read_with(Some(file), self.implied.clone(), self.forced.clone())
            }
        }
    }

    /// Returns whether [`read_again`](Self::read_again) reads a file.
    pub(crate) fn is_from_file(&self) -> bool {
        matches!(self.origin, Origin::File(_))
    }

    /// Reads environment variables that begin with [`ENVIRONMENT_PREFIX`], without a file.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the variable that is invalid or missing.
    pub fn from_environment() -> Result<Self, ConfigError> {
        Self::read_with(None, Vec::new(), Vec::new())
    }

    /// Parses a text. Those of the `variables` that begin with [`ENVIRONMENT_PREFIX`] override it.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the line or variable that is invalid.
    pub fn parse(
        text: &str,
        format: ConfigFormat,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        Self::load(Source::Text(text, format), variables)
    }

    fn load(
        source: Source<'_>,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let reader = ConfigReader::new(ENVIRONMENT_PREFIX).adapt(adapt);
        let (config, tree) = reader.load::<Self>(source, variables)?;
        Ok(Self { tree: Some(Arc::new(tree)), ..config })
    }

    /// Returns a module's section in its original form. Returns `None` if there is none, or if the
    /// program has changed it.
    pub(crate) fn written(&self, module: &str) -> Option<&Tree> {
        let written = self.tree.as_ref()?.get("modules")?.get(module)?;
        let is_same = written.read::<Value>().ok().as_ref() == self.modules.get(module);
        is_same.then_some(written)
    }
}

/// Returns a warning for each service that has settings but is not among those that the modules
/// offer.
pub(crate) fn unknown_services(config: &ServicesConfig, offered: &BTreeSet<String>) -> Vec<String> {
    let unknown = config.names().filter(|name| !offered.contains(*name));
    let known = offered.iter().map(|name| format!("'{name}'")).collect::<Vec<_>>().join(", ");
    let warning = |name| {
        format!(
            "the configuration has settings for service '{name}', which no module here offers: is the name \
             misspelled? known services: {known}"
        )
    };
    unknown.map(warning).collect()
}

/// Accepts the sections of SAGE's configuration files, and `services.NAME` for
/// `services.services.NAME`.
fn adapt(tree: &mut Tree) -> Vec<String> {
    let ignored = translate_sage(tree, &["services", "default"]);
    let services = tree.get("services");
    let long = services.and_then(|services| services.get("services"));
    let is_name = |key: &&str| {
        let is_table = services.and_then(|services| services.get(key)).is_some_and(Tree::is_table);
        // A table whose name is almost a known key is a misspelled key, not a service. A service
        // that is set in both forms is refused.
        let own = ["default", "handles", "services"];
        is_table
            && own.iter().all(|own| strsim::damerau_levenshtein(own, key) > 2)
            && long.is_none_or(|long| long.get(key).is_none())
    };
    let names = services.into_iter().flat_map(Tree::keys).filter(is_name);
    for name in names.map(str::to_owned).collect::<Vec<_>>() {
        tree.rename(&["services", &name], &["services", "services", &name]);
    }
    ignored
}

impl std::fmt::Debug for RuntimeConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut shown = f.debug_struct("RuntimeConfig");
        shown
            .field("run", &self.run)
            .field("elsewhere", &self.elsewhere)
            .field("modules", &self.modules.keys())
            .field("services", &self.services);
        #[cfg(feature = "database")]
        shown.field("database", &self.database);
        shown.field("http", &self.http);
        shown.finish()
    }
}
