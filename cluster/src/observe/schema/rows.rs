use serde::{Deserialize, Serialize};

use super::Time;

/// The weight of a finding or an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Work fails or has stopped.
    Critical,
    /// Work is delayed or at risk.
    Warning,
    /// Nothing needs to be done.
    #[default]
    #[serde(other)]
    Normal,
}

/// A condition that needs attention, with its explanation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Finding {
    /// The rule that found it.
    pub rule: String,
    /// The weight.
    pub severity: Severity,
    /// The node, actor, name or topic concerned.
    pub subject: String,
    /// The nodes concerned.
    pub nodes: Vec<String>,
    /// The kind of request that shows more.
    pub view: String,
    /// The time at which it was first seen.
    pub since: Time,
    /// The condition, in one sentence.
    pub title: String,
    /// The likely cause.
    pub cause: String,
    /// The facts.
    pub evidence: Vec<String>,
    /// The effect if nothing changes.
    pub consequence: String,
    /// The next steps. Commands are in backticks.
    pub next: Vec<String>,
    /// The number of further findings of this rule that the node leaves out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unlisted: Option<u64>,
    /// Whether the database is a likely cause, although it is not the subject.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_database_suspected: bool,
}

/// A node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Member {
    /// The name.
    pub node: String,
    /// The incarnation: a Unix time in microseconds.
    pub incarnation: u64,
    /// `up`, `joining`, `suspect`, `down` or `left`.
    pub state: String,
    /// The beginning of that state.
    pub since: Time,
    /// The reason for a state other than `up`, for missing figures, or for broken links.
    pub reason: String,
    /// The roles.
    pub roles: Vec<String>,
    /// The version of the program.
    pub version: String,
    /// The address that others dial.
    pub address: String,
    /// The IP address from which it connects, if that differs from `address`. The node may have several
    /// addresses or be behind NAT, or `address` is outdated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connects_from: Option<String>,
    /// The changes that operators may make.
    pub allows: Vec<String>,
    /// The observers, those with the longest silence first.
    pub heard_by: Vec<Heard>,
    /// The last sample, if the node has answered.
    pub figures: Option<Figures>,
    /// The messages that it handled in each second, up to now.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rates: Vec<u64>,
    /// In a large cluster, one character for the link to each member: `0` to `8` for its traffic, `!`
    /// for a broken link, `x` for a node that is down, and a space for no link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<String>,
}

/// The last contact of one node with a member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Heard {
    /// The observer.
    pub node: String,
    /// The time since it last heard the member.
    pub ms_ago: u64,
}

/// One sample of a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Figures {
    /// The node.
    pub node: String,
    /// The time of the sample.
    pub at: Time,
    /// Number of the application's actors.
    pub actors: u64,
    /// The messages that they handle in a second.
    pub rate: u64,
    /// Number of messages in their mailboxes.
    pub waiting: u64,
    /// The age of those three figures.
    pub counted_ms_ago: u64,
    /// Number of links that are up.
    pub links: u64,
    /// Number of failures in supervision trees since the start.
    pub failures: u64,
    /// The time by which the sample was late.
    pub pause_ms: u64,
    /// The processor time of the process; 100 is one core.
    pub cpu_percent: Option<u64>,
    /// The resident memory of the process.
    pub memory_bytes: Option<u64>,
    /// The processor time of the observer's tasks, in microseconds a second.
    pub observer_us: Option<u64>,
}

/// A link, as one end sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Link {
    /// The end that reports.
    pub from: String,
    /// The peer.
    pub to: String,
    /// `up` or `quiet`. Without a connection: `dialling` before the first, and later `closed`, `silent`,
    /// `rejected` or `left`, by how the last one ended.
    pub state: String,
    /// The time since the link came up or ended.
    pub for_ms: u64,
    /// Whether the peer is no longer a member for this end.
    pub peer_is_down: bool,
    /// The address of the peer.
    pub address: String,
    /// The time since the peer was last heard.
    pub heard_ms: Option<u64>,
    /// The duration of the last ping.
    pub round_trip_ms: Option<f64>,
    /// The traffic to the peer on the data lane.
    pub bytes_per_second: u64,
    /// Size of the frames that wait to be written.
    pub unsent_bytes: u64,
    /// Number of asks that wait for the peer.
    pub open_asks: u64,
    /// The last error of a link that is not up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The id of an actor of the peer that has used up its credit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_actor: Option<String>,
    /// A lane that delivers nothing although the peer answers pings: `data`, `bulk` or `rider`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stalled_lane: Option<String>,
    /// Whether packets of the peer kept arriving while it acknowledged none of this end's. Without a
    /// connection, this is about the last one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_one_way: bool,
    /// The IP address from which the peer connects, if that differs from `address`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connects_from: Option<String>,
    /// `heard_ms` in each second of the last minute.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub silences_ms: Vec<u64>,
}

/// A supervisor or actor in a tree, or the sum of the children that are not listed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Child {
    /// The node.
    pub node: String,
    /// The names from the root down, joined by `/`.
    pub path: String,
    /// The name.
    pub name: String,
    /// Number of supervisors above it.
    pub depth: u8,
    /// `actor`, `others`, or the strategy of a supervisor.
    pub kind: String,
    /// The state.
    pub state: String,
    /// The time in that state.
    pub for_ms: u64,
    /// `permanent`, `transient` or `temporary`.
    pub restart: String,
    /// The longest delay before the first restart.
    pub backoff_first_ms: u64,
    /// The longest delay before any restart.
    pub backoff_max_ms: u64,
    /// Number of restarts.
    pub restarts: u64,
    /// Number of recorded failures in the last minute.
    pub recent_failures: u64,
    /// Number of messages in the mailbox.
    pub waiting: Option<u64>,
    /// The text of the last failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
    /// A supervisor's restarts within its period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts_used: Option<u64>,
    /// The limit of those.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts_max: Option<u64>,
    /// The period of that limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period_ms: Option<u64>,
}

/// An actor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Actor {
    /// The node.
    pub node: String,
    /// The id on its node, in hexadecimal.
    pub id: String,
    /// The name, or the type and a number.
    pub name: String,
    /// The type.
    pub kind: String,
    /// Number of messages in the mailbox.
    pub waiting: u64,
    /// The capacity of the mailbox, or 0 while the actor starts.
    pub capacity: u64,
    /// Number of local senders that wait for room.
    pub senders_waiting: u64,
    /// The messages that it handles in a second.
    pub rate: u64,
    /// A lower bound of the time in the current message.
    pub busy_ms: u64,
    /// The method that it is running or has run last. Empty if its messages are no methods.
    pub method: String,
}

/// The sums over the actors of one type.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Kind {
    /// The type.
    pub kind: String,
    /// Number of actors.
    pub actors: u64,
    /// The messages that they handle in a second.
    pub rate: u64,
    /// Number of messages in their mailboxes.
    pub waiting: u64,
    /// The rate in each of the last seconds, up to now. It is empty for an idle type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rates: Vec<u64>,
}

/// A registered actor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Instance {
    /// The registered name.
    pub name: String,
    /// The node.
    pub node: String,
    /// The actor's id, in hexadecimal.
    pub actor: String,
    /// The type of its messages.
    pub message: String,
    /// `starting`, `healthy`, `unhealthy` or `draining`.
    pub health: String,
    /// A lower bound of the messages in its mailbox.
    pub load: u64,
    /// The tags.
    pub tags: Vec<String>,
}

/// A topic on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Topic {
    /// The name.
    pub topic: String,
    /// The node.
    pub node: String,
    /// `cluster` or `system`.
    pub scope: String,
    /// Number of subscribers on this node.
    pub subscribers: u64,
    /// Number of publications that reached this node.
    pub published: u64,
    /// Number of copies that did not reach a subscriber.
    pub lost: u64,
}

/// The dead letters with one receiver, type and reason.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Letter {
    /// The node that noticed them.
    pub node: String,
    /// The receiver.
    pub to: String,
    /// The type of the messages.
    pub message: String,
    /// The reason why they were not handled.
    pub reason: String,
    /// Number of messages.
    pub count: u64,
    /// The time of the last one.
    pub last: Time,
}

/// A module, singleton, shard or unique name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Item {
    /// The name.
    pub name: String,
    /// The node that runs it, if any.
    pub holder: String,
    /// The state.
    pub state: String,
    /// The fencing epoch, or the number of a module's instance.
    pub epoch: u64,
    /// The reason for its place, or a module's requirements and services.
    pub reason: String,
}

/// An event.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Event {
    /// A number that grows with each event of the node.
    pub number: u64,
    /// The time.
    pub at: Time,
    /// The node that recorded it.
    pub node: String,
    /// One of [`Request::EVENT_KINDS`](super::Request::EVENT_KINDS).
    pub kind: String,
    /// The weight.
    pub severity: Severity,
    /// The node, actor or name concerned.
    pub subject: String,
    /// The event, as the rest of a sentence that begins with the subject.
    pub text: String,
    /// The reason, if it is known.
    pub reason: String,
}

impl Event {
    /// Returns the subject, the text and the reason as one line.
    #[must_use]
    pub fn sentence(&self) -> String {
        let colon = if self.reason.is_empty() { "" } else { ": " };
        format!("{} {}{colon}{}", self.subject, self.text, self.reason)
    }

    /// Returns the JSON, without a line feed.
    #[must_use]
    pub fn to_line(&self) -> String {
        super::json(self)
    }
}

/// A member that did not contribute to an answer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Missing {
    /// The member.
    pub node: String,
    /// The reason.
    pub why: String,
    /// True if the member was asked, and has not answered in time.
    #[serde(skip)]
    pub(crate) has_timed_out: bool,
}
