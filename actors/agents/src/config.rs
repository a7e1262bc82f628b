//! The settings of operators.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use umbel_config::{ConfigError, ConfigReader, Source};

use crate::{Agent, Allocation};

/// The settings of [`Agents`](crate::Agents). None of them switches off the policy or the trail.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AgentsConfig {
    /// Maximum number of agents with an actor. Idle ones make room. Default: 10,000.
    pub active_max: usize,
    /// Time without work after which an actor stops. Default: 10 minutes.
    #[serde(deserialize_with = "umbel_config::duration")]
    pub idle_after: Duration,
    /// Age at which segments of the trail are removed. Default: never.
    #[serde(deserialize_with = "umbel_config::optional_duration")]
    pub trail_keep: Option<Duration>,
    /// Age at which all notes of the memory are removed. Default: never.
    #[serde(deserialize_with = "umbel_config::optional_duration")]
    pub memory_keep: Option<Duration>,
    /// The choice among the servers of a model, and among places.
    pub allocation: Allocation,
    pub(crate) kinds: BTreeMap<String, KindConfig>,
}

/// Overrides for the definition of a kind.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct KindConfig {
    tokens: Option<u64>,
    money_micros: Option<u64>,
    calls: Option<u64>,
    #[serde(deserialize_with = "umbel_config::optional_duration")]
    time: Option<Duration>,
    priority: Option<u8>,
    keep: Option<usize>,
}

impl Default for AgentsConfig {
    fn default() -> Self {
        Self {
            active_max: 10_000,
            idle_after: Duration::from_secs(600),
            trail_keep: None,
            memory_keep: None,
            allocation: Allocation::default(),
            kinds: BTreeMap::new(),
        }
    }
}

impl AgentsConfig {
    /// Reads the section `agents` of a TOML or YAML file. Reads no environment variables.
    pub fn read(file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        #[derive(Deserialize)]
        struct File {
            agents: AgentsConfig,
        }
        Ok(ConfigReader::new("").load::<File>(Source::File(file.as_ref()), [])?.0.agents)
    }
}

impl KindConfig {
    pub(crate) fn apply(&self, Agent { budget, priority, keep, .. }: &mut Agent) {
        budget.tokens = self.tokens.unwrap_or(budget.tokens);
        budget.money_micros = self.money_micros.unwrap_or(budget.money_micros);
        budget.calls = self.calls.unwrap_or(budget.calls);
        budget.time = self.time.unwrap_or(budget.time);
        *priority = self.priority.unwrap_or(*priority);
        *keep = self.keep.or(*keep);
    }
}
