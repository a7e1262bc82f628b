//! Configuration of services by a file and environment variables.

mod apply;
mod middleware;
mod value;

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use umbel_config::translate_sage;
pub use umbel_config::{CONFIG_BYTES_MAX, ConfigError, ConfigFormat, ConfigReader};

use self::middleware::MiddlewareConfig;
use self::value::{Count, Number, PositiveDuration};
use crate::policy::{Placement, Policy};

/// Prefix of the environment variables, which override the file.
pub const ENVIRONMENT_PREFIX: &str = "UMBEL_SERVICES_";

/// The configuration of services, read from a file and the environment.
///
/// Its settings take precedence over the options set by the program. Unknown keys and invalid
/// values are errors that contain the file, the line and the expected value.
///
/// ```
/// use umbel::services::{ConfigFormat, ServicesConfig};
///
/// let config = r#"
///     [default]                        # every service
///     deadline = "10s"
///     middleware = [{ logging = {} }, { metrics = {} }]
///
///     [services.catalog]
///     placement = "remote"             # or "local", "anywhere"
///     policy = "least_loaded"
///     retries = 5
///     middleware = [
///         { circuit_breaker = { open_for = "5s" } },
///         { cache = { methods = ["price"], within = "30s", entries = 1000 } },
///     ]
///
///     [services.orders.host]           # options of the host, on the node that runs it
///     workers = 4
///     queue = 500
/// "#;
/// ServicesConfig::parse(config, ConfigFormat::Toml, [])?;
///
/// let wrong = ServicesConfig::parse("[default]\ndeadline = 10", ConfigFormat::Toml, []);
/// assert_eq!(
///     wrong.unwrap_err().to_string(),
///     "configuration, line 2: invalid type: integer, expected a duration as text, such as \
///      \"30s\", with ms, s, m or h, longer than zero; also \"1.5s\" and \"1m30s\" (key \
///      `default.deadline`)",
/// );
/// # Ok::<(), umbel::services::ConfigError>(())
/// ```
///
/// YAML files have the same structure. The environment variable for the catalog's retries is
/// `UMBEL_SERVICES_SERVICES__CATALOG__RETRIES`: [`ENVIRONMENT_PREFIX`], then the path to the key in
/// upper case, with two underscores between its parts. A service whose name contains upper-case
/// letters can therefore be configured only in a file.
///
/// The blocks `service:` and `service_call:` of SAGE's runtime service are read as settings of all
/// services. Keys without a counterpart are ignored, and a warning with the reason is logged.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub struct ServicesConfig {
    #[serde(default)]
    pub(crate) handles: HandlesConfig,
    #[serde(default)]
    default: ServiceConfig,
    #[serde(default)]
    services: BTreeMap<String, ServiceConfig>,
}

impl ServicesConfig {
    /// Reads a `.toml`, `.yaml` or `.yml` file of at most [`CONFIG_BYTES_MAX`]. Environment
    /// variables that begin with [`ENVIRONMENT_PREFIX`] override it.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the location and the reason.
    pub fn read(file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        reader().read(file)
    }

    /// Reads only the environment, for programs without a configuration file: the variables that
    /// begin with [`ENVIRONMENT_PREFIX`].
    ///
    /// # Errors
    /// Returns a [`ConfigError`] that names the invalid variable.
    pub fn from_environment() -> Result<Self, ConfigError> {
        reader().environment()
    }

    /// Parses a text. Those of `variables` that begin with [`ENVIRONMENT_PREFIX`] override it.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] with the location and the reason.
    pub fn parse(
        text: &str,
        format: ConfigFormat,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        reader().parse(text, format, variables)
    }

    /// Returns the names of the services that have their own settings, except those placed on other
    /// nodes only. A name that no service here has may be misspelled.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let is_here = |(_, own): &(&String, &ServiceConfig)| {
            own.placement.or(self.default.placement) != Some(Placement::Remote)
        };
        self.services.iter().filter(is_here).map(|(name, _)| name.as_str())
    }
}

fn reader() -> ConfigReader<'static> {
    ConfigReader::new(ENVIRONMENT_PREFIX).adapt(|tree| translate_sage(tree, &["default"]))
}

/// Settings of the cache of instances.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(crate) struct HandlesConfig {
    pub(crate) max: Option<Count>,
    pub(crate) idle: Option<PositiveDuration>,
}

/// Settings for calling a service, and in `host` for hosting it.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct ServiceConfig {
    deadline: Option<PositiveDuration>,
    attempt_deadline: Option<PositiveDuration>,
    retries: Option<Number>,
    retry_after: Option<PositiveDuration>,
    hedge_after: Option<PositiveDuration>,
    resolve_within: Option<PositiveDuration>,
    policy: Option<Policy>,
    placement: Option<Placement>,
    middleware: Option<Vec<MiddlewareConfig>>,
    #[serde(default)]
    host: HostConfig,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct HostConfig {
    workers: Option<Count>,
    queue: Option<Count>,
    queue_bytes: Option<Count>,
    queue_wait: Option<PositiveDuration>,
    deadline: Option<PositiveDuration>,
    remember: Option<PositiveDuration>,
    remembered: Option<Count>,
    max_restarts: Option<Number>,
    restart_period: Option<PositiveDuration>,
    health_interval: Option<PositiveDuration>,
    health_timeout: Option<PositiveDuration>,
    health_failures: Option<Count>,
    drain: Option<PositiveDuration>,
    middleware: Option<Vec<MiddlewareConfig>>,
}
