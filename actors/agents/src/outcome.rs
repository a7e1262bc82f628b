//! The end of a turn.

use serde::{Deserialize, Serialize};

use crate::{CachedTokens, Labels, Limit, Spent, Usage};

/// The result of a turn.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcome {
    /// The final answer. Empty if the model gave none.
    pub text: String,
    /// The reason why the turn ended.
    pub end: End,
    /// The amounts used.
    pub spent: Spent,
    /// The input and output tokens of the model's answers. `spent` also has summaries, failed calls and delegates.
    #[serde(default)]
    pub usage: Usage,
    /// The sources of the notes that the model was given.
    pub sources: Vec<String>,
    /// The labels of the session.
    pub labels: Labels,
    /// The tools that failed, the parts of the memory that were unavailable, and other losses; at most 32.
    pub warnings: Vec<String>,
    /// The cached tokens among `usage.input`.
    #[serde(default)]
    pub cached: CachedTokens,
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
