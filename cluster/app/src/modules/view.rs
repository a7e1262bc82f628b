//! Snapshots of modules, and notifications of their changes.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A snapshot of a module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ModuleView {
    /// The module's name.
    pub name: String,
    /// The module's state.
    pub state: ModuleState,
    /// The number of the instance that runs, counted from 1. It is 0 if none runs.
    pub generation: u64,
    /// The modules that it requires.
    pub requires: Vec<String>,
    /// The loaded modules that require it.
    pub dependents: Vec<String>,
    /// The module's services that run in this process.
    pub services: Vec<String>,
    /// Number of events that the module's handlers have lost since it was loaded, because their
    /// queues were full, a link failed, or the module was stopped or down.
    #[serde(default)]
    pub events_lost: u64,
}

/// The state of a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ModuleState {
    /// The module is running.
    Running,
    /// The module has failed and is being restarted.
    Restarting,
    /// The module is registered but not loaded.
    Unloaded,
    /// The module runs in another process.
    Elsewhere,
}

/// The result of a module's health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ModuleHealth {
    /// The module's name.
    pub module: String,
    /// The reason why the module is unhealthy; `None` if it is healthy.
    pub why: Option<String>,
}

/// A change of a module. It is published to the topic [`MODULE_CHANGES`] of the runtime's system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ModuleChange {
    /// The runtime's name.
    pub runtime: String,
    /// The module's name.
    pub module: String,
    /// The number of the module's instance, counted from 1.
    pub generation: u64,
    /// The kind of change.
    pub what: Change,
}

/// The kind of a module's change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Change {
    /// The module was loaded and takes requests.
    Loaded,
    /// This instance has replaced the previous one.
    Replaced,
    /// This instance should have replaced the previous one, but failed. The previous one keeps
    /// serving.
    RolledBack {
        /// The reason.
        why: String,
    },
    /// The module was unloaded.
    Unloaded,
}

/// The way in which a runtime stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The runtime was shut down, alone or with its system or node.
    ShutDown,
    /// Its modules failed more often than [allowed](crate::modules::RuntimeOptions::module_intensity), or its supervisor was
    /// stopped.
    Failed,
}

/// The topic to which a runtime publishes its [`ModuleChange`]s.
pub const MODULE_CHANGES: &str = "umbel.modules";

impl fmt::Display for ModuleState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Running => "running",
            Self::Restarting => "restarting",
            Self::Unloaded => "unloaded",
            Self::Elsewhere => "elsewhere",
        })
    }
}

impl fmt::Display for ModuleView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.state)?;
        if self.generation > 0 {
            write!(f, " (instance {})", self.generation)?;
        }
        if !self.requires.is_empty() {
            write!(f, ", requires {}", self.requires.join(", "))?;
        }
        Ok(())
    }
}
