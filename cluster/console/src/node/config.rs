//! The configuration of a node.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Deserializer};
use umbel_cluster::hosting::{CertificateFiles, Host, HostBuilder};
use umbel_cluster::{ListDates, Node, NodeBuilder, NodeConfig, Observe, Permission};
use umbel_config::{ConfigError, ConfigReader, Source, environment, read_text};

use crate::failure::Failure;
use crate::logging::{self, LogFormat};

/// The prefix of the variables that override the file.
const PREFIX: &str = "UMBEL_";

/// Variables with the prefix that do not belong to the configuration.
const OTHER_VARIABLES: &[&str] = &[
    "UMBEL_AGENT",
    "UMBEL_CGROUP",
    "UMBEL_FAAS_TOKEN",
    "UMBEL_ISOLATION",
    "UMBEL_JS_FAAS_URL",
    "UMBEL_PYTHON",
    "UMBEL_PYTHON_FAAS_URL",
    "UMBEL_RUN_DIR",
    "UMBEL_SANDBOX_DIR",
    "UMBEL_SANDBOX_TOKEN",
    "UMBEL_STATE_DIR",
    "UMBEL_VM_FILES",
];

/// Prefixes of the variables for the configurations of agents, services and module runtimes.
const OTHER_PREFIXES: [&str; 3] = ["UMBEL_AGENTS_", "UMBEL_SERVICES_", "UMBEL_RUNTIME_"];

/// Default time for a node to leave the cluster.
const LEAVE_DEADLINE: Duration = Duration::from_secs(10);

const SEE: &str = "see `umbel node --example-config`";

/// A node's configuration, from its file and the environment.
#[derive(Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    dev: Option<bool>,
    name: Option<String>,
    pub(crate) certs: Option<Certs>,
    listen: Option<String>,
    advertise: Option<String>,
    #[serde(default)]
    join: Vec<String>,
    pub(crate) log: Option<String>,
    #[serde(default)]
    bounds: Bounds,
    #[serde(default)]
    pub(crate) log_format: LogFormat,
    #[serde(default)]
    observe: Observing,
}

/// The access of operators and monitors to the node.
#[derive(Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
struct Observing {
    enabled: Option<bool>,
    allow: Option<Vec<Permission>>,
    listen: Option<String>,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub(crate) struct Certs {
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    authorities: Option<PathBuf>,
    revoked: Option<PathBuf>,
    enforce_dates: Option<bool>,
    reread: Option<Span>,
}

/// The limits of a node that can be configured.
#[derive(Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
struct Bounds {
    silence_max: Option<Span>,
    ping_interval: Option<Span>,
    handshake_deadline: Option<Span>,
    handshakes_max: Option<usize>,
    link_age_max: Option<Span>,
    busy_poll: Option<bool>,
    frame_bytes_max: Option<usize>,
    bulk_bytes_min: Option<usize>,
    message_bytes_max: Option<usize>,
    peers_max: Option<usize>,
    leave_deadline: Option<Span>,
}

impl Config {
    /// Reads the file. Environment variables override its values.
    pub(crate) fn read(file: &Path) -> Result<Self, Failure> {
        let is_ours = |(name, _): &(String, String)| {
            !OTHER_VARIABLES.contains(&name.as_str())
                && !OTHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        };
        let variables = environment().filter(is_ours);
        let ending = file.extension().unwrap_or_default().to_ascii_lowercase();
        let is_yaml = ending == "yaml" || ending == "yml";
        let source = if is_yaml { Source::File(file) } else { Source::Toml(file) };
        let read = ConfigReader::new(PREFIX).load(source, variables);
        read.map(|(config, _)| config).map_err(|why| failure(&why, file))
    }

    /// Returns the node's name and its host. Paths are relative to the directory of `file`.
    pub(crate) fn host(&self, file: &Path) -> Result<(String, HostBuilder), Failure> {
        let (name, node) = self.node(file)?;
        let leave_within = self.bounds.leave_deadline.map_or(LEAVE_DEADLINE, |span| span.0);
        let mut host = Host::builder(node).leave_within(leave_within);
        if let Some(certs) = &self.certs {
            host = host.certificates(certs.files(file)?);
        }
        if let Some(address) = &self.observe.listen {
            host = host.probes(address);
        }
        Ok((name, host))
    }

    fn node(&self, file: &Path) -> Result<(String, NodeBuilder), Failure> {
        let (name, mut builder) = match (self.dev.unwrap_or_default(), &self.certs, &self.name) {
            (true, Some(_), _) => {
                let message = "`dev` and `certs` are both set";
                return Err(Failure::new(message, "remove one of them: a node has one identity"));
            }
            (true, None, None) => {
                let message = "`dev` is set, but `name` is not";
                return Err(Failure::new(message, "give the node a name, as in name = \"a\""));
            }
            (true, None, Some(name)) => (name.clone(), Node::dev(name)),
            (false, _, Some(_)) => {
                let message = "`name` is set, but `dev` is not";
                let advice = "remove it: a node's name is in its certificate";
                return Err(Failure::new(message, advice));
            }
            (false, None, None) => {
                let message = "neither `certs` nor `dev` is set";
                let advice = "name the node's certificates, which `umbel certs` makes, or set dev = true \
                              and a name";
                return Err(Failure::new(message, advice));
            }
            (false, Some(certs), None) => {
                let credentials = certs.files(file)?.load()?;
                (credentials.identity().node.to_string(), Node::builder().credentials(credentials))
            }
        };
        if let Some(listen) = &self.listen {
            builder = builder.listen(listen);
        } else if self.join.is_empty() && !self.dev.unwrap_or_default() {
            let message = "neither `listen` nor `join` is set: the node could not reach any other";
            return Err(Failure::new(message, "set listen = \"0.0.0.0:7401\", say"));
        }
        if let Some(advertise) = &self.advertise {
            builder = builder.advertise(advertise);
        }
        if self.observe.enabled == Some(false) {
            builder = builder.observe(Observe::off());
        } else if let Some(allowed) = &self.observe.allow {
            builder = builder.observe(allowed.iter().copied().fold(Observe::new(), Observe::allow));
        }
        Ok((name, builder.join(self.join.clone()).config(self.bounds.node_config())))
    }

    /// Returns the keys that have changed and that a running node cannot apply.
    pub(crate) fn needing_restart(&self, running: &Self) -> Vec<&'static str> {
        [
            ("dev", self.dev != running.dev),
            ("name", self.name != running.name),
            ("certs", self.certs.is_some() != running.certs.is_some()),
            ("listen", self.listen != running.listen),
            ("advertise", self.advertise != running.advertise),
            ("join", self.join != running.join),
            ("log", self.log != running.log),
            ("bounds", self.bounds != running.bounds),
            ("log_format", self.log_format != running.log_format),
            ("observe", self.observe != running.observe),
        ]
        .into_iter()
        .filter_map(|(key, differs)| differs.then_some(key))
        .collect()
    }

    /// Returns the log filter. An empty one counts as not set, because it would hide all warnings.
    pub(crate) fn log(&self) -> Result<&str, Failure> {
        let log = self.log.as_deref().filter(|log| !log.trim().is_empty()).unwrap_or("warn");
        logging::filter(log)
            .map_err(|why| Failure::new(format!("`log` is {log:?}: {why}"), logging::LEVELS))?;
        Ok(log)
    }
}

impl Certs {
    /// Returns the files. Paths are relative to the directory of the configuration, `config`.
    pub(crate) fn files(&self, config: &Path) -> Result<CertificateFiles, Failure> {
        let beside = config.parent().unwrap_or(Path::new(""));
        let path = |path: &Option<PathBuf>, key: &str| match path {
            Some(path) => Ok(beside.join(path)),
            None => Err(Failure::new(format!("`certs.{key}` is not set"), SEE)),
        };
        let mut files = CertificateFiles::new(
            path(&self.certificate, "certificate")?,
            path(&self.key, "key")?,
            path(&self.authorities, "authorities")?,
        );
        if let Some(revoked) = &self.revoked {
            files = files.revocation_lists(beside.join(revoked));
        }
        if self.enforce_dates.unwrap_or_default() {
            files = files.list_dates(ListDates::Enforced);
        }
        if let Some(Span(interval)) = self.reread {
            files = files.reread_every(interval);
        }
        Ok(files)
    }
}

impl Bounds {
    fn node_config(&self) -> NodeConfig {
        let mut config = NodeConfig::default();
        let set = |bound: &mut Duration, span: Option<Span>| {
            if let Some(Span(span)) = span {
                *bound = span;
            }
        };
        set(&mut config.peers.silence_max, self.silence_max);
        set(&mut config.peers.ping_interval, self.ping_interval);
        set(&mut config.handshake_deadline, self.handshake_deadline);
        set(&mut config.link_age_max, self.link_age_max);
        config.busy_poll = self.busy_poll.unwrap_or(config.busy_poll);
        config.handshakes_max = self.handshakes_max.unwrap_or(config.handshakes_max);
        config.frame_bytes_max = self.frame_bytes_max.unwrap_or(config.frame_bytes_max);
        config.bulk_bytes_min = self.bulk_bytes_min.unwrap_or(config.bulk_bytes_min);
        config.message_bytes_max = self.message_bytes_max.unwrap_or(config.message_bytes_max);
        config.peers.peers_max = self.peers_max.unwrap_or(config.peers.peers_max);
        config
    }
}

/// Converts a configuration error, and adds advice and the line of the file.
fn failure(why: &ConfigError, file: &Path) -> Failure {
    // Replace serde's type names, which mean nothing to users.
    let message = why.to_string().replace("expected usize", "expected a whole number from 0 on");
    let message =
        message.replace("expected a sequence", r#"expected a list, as in ["one", "another"]"#);
    match why {
        ConfigError::Read { file, why } => Failure::new(
            format!("could not read the configuration {file}: {why}"),
            format!("check the path; for a file to begin with, {SEE}"),
        ),
        ConfigError::Variable { .. } => Failure::new(message, "set or unset that variable"),
        ConfigError::Wrong { line, .. } => {
            let failure = Failure::new(message, SEE);
            // If the file is a pipe, it cannot be read a second time.
            let text = read_text(file).unwrap_or_default();
            match text.lines().nth(line - 1) {
                Some(text) => failure.at(*line, text),
                None => failure,
            }
        }
        _ => Failure::new(message, SEE),
    }
}

/// A duration with units. `0s` is allowed, since it means "never" for some keys.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Span(Duration);

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        umbel_config::duration_or_zero(deserializer).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use umbel_config::ConfigFormat;

    use super::*;

    fn parse<T: serde::de::DeserializeOwned + Default>(text: &str) -> T {
        ConfigReader::new(PREFIX).parse(text, ConfigFormat::Toml, []).unwrap()
    }

    #[test]
    fn the_example_is_valid_and_shows_the_defaults() {
        let example: Config = parse(crate::node::EXAMPLE);
        assert_eq!(example.join.len(), 2);
        let (shown, default) = (example.bounds.node_config(), NodeConfig::default());
        assert_eq!(shown.peers, default.peers);
        assert_eq!(shown.frame_bytes_max, default.frame_bytes_max);
        assert_eq!(shown.bulk_bytes_min, default.bulk_bytes_min);
        assert_eq!(shown.message_bytes_max, default.message_bytes_max);
        assert_eq!(shown.handshake_deadline, default.handshake_deadline);
        assert_eq!(shown.handshakes_max, default.handshakes_max);
        assert_eq!(shown.link_age_max, default.link_age_max);
        assert_eq!(shown.busy_poll, default.busy_poll);
        assert_eq!(example.log.as_deref(), Config::default().log().ok());
    }

    #[test]
    fn the_page_on_configurations_has_all_keys_and_no_others() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
        let page = std::fs::read_to_string(page).unwrap();
        let quoted = |text: &str| -> BTreeSet<String> {
            text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
        };
        for (name, text) in [
            ("node", "zz = 1"),
            ("node observe", "[observe]\nzz = 1"),
            ("node certs", "[certs]\nzz = 1"),
            ("node bounds", "[bounds]\nzz = 1"),
        ] {
            let (_, after) = page.split_once(&format!("<!-- keys: {name} -->\n")).unwrap();
            let rows = after.lines().skip(2).take_while(|line| line.starts_with('|'));
            let keys: BTreeSet<_> =
                rows.flat_map(|row| quoted(row.split('|').nth(1).unwrap())).collect();
            let read = ConfigReader::new(PREFIX).parse::<Config>(text, ConfigFormat::Toml, []);
            let why = read.unwrap_err().to_string();
            let (_, known) = why.split_once("unknown field `zz`, ").unwrap();
            assert_eq!(keys, quoted(known.rsplit_once(" (key").unwrap().0), "{name}");
        }
    }

    #[test]
    fn configured_limits_are_used() {
        let set: Bounds = parse("busy_poll = false\nhandshakes_max = 7");
        let config = set.node_config();
        assert!(!config.busy_poll && config.handshakes_max == 7);
    }
}
