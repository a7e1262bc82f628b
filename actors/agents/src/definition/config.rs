//! The settings of operators.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use umbel_config::{ConfigError, ConfigReader, Source, Tree, environment};

use crate::{Agent, Allocation, Budget};

const PREFIX: &str = "UMBEL_AGENTS_";
const FILE_VARIABLE: &str = "UMBEL_AGENTS_CONFIG";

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
    /// The rate at which one agent may send and publish. A burst may be twice as large. Default: 100.
    pub messages_per_second: u32,
    /// The choice among the servers of a model, and among places.
    pub allocation: Allocation,
    /// The roles of each user of the console, if the node lets it decide approvals. Default: none.
    pub console_roles: BTreeSet<String>,
    pub(crate) kinds: BTreeMap<String, KindConfig>,
}

/// Overrides for the definition of a kind. With instructions, they define a kind that the program lacks.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct KindConfig {
    instructions: Option<String>,
    model: Option<String>,
    /// The patterns of further tools.
    tools: Vec<String>,
    /// The patterns of the tools whose results get each label.
    labels: BTreeMap<String, Vec<String>>,
    sending: Vec<String>,
    tokens: Option<u64>,
    money_micros: Option<u64>,
    calls: Option<u64>,
    #[serde(deserialize_with = "umbel_config::optional_duration")]
    time: Option<Duration>,
    priority: Option<u8>,
    keep: Option<usize>,
    daily: Option<BudgetConfig>,
    #[serde(deserialize_with = "umbel_config::optional_duration")]
    expire_after: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct BudgetConfig {
    tokens: Option<u64>,
    money_micros: Option<u64>,
    calls: Option<u64>,
    #[serde(deserialize_with = "umbel_config::optional_duration")]
    time: Option<Duration>,
}

impl Default for AgentsConfig {
    fn default() -> Self {
        Self {
            active_max: 10_000,
            idle_after: Duration::from_secs(600),
            trail_keep: None,
            memory_keep: None,
            messages_per_second: 100,
            allocation: Allocation::default(),
            console_roles: BTreeSet::new(),
            kinds: BTreeMap::new(),
        }
    }
}

impl AgentsConfig {
    /// Reads the section `agents` of a TOML or YAML file. Variables such as `UMBEL_AGENTS_ACTIVE_MAX` override it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or parsed, or if a key is unknown or has an invalid value.
    pub fn read(file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::load(Source::File(file.as_ref()), environment().collect())
    }

    /// Reads the file that `UMBEL_AGENTS_CONFIG` names, if any, and the other variables with that prefix.
    ///
    /// # Errors
    /// Returns the errors of [`Self::read`].
    pub fn from_env() -> Result<Self, ConfigError> {
        Self::from_variables(environment())
    }

    /// Does the same as [`from_env`](Self::from_env) with these variables.
    ///
    /// # Errors
    /// Returns the errors of [`Self::read`].
    pub fn from_variables(
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let variables = BTreeMap::from_iter(variables);
        let file = variables.get(FILE_VARIABLE).filter(|it| !it.is_empty()).cloned();
        Self::load(
            file.as_ref().map_or(Source::Environment, |it| Source::File(it.as_ref())),
            variables,
        )
    }

    fn load(
        source: Source<'_>,
        mut variables: BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        let section = |tree: &mut Tree| {
            *tree = tree.get("agents").unwrap_or(tree).clone();
            Vec::new()
        };
        variables.remove(FILE_VARIABLE);
        Ok(ConfigReader::new(PREFIX).adapt(section).load(source, variables)?.0)
    }
}

impl KindConfig {
    pub(crate) fn is_definition(&self) -> bool {
        self.instructions.is_some()
    }

    pub(crate) fn apply(&self, agent: &mut Agent) {
        self.instructions.as_ref().inspect(|it| agent.instructions.clone_from(it));
        self.model.as_ref().inspect(|it| agent.model.clone_from(it));
        agent.patterns.extend_from_slice(&self.tools);
        agent.listed.clone_from(&self.tools);
        agent.sending.extend_from_slice(&self.sending);
        for (label, tools) in &self.labels {
            agent.labels.extend(tools.iter().map(|it| (it.clone(), label.clone())));
        }
        let Self { tokens, money_micros, calls, time, .. } = *self;
        BudgetConfig { tokens, money_micros, calls, time }.apply(&mut agent.budget);
        self.daily.inspect(|it| it.apply(agent.daily.get_or_insert(Budget::UNLIMITED)));
        agent.priority = self.priority.unwrap_or(agent.priority);
        agent.keep = self.keep.or(agent.keep);
        agent.expire_after = self.expire_after.or(agent.expire_after);
    }
}

impl BudgetConfig {
    fn apply(self, budget: &mut Budget) {
        budget.tokens = self.tokens.unwrap_or(budget.tokens);
        budget.money_micros = self.money_micros.unwrap_or(budget.money_micros);
        budget.calls = self.calls.unwrap_or(budget.calls);
        budget.time = self.time.unwrap_or(budget.time);
    }
}
