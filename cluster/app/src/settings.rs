//! The settings of an application, and the deployment that follows from them.

use std::env::{self, VarError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::modules::config::{AppSection, ClusterSection, Mode};
use crate::modules::{ConfigFormat, ENVIRONMENT_PREFIX, RuntimeConfig};

use crate::error::AppError;

/// The default deadline of the end. It fits into the 30 s that Kubernetes gives a pod.
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(25);

const START_WITHIN: Duration = Duration::from_secs(60);

const NAME_BYTES_MAX: usize = 48;

/// The checked settings of an application, with their defaults.
pub(crate) struct Settings {
    pub(crate) name: String,
    pub(crate) place: Place,
    pub(crate) deployment: Deployment,
    pub(crate) config: RuntimeConfig,
    pub(crate) app: AppSection,
    pub(crate) cluster: ClusterSection,
    /// The changes that the catalog lets pass.
    #[cfg(feature = "durable")]
    pub(crate) accepted: std::collections::BTreeSet<String>,
    #[cfg(feature = "durable")]
    pub(crate) reports_unique_violations: bool,
    /// The real database and deployment, if the application only registers its modules for `check_changes`.
    #[cfg(feature = "durable")]
    pub(crate) checked: Option<(umbel_database::Database, Deployment)>,
}

/// The surroundings of an application.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The application has the process: its environment, its signals and its log.
    Process,
    /// A test, with this folder as its working directory.
    Isolated(PathBuf),
    /// A simulated machine, with the folder that all machines share.
    #[cfg_attr(not(feature = "ownership"), expect(dead_code, reason = "a simulation needs nodes"))]
    Simulated { folder: PathBuf, database: SimulatedDatabase },
}

/// The database that a world gives to an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "ownership"),
    allow(dead_code, unreachable_pub, reason = "a simulation needs nodes")
)]
#[non_exhaustive]
pub enum SimulatedDatabase {
    /// A file in the shared folder, whatever the settings say.
    Sqlite,
    /// The same file, but the start fails if the settings name PostgreSQL.
    SqliteUnlessPostgres,
    /// The server at this URL, with the other settings of `[database]`.
    Postgres(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deployment {
    Development,
    /// One production process.
    Alone,
    Cluster,
}

impl Settings {
    pub(crate) fn new(
        name: String,
        place: Place,
        given: Option<RuntimeConfig>,
        forced: Vec<(String, String)>,
    ) -> Result<Self, AppError> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_');
        if !name.starts_with(char::is_alphabetic)
            || name.len() > NAME_BYTES_MAX
            || !name.chars().all(is_allowed)
        {
            return Err(AppError::Start(format!(
                "{name:?} cannot name an application: begin with a letter, and use at most {NAME_BYTES_MAX} letters, digits, `-` and `_`"
            )));
        }
        let config = match given {
            Some(_) if !forced.is_empty() => {
                return Err(AppError::start("use either `config` or `setting` of the builder"));
            }
            given if place == Place::Process => read(&name, given, forced)?,
            Some(config) => config,
            None => {
                RuntimeConfig::parse("", ConfigFormat::Toml, forced).map_err(AppError::start)?
            }
        };
        let app = config.app.clone().unwrap_or_default();
        let cluster = config.cluster.clone().unwrap_or_default();
        let deployment = match (app.mode, &place) {
            (_, Place::Simulated { .. }) => Deployment::Cluster,
            (Some(Mode::Development), _) => Deployment::Development,
            _ if cluster.certificates.is_some() || cluster.secret.is_some() => Deployment::Cluster,
            (Some(_), _) => Deployment::Alone,
            (None, Place::Process) if is_deployed(&config) => Deployment::Alone,
            (None, _) => Deployment::Development,
        };
        let settings = Self {
            name,
            place,
            deployment,
            config,
            app,
            cluster,
            #[cfg(feature = "durable")]
            accepted: Default::default(),
            #[cfg(feature = "durable")]
            reports_unique_violations: false,
            #[cfg(feature = "durable")]
            checked: None,
        };
        #[cfg(feature = "ownership")]
        let settings = settings.for_node()?;
        settings.check().map_err(AppError::start)?;
        settings.check_origins()?;
        Ok(settings)
    }

    /// Returns whether no other node can join.
    pub(crate) fn is_alone(&self) -> bool {
        let deployment = self.deployment;
        #[cfg(feature = "durable")]
        let deployment = self.checked.as_ref().map_or(deployment, |(_, checked)| *checked);
        !cfg!(feature = "ownership") || deployment == Deployment::Alone
    }

    /// Refuses settings that contradict each other, or would have no effect.
    fn check(&self) -> Result<(), &'static str> {
        if !cfg!(feature = "ownership")
            && (self.config.cluster.is_some()
                || self.config.observe.is_some()
                || self.app.probes.is_some())
        {
            return Err(
                "`[cluster]`, `[observe]` and `app.probes` need the feature `ownership` of umbel",
            );
        }
        self.check_http()
    }

    pub(crate) fn start_within(&self) -> Duration {
        self.app.start_within.unwrap_or(START_WITHIN)
    }

    pub(crate) fn shutdown_within(&self) -> Duration {
        self.app.shutdown_within.unwrap_or(SHUTDOWN_WITHIN)
    }

    #[cfg(any(feature = "database", feature = "ownership"))]
    pub(crate) fn has_postgres(&self) -> bool {
        #[cfg(feature = "database")]
        if let Some(database) = &self.config.database {
            return database.url.kind() == umbel_database::DatabaseKind::Postgres;
        }
        false
    }

    /// Returns the servers of the database that are not behind a Unix socket.
    #[cfg(feature = "ownership")]
    pub(crate) fn database_hosts(&self) -> Vec<String> {
        #[cfg(feature = "database")]
        if let Some(database) = &self.config.database {
            return umbel_database::__private::network_hosts(&database.url);
        }
        Vec::new()
    }

    /// Resolves a path of the settings.
    pub(crate) fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        match &self.place {
            Place::Process => path.as_ref().to_owned(),
            Place::Isolated(folder) | Place::Simulated { folder, .. } => folder.join(path),
        }
    }

    /// Returns `app.folder`. Its default is beside the file of SQLite, because that volume outlasts a restart.
    pub(crate) fn folder(&self) -> PathBuf {
        if let Some(folder) = &self.app.folder {
            return self.path(folder);
        }
        let name = format!("{}.data", self.name);
        #[cfg(feature = "database")]
        if let Some(file) = self.config.database.as_ref().and_then(|it| it.url.path()) {
            return self.path(file.with_file_name(name));
        }
        self.path(name)
    }

    /// Returns the folder that belongs to one node.
    pub(crate) fn folder_of(&self, node: &str) -> PathBuf {
        if self.app.folder.is_some() && self.deployment != Deployment::Development {
            return self.folder();
        }
        // A replica has another name after each start.
        if self.cluster.secret.is_some() {
            return self.folder().join(self.node_name(1));
        }
        self.folder().join(node)
    }

    /// Returns the application's name in the form that clusters and nodes have.
    pub(crate) fn cluster_name(&self) -> String {
        self.name.to_lowercase().replace('_', "-")
    }

    /// Returns the name of a node that has no certificate of its own.
    pub(crate) fn node_name(&self, number: usize) -> String {
        let numbered = || format!("{}-{number}", self.cluster_name());
        self.cluster.node.clone().unwrap_or_else(numbered)
    }
}

/// Reads the file and the environment. `DATABASE_URL` and `PORT` only complete a configuration that the program gives.
fn read(
    name: &str,
    given: Option<RuntimeConfig>,
    forced: Vec<(String, String)>,
) -> Result<RuntimeConfig, AppError> {
    let mut implied = Vec::new();
    let mut config = given;
    if cfg!(feature = "database")
        && let Some(url) = variable("DATABASE_URL")?
    {
        #[cfg(feature = "database")]
        {
            let url = url.parse().map_err(|why| AppError::Start(format!("DATABASE_URL: {why}")))?;
            if let Some(config) = &mut config {
                config.database.get_or_insert_with(|| crate::modules::DatabaseConfig::new(url));
            }
        }
        implied.push((format!("{ENVIRONMENT_PREFIX}DATABASE__URL"), url));
    }
    // A worker without HTTP often has the same environment as the web server beside it.
    if cfg!(feature = "http")
        && let Some(port) = variable("PORT")?
    {
        let wrong = |_| AppError::Start(format!("PORT is {port:?}: set a number from 0 to 65535"));
        let listen = format!("0.0.0.0:{}", port.parse::<u16>().map_err(wrong)?);
        if let Some(config) = &mut config {
            config.http.get_or_insert_with(|| crate::modules::HttpConfig::new(&listen));
        }
        implied.push((format!("{ENVIRONMENT_PREFIX}HTTP__LISTEN"), listen));
    }
    if let Some(config) = config.take() {
        return Ok(config);
    }
    // A link that leads nowhere is an error, and not an absent file.
    let files = ["toml", "yaml", "yml"].map(|it| PathBuf::from(format!("{name}.{it}")));
    let mut present = files.iter().filter(|it| it.symlink_metadata().is_ok());
    let file = present.next().map(PathBuf::as_path);
    if let Some((one, other)) = file.zip(present.next()) {
        return Err(AppError::Start(format!(
            "both {} and {} exist: keep one",
            one.display(),
            other.display()
        )));
    }
    let mut config = RuntimeConfig::read_with(file, implied, forced).map_err(AppError::start)?;
    config.absent_files = files.iter().flat_map(std::path::absolute).collect();
    Ok(config)
}

/// Reads a variable. An empty one is refused: after a secret that was not filled in, the data would go to a local file.
fn variable(name: &str) -> Result<Option<String>, AppError> {
    match env::var(name) {
        Ok(value) if !value.is_empty() => Ok(Some(value)),
        Err(VarError::NotPresent) => Ok(None),
        _ => Err(AppError::Start(format!("{name} is empty or not text: set a value, or unset it"))),
    }
}

/// Returns whether the settings are those of a production process.
fn is_deployed(config: &RuntimeConfig) -> bool {
    let signs = [
        config.cluster.as_ref().is_some_and(|it| !it.voters.is_empty()),
        #[cfg(feature = "database")]
        config.database.is_some(),
        config.http.as_ref().is_some_and(|it| !crate::http::is_loopback(it)),
    ];
    signs.contains(&true)
}
