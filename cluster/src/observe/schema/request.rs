use std::collections::BTreeMap;

use serde::de::{Error, Unexpected};
use serde::{Deserialize, Serialize};

use super::{Time, VERSION, json};
use crate::observe::durable::{KEY_CHANGES, Remedy};

/// A request to an observer. Empty fields select nothing in particular.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct Request {
    /// The version of the schema.
    pub v: u32,
    /// One of [`Request::KINDS`].
    pub get: String,
    /// Instead of `get`: `leave`, `restart`, `reload`, `remove_voter`, `admit_voter`, `replace_voter`,
    /// `lead`, `pause_balancing`, `resume_balancing`, `retry`, `discard`, `pause_mail`,
    /// `resume_mail`, `cancel_mail`, `purge`, `grant` or `refuse`.
    pub change: String,
    /// The beginning of a name or path, a part of an event's text, or a change's target.
    pub name: String,
    /// The target of a change, a second time.
    pub confirm: String,
    /// The node that gets the vote in `replace_voter`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub successor: String,
    /// The id of the message in `retry`, `discard` and `cancel_mail`, or `all`. A whole kind is paused with `all`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub letter: String,
    /// The key of a durable actor. For `keys`, the one after which the page begins.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// The words for the model in `refuse`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The [page](super::DeadPage::next_page) of `dead`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub page: String,
    /// The only node whose rows are wanted, or on which a change is made.
    pub node: String,
    /// The order of actors: `waiting`, `rate` or `stuck`.
    pub by: String,
    /// Whether to include Umbel's own actors, and as many rows as fit.
    pub all: bool,
    /// The kinds of events.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
    /// The time of the oldest event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// The time of the newest event, or a moment of the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Time>,
    /// The [cursors](super::Data::cursors) of an earlier answer.
    pub after: BTreeMap<String, u64>,
    /// Whether `data` is an object that also has the state of the cluster.
    pub whole: bool,
    /// Whether to leave out the running shards that a row of `entities` counts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub folds_shards: bool,
    /// The user behind a change. The node that was asked sets it.
    pub(crate) operator: String,
}

impl Request {
    /// The subjects that can be requested.
    pub const KINDS: [&str; 22] = [
        "status",
        "why",
        "cluster",
        "members",
        "links",
        "tree",
        "actors",
        "registry",
        "topics",
        "letters",
        "modules",
        "owned",
        "events",
        "history",
        "node",
        "voters",
        "entities",
        "durable",
        "dead",
        "keys",
        "inspect",
        "approvals",
    ];

    /// The kinds of events.
    pub const EVENT_KINDS: [&str; 10] = [
        "member",
        "link",
        "tree",
        "registry",
        "letter",
        "module",
        "certificate",
        "attention",
        "operator",
        "note",
    ];

    /// Returns a request for the whole answer on a subject.
    #[must_use]
    pub fn get(kind: &str) -> Self {
        Self { v: VERSION, get: kind.to_owned(), whole: true, ..Self::default() }
    }

    /// Returns a request for a change that is already confirmed.
    #[must_use]
    pub fn change(change: &str, target: &str) -> Self {
        Self {
            change: change.to_owned(),
            confirm: target.to_owned(),
            ..Self::get("").named(target)
        }
    }

    /// Sets the name.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    /// Sets the node.
    #[must_use]
    pub fn on(self, node: &str) -> Self {
        Self { node: node.to_owned(), ..self }
    }

    /// Returns the JSON, without a line feed.
    #[must_use]
    pub fn to_line(&self) -> String {
        json(self)
    }

    pub(crate) fn parse(line: &[u8]) -> Result<Self, String> {
        let example = r#"send one line such as {"v":1,"get":"status"}"#;
        let request = Self::from_json(&String::from_utf8_lossy(line))
            .map_err(|why| format!("{example}: {why}"))?;
        let is_unknown = |kind: &String| !Self::EVENT_KINDS.contains(&kind.as_str());
        Err(if request.v != VERSION {
            format!("this node knows only version {VERSION}; {example}")
        } else if request.change.is_empty() && !Self::KINDS.contains(&request.get.as_str()) {
            format!("`get` must be one of {}", Self::KINDS.join(", "))
        } else if !["", "waiting", "rate", "stuck"].contains(&request.by.as_str()) {
            "`by` must be waiting, rate or stuck".to_owned()
        } else if request.kinds.iter().any(is_unknown) {
            format!("the kinds of events are {}", Self::EVENT_KINDS.join(", "))
        } else if request.name.len() + request.node.len() + request.successor.len() > 1024 {
            "the name has more than 1,024 bytes; its beginning is enough".to_owned()
        } else if ["retry", "discard"].contains(&&*request.change) && Remedy::of(&request).is_none()
        {
            "`letter` must be the id of a dead letter, or all".to_owned()
        } else if KEY_CHANGES.contains(&&*request.change) && Remedy::of(&request).is_none() {
            "the change needs the `key` of an actor, and `cancel_mail` also an id or all as `letter`".to_owned()
        } else if request.key.len() > 2048 || request.key.contains('\0') {
            "the key is too long, or contains the character NUL".to_owned()
        } else if request.letter.len() + request.page.len() > 64 {
            "the page or the id has more than 64 bytes".to_owned()
        } else if request.reason.len() > if request.change == "refuse" { 2048 } else { 0 } {
            "only a refusal takes a reason, of at most 2 KiB".to_owned()
        } else {
            return Ok(request);
        })
    }

    /// Reads a JSON object, which a person may have written. Of a repeated key, the last value counts.
    fn from_json(text: &str) -> serde_json::Result<Self> {
        // The derived reader would take a list as the fields in the order of their declaration.
        if text.trim_start().starts_with('[') {
            return Err(Error::invalid_type(Unexpected::Seq, &"an object"));
        }
        // It also refuses a repeated key, which a `Value` has only once.
        let through_value = || serde_json::from_str(text).and_then(serde_json::from_value);
        serde_json::from_str(text).or_else(|why| through_value().map_err(|_| why))
    }

    /// Returns the number of rows that a table may have.
    pub(crate) fn rows_max(&self) -> usize {
        match self.all {
            true => 1000,
            false if self.get == "actors" && !self.name.is_empty() => 200,
            false => 100,
        }
    }
}
