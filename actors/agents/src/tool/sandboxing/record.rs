//! The journal that names the sandboxes of an agent.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::store::{SessionStore, StoreError};

/// The beginning of the names of these journals, before the agent's random id.
pub(super) const PREFIX: &str = "~sandboxes/";

const FORMAT: &str = "umbel-agent-sandboxes 1\n";

/// The one record of the journal.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) kind: String,
    /// The id of the sandbox for each position of a template.
    pub(super) sandboxes: BTreeMap<usize, String>,
    /// The position of the last command.
    #[serde(default)]
    pub(super) last: Option<usize>,
    /// The warning for each loss that no command has reported yet, by the same positions.
    pub(super) losses: BTreeMap<usize, String>,
    /// The ids of the last sandboxes that have counted as lost. A node that has one ends it.
    pub(super) lost: Vec<String>,
    /// True if a sandbox was given up, which a node may still have.
    pub(super) has_strays: bool,
    /// True if each node must remove the agent's sandboxes.
    pub(super) is_forgotten: bool,
}

impl Record {
    /// Returns the record, which is empty for an agent without a journal.
    pub(super) async fn read(store: &dyn SessionStore, agent_id: &str) -> Result<Self, StoreError> {
        let name = format!("{PREFIX}{agent_id}");
        let Some(text) = store.open(&name).await?.1.pop() else { return Ok(Self::default()) };
        let record = text.strip_prefix(FORMAT).and_then(|it| serde_json::from_str(it).ok());
        record.ok_or_else(|| {
            StoreError::Failed(format!("{name} has an unknown format; upgrade Umbel"))
        })
    }

    pub(super) async fn write(
        &self,
        store: &dyn SessionStore,
        agent_id: &str,
        dated_ms: Option<u64>,
    ) -> Result<(), StoreError> {
        let (mut log, _) = store.open(&format!("{PREFIX}{agent_id}")).await?;
        let json = serde_json::to_string(self).expect("a record is JSON");
        log.replace(format!("{FORMAT}{json}")).await?;
        log.rest(dated_ms).await
    }

    pub(super) async fn remove(store: &dyn SessionStore, agent_id: &str) -> Result<(), StoreError> {
        store.remove(&format!("{PREFIX}{agent_id}")).await
    }
}
