//! Records, and queries for them.

use serde::{Deserialize, Serialize};

/// An action for the trail. A trail cannot forget, so an entry should have no personal data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// The random id of the agent.
    pub agent: String,
    /// The kind of the agent.
    pub kind: String,
    /// The action, such as `call`, `result`, `approval`, `model`, `turn` or `policy`.
    pub action: String,
    /// The tool, space or model.
    pub resource: String,
    /// The decision or result, such as `allowed`, `approved` or `denied`.
    pub decision: String,
    /// The reason for the decision.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The version of the policy.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub policy: String,
    /// The approver.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub by: String,
    /// The labels of the data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// The keyed digest of the arguments or the result.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// The arguments themselves, if a policy demands them.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub content: String,
    /// Number of tokens used.
    pub tokens: u64,
}

impl Entry {
    /// Creates an entry with the three fields that each one has.
    pub fn new(action: &str, resource: &str, decision: &str) -> Self {
        Self {
            action: action.into(),
            resource: resource.into(),
            decision: decision.into(),
            ..Self::default()
        }
    }
}

/// An entry in its place in the trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The position, from 1 on.
    pub number: u64,
    /// The writer's wall clock, since 1970.
    pub time_ms: u64,
    /// The action.
    pub entry: Entry,
}

/// A selection of records. A record must match each field that is set.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Query {
    /// The id of the agent.
    pub agent: Option<String>,
    /// The action.
    pub action: Option<String>,
    /// The resource.
    pub resource: Option<String>,
    /// The decision.
    pub decision: Option<String>,
    /// One of the labels.
    pub label: Option<String>,
    /// The first and the last number.
    pub numbers: Option<(u64, u64)>,
    /// The first and the last time.
    pub between_ms: Option<(u64, u64)>,
}

impl Query {
    pub(crate) fn matches(&self, Record { number, time_ms, entry }: &Record) -> bool {
        let is = |wanted: &Option<String>, found| wanted.as_ref().is_none_or(|it| it == found);
        let within =
            |range: Option<(u64, u64)>, at| range.is_none_or(|(a, b)| (a..=b).contains(at));
        is(&self.agent, &entry.agent)
            && is(&self.action, &entry.action)
            && is(&self.resource, &entry.resource)
            && is(&self.decision, &entry.decision)
            && self.label.as_ref().is_none_or(|label| entry.labels.contains(label))
            && within(self.numbers, number)
            && within(self.between_ms, time_ms)
    }
}

impl Record {
    /// Returns the record as a line of a segment.
    pub(crate) fn line(&self) -> String {
        serde_json::to_string(self).expect("a record is JSON") + "\n"
    }
}
