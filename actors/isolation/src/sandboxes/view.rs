//! The status of a sandbox.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::sandboxes::{Level, Resources, State};

/// The status of a sandbox at one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SandboxView {
    /// The sandbox's id.
    pub id: String,
    /// Its agent. A sandbox in a pool has none.
    pub agent_id: Option<String>,
    /// Its template.
    pub template_name: String,
    /// Its isolation level.
    pub isolation_level: Level,
    /// Its host name, which never changes. With reduced isolation, it is only in `HOSTNAME`.
    pub hostname: String,
    /// Its state.
    pub status: State,
    /// The mechanisms that isolate it.
    pub isolation_layers: Vec<String>,
    /// Its limits.
    pub resources: Resources,
    /// The time of its creation, by RFC 3339.
    pub created_at: String,
    /// The reason why it has failed, why its last hibernation has lost its processes, or why the
    /// schedule cannot hibernate it.
    pub reason: Option<String>,
    /// The host's memory that it uses. Zero without a cgroup.
    pub memory_bytes: u64,
    /// The time for which its CPU limit has stopped it, since its start or last hibernation.
    pub throttled_seconds: f64,
    /// The number of refused connections by address. Addresses beyond 100 count as `other`.
    pub refused: BTreeMap<String, u64>,
}
