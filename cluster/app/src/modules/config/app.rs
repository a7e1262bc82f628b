//! The sections `app`, `cluster` and `observe`. `docs/reference/configuration.md` describes their keys.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;
use umbel_config::optional_duration;

/// The section `[app]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table")]
#[non_exhaustive]
pub struct AppSection {
    pub mode: Option<Mode>,
    pub folder: Option<PathBuf>,
    pub probes: Option<String>,
    #[serde(deserialize_with = "optional_duration")]
    pub start_within: Option<Duration>,
    #[serde(deserialize_with = "optional_duration")]
    pub shutdown_within: Option<Duration>,
    pub accept_changes: Vec<String>,
}

/// The value of `app.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Mode {
    Development,
    Production,
}

/// The section `[cluster]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table")]
#[non_exhaustive]
pub struct ClusterSection {
    pub secret: Option<umbel_config::secret::Secret>,
    pub certificates: Option<PathBuf>,
    pub node: Option<String>,
    pub listen: Option<String>,
    pub advertise: Option<String>,
    pub join: Vec<String>,
    pub dns: Option<String>,
    pub roles: Vec<String>,
    pub voters: Vec<String>,
    pub join_only: bool,
    pub non_voting: bool,
    #[serde(deserialize_with = "optional_duration")]
    pub lease: Option<Duration>,
    #[serde(deserialize_with = "umbel_config::optional_duration_or_zero")]
    pub freeze_max: Option<Duration>,
    #[serde(deserialize_with = "optional_duration")]
    pub move_within: Option<Duration>,
}

/// The section `[observe]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table")]
#[non_exhaustive]
pub struct ObserveSection {
    pub allow: Vec<String>,
}
