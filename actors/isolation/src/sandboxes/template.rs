//! Templates: the isolation, limits and tools of sandboxes.

mod image;
mod library;
mod system;
pub(crate) mod tools;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use umbel_config::secret::without_value;

pub use self::library::Templates;
pub(crate) use self::library::built_in;
use crate::confine::Quota;
use crate::sandboxes::command::check_env;
use crate::sandboxes::error::require;
use crate::sandboxes::network::Policy;
use crate::sandboxes::{Bandwidth, ContainerRuntime, Level, Network, SandboxError};

/// The description from which sandboxes are created.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields, expecting = "an object with the fields of a template")]
#[non_exhaustive]
pub struct Template {
    /// The isolation level.
    pub isolation: Level,
    /// The runtime of the level `container`. Default: gVisor. The REST API refuses the others.
    #[serde(skip_serializing_if = "is_default_runtime")]
    pub runtime: Option<ContainerRuntime>,
    /// The limits.
    pub resources: Resources,
    /// The limits of network and disk traffic.
    #[serde(skip_serializing_if = "Bandwidth::is_unlimited")]
    pub bandwidth: Bandwidth,
    /// The programs and Python modules that the sandbox needs. At most 100.
    pub tools: Vec<String>,
    /// The kind of network access.
    pub network: Network,
    /// The addresses that the sandbox may reach, each as `host:port` or `*.domain:port`. At most 100.
    pub allow: Vec<String>,
    /// The addresses that it may never reach: `host`, `host:port` or `address/bits`. At most 100.
    pub deny: Vec<String>,
    /// The environment variables of all commands.
    pub env: BTreeMap<String, String>,
    /// A directory whose `usr`, `bin` and `lib` replace the host's.
    #[cfg_attr(feature = "http", schema(value_type = Option<String>))]
    pub root: Option<PathBuf>,
    /// An unpacked OCI image: a directory with `rootfs` and `config.json`, as `umoci unpack` writes it.
    ///
    /// The sandbox gets its files and environment instead of the host's. The REST API refuses this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "http", schema(value_type = Option<String>))]
    pub image: Option<PathBuf>,
    /// Further files and directories of the host that the sandbox can read, at the same paths. At most 100.
    ///
    /// The sandbox can also connect to the Unix sockets among them. Registering the template logs a warning if
    /// it finds one among the first 10,000 entries below a path. The REST API refuses this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "http", schema(value_type = Vec<String>))]
    pub readable: Vec<PathBuf>,
    /// The size of the warm pool that starts when the template is registered.
    pub pool: usize,
}

impl Template {
    /// Parses and checks a template.
    ///
    /// # Errors
    /// Returns [`SandboxError::Invalid`] for an unknown field or an invalid value.
    pub fn from_toml(text: &str) -> Result<Self, SandboxError> {
        let template: Self = toml::from_str(text).map_err(|why: toml::de::Error| {
            // The line itself is not repeated, because `env` may hold secrets.
            let before = text.bytes().take(why.span().map_or(0, |span| span.start));
            let line = 1 + before.filter(|byte| *byte == b'\n').count();
            let why = without_value(why.message());
            SandboxError::Invalid(format!("line {line} of the template: {why}"))
        })?;
        template.check().map(|()| template)
    }

    pub(crate) fn check(&self) -> Result<(), SandboxError> {
        let Resources { cpu, memory_gb, disk_gb, processes } = self.resources;
        for (name, value, min) in [
            ("cpu", cpu, 0.01),
            ("memory_gb", memory_gb, 0.01),
            ("disk_gb", disk_gb, 0.001),
            ("processes", processes.into(), 2.0),
        ] {
            require(
                (min..=65_536.0).contains(&value),
                format_args!("resources.{name} must be from {min} to 65536"),
            )?;
        }
        for (name, list) in [("tools", &self.tools), ("allow", &self.allow), ("deny", &self.deny)] {
            require(list.len() <= 100, format_args!("{name} must have at most 100 entries"))?;
        }
        for tool in &self.tools {
            require(
                is_name(tool),
                format_args!(
                    "tools: {tool:?} must be the name of a program or Python module, without a path"
                ),
            )?;
        }
        require(
            self.runtime.is_none() || self.isolation == Level::Container,
            "runtime needs the isolation level container",
        )?;
        self.bandwidth.check()?;
        require(
            !self.bandwidth.has_disk() || disk_gb >= 0.01,
            "with bandwidth.disk_mb_per_s, resources.disk_gb must be at least 0.01",
        )?;
        self.check_paths()?;
        check_env(&self.env)?;
        Policy::of(self).map(drop)
    }
}

/// The limits of a sandbox. They reserve nothing.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Resources {
    /// The number of cores. Default: 1.
    pub cpu: f64,
    /// Memory in GiB. Files count as memory, too. Default: 2.
    pub memory_gb: f64,
    /// The size of all files in GiB. Default: 1.
    pub disk_gb: f64,
    /// The number of processes and threads. Default: 64.
    pub processes: u32,
}

impl Default for Resources {
    fn default() -> Self {
        Self { cpu: 1.0, memory_gb: 2.0, disk_gb: 1.0, processes: 64 }
    }
}

impl Resources {
    pub(crate) fn quota(&self) -> Quota {
        let bytes = |gb: f64| (gb * f64::from(1 << 30)) as u64;
        Quota {
            memory_bytes: bytes(self.memory_gb),
            disk_bytes: bytes(self.disk_gb),
            processes: self.processes.into(),
            cpu: self.cpu,
        }
    }
}

/// Returns whether a runtime is gVisor, which a stored template leaves out.
pub(crate) fn is_default_runtime(runtime: &Option<ContainerRuntime>) -> bool {
    runtime.unwrap_or_default() == ContainerRuntime::Gvisor
}

pub(crate) fn is_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && !name.contains("..")
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.+".contains(&byte))
}

/// Returns a host name by RFC 1123: the template's name and six letters.
pub(crate) fn hostname(template: &str, random: u64) -> String {
    let name = template.chars().take(56).map(|letter| {
        if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '-' }
    });
    let letters = (0..6).map(|place| char::from(b'a' + (random / 26_u64.pow(place) % 26) as u8));
    name.chain(['-']).chain(letters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_template_is_refused_with_its_field() {
        for (text, wanted) in [
            ("\nisolaton = 'vm'", "line 2 of the template: unknown field `isolaton`"),
            ("isolation = 'jail'", "`process`, `container`, `vm`"),
            ("resources.cpu = nan", "resources.cpu"),
            ("resources.memory_gb = -1", "resources.memory_gb"),
            ("resources.disk_gb = 0", "resources.disk_gb"),
            ("tools = ['../sh']", "tools"),
            ("root = 'here'", "root"),
            ("image = 'debian:12'", "image"),
            ("image = '/a'\nroot = '/b'", "not both"),
            ("readable = ['data']", "readable"),
            ("readable = ['/']", "readable"),
            ("readable = ['/srv/../etc']", "readable"),
            ("readable = ['/tmp/data']", "readable"),
            ("allow = ['a.test:80']", "network = \"restricted\""),
            ("network = 'restricted'\nallow = ['a.test']", "host:port"),
            ("network = 'open'\ndeny = ['10.0.0.0/33']", "deny"),
        ] {
            let error = Template::from_toml(text).unwrap_err().to_string();
            assert!(error.contains(wanted), "{text}: {error}");
        }
    }

    #[test]
    fn a_template_from_windows_is_read() {
        assert_eq!(
            Template::from_toml("\u{feff}[resources]\r\ncpu = 2\r\n").unwrap().resources.cpu,
            2.0
        );
    }

    #[test]
    fn every_template_name_gives_a_valid_host_name() {
        assert_eq!(hostname("My_App", 27), "my-app-bbaaaa");
        assert_eq!(hostname(&"x".repeat(64), u64::MAX).len(), 63);
    }
}
