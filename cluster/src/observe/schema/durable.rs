use serde::{Deserialize, Serialize};

use super::Time;

/// A kind of durable actors that a node runs, or that has mail or a projection in the database.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct DurableKind {
    /// The name in the database.
    pub name: String,
    /// Number of dead letters, up to [`DurableKind::DEAD_MAX`].
    pub dead: u64,
    /// The time for which the oldest due message had waited.
    pub late_ms: u64,
    /// The age of these two figures and of the projections. They are unknown until a node has surveyed the database.
    pub surveyed_ms_ago: Option<u64>,
    /// The longest time that a node allows for a turn.
    pub turn_within_ms: u64,
    /// The nodes that know the kind.
    pub nodes: Vec<DurableNode>,
    /// The projections that a program follows, or has followed.
    pub projections: Vec<Projection>,
    /// The first 20 paused keys. An empty one stands for the whole kind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paused: Vec<String>,
}

/// A projection of the events of a kind of durable actors.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Projection {
    /// The name in the database.
    pub name: String,
    /// Number of the events that it has not applied.
    pub behind: u64,
    /// The age of the oldest of them.
    pub late_ms: u64,
    /// The reason why it has stopped, if its follower has reported one.
    pub error: Option<String>,
}

/// A kind of durable actors on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct DurableNode {
    /// The node.
    pub node: String,
    /// Whether it runs the kind.
    pub runs: bool,
    /// Number of the shards that it should hold.
    pub shards: u64,
    /// Number of those that another process keeps claiming.
    pub contested: u64,
    /// Number of confirmed commits that the database has recently lost.
    pub lost_commits: u64,
    /// Number of the stored messages that keep failing there, up to 1,000.
    pub failing: u64,
    /// The last error of these messages.
    pub failure: Option<String>,
    /// The time for which its calls of the database have failed, if they do.
    pub outage_ms: Option<u64>,
}

/// A stored message to a durable actor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct StoredLetter {
    /// The id. It is a number of 64 bits as text, because many readers of JSON would round it.
    pub id: String,
    /// The key of the receiver.
    pub key: String,
    /// The name, if the message is a reminder.
    pub reminder: Option<String>,
    /// The time at which it was sent, or at which a failed reminder was first due.
    pub sent: Time,
    /// The time from which it runs. A dead letter has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due: Option<Time>,
    /// Number of its attempts.
    pub attempts: u64,
    /// Number of its turns that have begun and not ended.
    pub crashes: u64,
    /// The reason of the last failure.
    pub error: String,
    /// The beginning of the message's JSON, if the node allows `messages`.
    pub message: Option<String>,
    /// The size of the whole message.
    pub message_bytes: u64,
}

/// A page of the dead letters of a kind of durable actors.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct DeadPage {
    /// The node that has read the page.
    pub node: String,
    /// The dead letters.
    pub letters: Vec<StoredLetter>,
    /// The [page](super::Request::page) that follows, unless this is the last.
    pub next_page: Option<String>,
}

/// A page of the keys of a kind that have a stored state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct KeyPage {
    /// The keys.
    pub keys: Vec<String>,
    /// The [key](super::Request::key) after which the next page begins, unless this is the last.
    pub next_after: Option<String>,
}

/// The stored data of one durable actor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct DurableActor {
    /// The beginning of the state's JSON, if the node allows `states`.
    pub state: Option<String>,
    /// The size of the whole state, or 0 if none is stored.
    pub state_bytes: u64,
    /// The first of its reminders, waiting messages and dead letters.
    pub mail: Vec<StoredLetter>,
    /// Whether further mail is left out.
    pub has_more: bool,
    /// Whether its key is paused.
    pub is_paused: bool,
    /// Whether its kind is paused.
    pub is_kind_paused: bool,
}

impl DurableKind {
    /// The number of dead letters at which a database stops counting.
    pub const DEAD_MAX: u64 = 10_000;

    /// Time that a message may wait beyond the time for a turn.
    const GRACE_MS: u64 = 30_000;

    /// Time for which no message is late.
    const LATE_MIN_MS: u64 = 60_000;

    /// Returns the nodes that run the kind.
    #[must_use]
    pub fn runners(&self) -> Vec<&str> {
        self.nodes.iter().filter(|it| it.runs).map(|it| it.node.as_str()).collect()
    }

    /// Returns whether the whole kind is paused.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.paused.iter().any(String::is_empty)
    }

    /// Returns whether a message has waited too long. It stays due during its own turn.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.late_ms >= self.late_from_ms()
    }

    /// Returns whether a projection has stopped or is late. An event is as old as the start of its turn.
    #[must_use]
    pub fn is_stalled(&self, projection: &Projection) -> bool {
        projection.error.is_some() || projection.late_ms >= self.late_from_ms()
    }

    /// Returns the projections that have stopped or are late.
    pub fn stalled(&self) -> impl Iterator<Item = &Projection> {
        self.projections.iter().filter(|it| self.is_stalled(it))
    }

    fn late_from_ms(&self) -> u64 {
        self.turn_within_ms.saturating_add(Self::GRACE_MS).max(Self::LATE_MIN_MS)
    }

    /// Returns the number of dead letters in words.
    #[must_use]
    pub fn dead_letters(&self) -> String {
        let more = if self.dead >= Self::DEAD_MAX { "at least " } else { "" };
        format!("{more}{}", crate::observe::text::count(self.dead, "dead letter"))
    }

    /// Adds the row of another node. The later survey counts.
    pub(crate) fn absorb(&mut self, other: &mut Self) {
        let is_later =
            other.surveyed_ms_ago.unwrap_or(u64::MAX) < self.surveyed_ms_ago.unwrap_or(u64::MAX);
        if is_later {
            self.paused = std::mem::take(&mut other.paused);
            (self.dead, self.late_ms) = (other.dead, other.late_ms);
            self.surveyed_ms_ago = other.surveyed_ms_ago;
            self.projections = std::mem::take(&mut other.projections);
        }
        self.turn_within_ms = self.turn_within_ms.max(other.turn_within_ms);
        self.nodes.append(&mut other.nodes);
    }
}
