//! The request for a sandbox, and the settings that only this sandbox has.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::sandboxes::command::check_env;
use crate::sandboxes::error::require;
use crate::sandboxes::options::check_agent_id;
use crate::sandboxes::{Bandwidth, ContainerRuntime, Level, Network, SandboxError, Template};

const LIFETIME_MAX: Duration = Duration::from_secs(3_650 * 86_400);

/// A request for a new sandbox.
#[derive(Clone, Debug)]
pub struct Create {
    pub(crate) agent_id: String,
    pub(crate) template: String,
    pub(crate) level: Option<Level>,
    pub(crate) runtime: Option<ContainerRuntime>,
    pub(crate) allow: Vec<String>,
    pub(crate) bandwidth: Bandwidth,
    pub(crate) settings: Settings,
}

impl Create {
    /// Creates a request for an agent, with the template `basic-agent`.
    ///
    /// The id is any text of 1 to 128 bytes without control characters.
    pub fn new(agent_id: impl Into<String>) -> Self {
        Self {
            agent_id: agent_id.into(),
            template: "basic-agent".into(),
            level: None,
            runtime: None,
            allow: Vec::new(),
            bandwidth: Bandwidth::default(),
            settings: Settings::default(),
        }
    }

    /// Sets the template.
    #[must_use]
    pub fn template(self, name: impl Into<String>) -> Self {
        Self { template: name.into(), ..self }
    }

    /// Sets another isolation level than the template's.
    #[must_use]
    pub fn level(self, level: Level) -> Self {
        Self { level: Some(level), ..self }
    }

    /// Sets another runtime than the template's. The level must be `container`.
    #[must_use]
    pub fn runtime(self, runtime: ContainerRuntime) -> Self {
        Self { runtime: Some(runtime), ..self }
    }

    /// Sets an environment variable of all commands. It replaces the template's variable of that name.
    #[must_use]
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.env.insert(name.into(), value.into());
        self
    }

    /// Adds `host:port` or `*.domain:port` to the template's list `allow`. Its list `deny` still wins.
    ///
    /// A template without a network then has a [restricted](Network::Restricted) one. The sandbox
    /// does not come from a warm pool, because its network is set up when it starts.
    #[must_use]
    pub fn allow(mut self, address: impl Into<String>) -> Self {
        self.allow.push(address.into());
        self
    }

    /// Lowers the template's limits of bandwidth. A higher or missing limit leaves the template's in force.
    ///
    /// A sandbox with a lower limit than its template does not come from a warm pool.
    #[must_use]
    pub fn bandwidth(self, bandwidth: Bandwidth) -> Self {
        Self { bandwidth, ..self }
    }

    /// Sets the working directory of all commands, and creates it whenever it is missing.
    ///
    /// A relative path begins at the sandbox's `$HOME`, which is also the default.
    #[must_use]
    pub fn directory(mut self, path: impl Into<String>) -> Self {
        self.settings.directory = Some(path.into());
        self
    }

    /// Sets the age at which the sandbox is terminated, in any state. From 1 ms to ten years.
    ///
    /// A shorter [`Schedule::age_max`](crate::sandboxes::Schedule::age_max) still applies.
    #[must_use]
    pub fn lifetime(mut self, lifetime: Duration) -> Self {
        self.settings.lifetime = Some(lifetime);
        self
    }

    pub(crate) fn check(&self) -> Result<(), SandboxError> {
        check_agent_id(&self.agent_id)?;
        self.bandwidth.check()?;
        self.settings.check()
    }

    /// Returns the template with the level and the addresses of this request.
    pub(crate) fn adapt(&self, mut template: Template) -> Result<Template, SandboxError> {
        template.isolation = self.level.unwrap_or(template.isolation);
        let inherited = template.runtime.filter(|_| template.isolation == Level::Container);
        template.runtime = self.runtime.or(inherited);
        if !self.allow.is_empty() && template.network == Network::None {
            template.network = Network::Restricted;
        }
        template.bandwidth = template.bandwidth.min(self.bandwidth);
        template.allow.extend_from_slice(&self.allow);
        template.check().map(|()| template)
    }
}

/// The settings of one sandbox that also a running one from a pool can get.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) directory: Option<String>,
    pub(crate) lifetime: Option<Duration>,
}

impl Settings {
    pub(crate) fn check(&self) -> Result<(), SandboxError> {
        let is_path = |path: &String| (1..=1024).contains(&path.len()) && !path.contains('\0');
        require(
            self.directory.as_ref().is_none_or(is_path),
            "the directory must have 1 to 1,024 bytes, and no null character",
        )?;
        let permitted = Duration::from_millis(1)..=LIFETIME_MAX;
        require(
            self.lifetime.is_none_or(|lifetime| permitted.contains(&lifetime)),
            "the lifetime must be from 1 ms to ten years",
        )?;
        check_env(&self.env)
    }
}
