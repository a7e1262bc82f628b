//! The end of a turn.

mod encoded;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{CachedTokens, Labels, Limit, Spent, Usage};

/// The result of a turn.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Outcome {
    /// The final answer. Empty if the model gave none.
    pub text: String,
    /// The reason why the turn ended.
    pub end: End,
    /// The amounts used.
    pub spent: Spent,
    /// The input and output tokens of the model's answers. `spent` also has summaries, failed calls and delegates.
    pub usage: Usage,
    /// The sources of the notes that the model was given.
    pub sources: Vec<String>,
    /// The labels of the session.
    pub labels: Labels,
    /// The tools that failed, the parts of the memory that were unavailable, and other losses; at most 32.
    pub warnings: Vec<String>,
    /// The cached tokens among `usage.input`.
    pub cached: CachedTokens,
    pub(crate) unavailable: BTreeSet<String>,
}

impl Outcome {
    /// Returns the tools of which this turn or a delegate has given up a call, because they stayed away or silent.
    ///
    /// Their work may be undone, although the model has answered. The prompt's id keeps this outcome, so a further
    /// attempt needs a new id.
    pub fn unavailable_tools(&self) -> BTreeSet<&str> {
        self.unavailable.iter().map(String::as_str).collect()
    }
}

/// The reason why a turn ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum End {
    /// The model has answered.
    Answered,
    /// The answer has reached its maximum length.
    Truncated,
    /// The model has refused to answer.
    Refused,
    /// The budget does not cover the next step.
    OutOfBudget(Limit),
    /// The model has repeated a mistake or a call, despite a warning.
    Looping,
    /// A caller has cancelled the turn.
    Cancelled,
    /// The model cannot be used.
    ModelFailed(String),
}

impl End {
    /// Returns the variant's name in snake case.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Answered => "answered",
            Self::Truncated => "truncated",
            Self::Refused => "refused",
            Self::OutOfBudget(_) => "out_of_budget",
            Self::Looping => "looping",
            Self::Cancelled => "cancelled",
            Self::ModelFailed(_) => "model_failed",
        }
    }
}
