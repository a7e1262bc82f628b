use serde::{Deserialize, Serialize};

/// A node that votes on ownership, or could.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Voter {
    /// The node.
    pub node: String,
    /// `leader`, `voter`, `spare` or `removed`.
    pub role: String,
    /// `healthy`, `behind`, `leaving`, `no disk` or `away`.
    pub health: String,
    /// The node that has reported the role and the health: the leader, if it has answered.
    pub seen_by: String,
    /// The size of its journal, if the node has answered.
    pub log_bytes: Option<u64>,
    /// The mean time of its latest syncs, if the node has answered.
    pub sync_ms: Option<f64>,
}

impl Voter {
    /// Returns whether the node counts for the majority.
    #[must_use]
    pub fn votes(&self) -> bool {
        self.role == "leader" || self.role == "voter"
    }
}

/// The entities of one type on one node. The totals count since the node declared the type.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Entities {
    /// The name of the type.
    pub name: String,
    /// The node.
    pub node: String,
    /// Number of shards that the node holds.
    pub shards: u64,
    /// Number of entities in memory.
    pub running: u64,
    /// Number of messages in their queues.
    pub waiting: u64,
    /// Number of entities whose queue is full.
    pub full: u64,
    /// The keys with the longest queues, and then with the most messages.
    pub hottest: Vec<HotKey>,
    /// Total of the messages that have arrived.
    pub messages: u64,
    /// Total of the messages that have become dead letters.
    pub refused: u64,
    /// Total of the entities that were started.
    pub started: u64,
    /// Total of those that have failed, also in their start.
    pub failed: u64,
    /// Total of those that were dropped because they were idle.
    pub passivated: u64,
    /// Total of those that were dropped to make room.
    pub evicted: u64,
    /// Total of those that have ended with the node's lease, except for remembered ones.
    pub dropped: u64,
    /// Total of the states that have moved to another node.
    pub moved: u64,
    /// Total of the states that planned moves have lost.
    pub lost_states: u64,
    /// Total of the messages that planned moves have lost.
    pub lost_messages: u64,
}

/// An entity with a long queue or with many messages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct HotKey {
    /// The beginning of the key's JSON.
    pub key: String,
    /// Number of messages in its queue.
    pub waiting: u64,
    /// Whether that queue is full.
    pub is_full: bool,
    /// An estimate of the messages that it gets in a second.
    pub rate: u64,
}
