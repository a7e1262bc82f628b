//! The beginning and the end of a turn.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;

use crate::{Budget, Labels, Limit, Spent};

/// A message to an agent. Every text converts into one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Prompt {
    pub(crate) id: String,
    pub(crate) text: String,
    pub(crate) by: Option<String>,
    pub(crate) labels: Labels,
    #[serde(default)]
    pub(crate) tags: BTreeSet<String>,
    pub(crate) budget: Option<Budget>,
    pub(crate) schema: Option<Value>,
    /// The agent that has sent this message, as `kind/key`. Only the runtime sets it.
    pub(crate) sender: Option<String>,
    pub(crate) topic: Option<String>,
    /// Number of agents between a caller and this message.
    pub(crate) hops: u8,
    #[serde(skip)]
    pub(crate) tether: Option<Tether>,
}

/// The channel by which a delegate reports what it has spent. The parent closes it to stop the delegate.
pub(crate) type Tether = watch::Sender<Spent>;

impl Prompt {
    /// Creates a message.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// Sets an id, which makes it safe to repeat the message, also after a crash.
    ///
    /// A repetition joins the turn, or gets its outcome if it is among the agent's last 16. The turn
    /// continues when its caller goes away.
    #[must_use]
    pub fn id(self, id: impl Into<String>) -> Self {
        Self { id: id.into(), ..self }
    }

    /// Names the requester. The trail marks each approval that this person grants in the turn.
    #[must_use]
    pub fn by(self, name: impl Into<String>) -> Self {
        Self { by: Some(name.into()), ..self }
    }

    /// Adds a label, which the session takes on.
    #[must_use]
    pub fn label(mut self, label: &str) -> Self {
        self.labels.insert(label.into());
        self
    }

    /// Adds a tag. The turn recalls only notes with all its tags, and passes them to its notes, tasks and messages.
    #[must_use]
    pub fn tag(mut self, tag: &str) -> Self {
        self.tags.insert(tag.into());
        self
    }

    /// Lowers the budget for this turn.
    #[must_use]
    pub fn budget(self, budget: Budget) -> Self {
        Self { budget: Some(budget), ..self }
    }

    /// Returns the id.
    #[doc(hidden)]
    pub fn identity(&self) -> &str {
        &self.id
    }

    /// Sets a random id, unless the prompt has one.
    #[must_use]
    #[doc(hidden)]
    pub fn identified(self) -> Self {
        if self.id.is_empty() {
            self.id(umbel_trail::__private::digest::random::<8>())
        } else {
            self
        }
    }
}

impl<T: Into<String>> From<T> for Prompt {
    fn from(text: T) -> Self {
        Self::new(text)
    }
}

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
    /// The sources of the notes that the model was given.
    pub sources: Vec<String>,
    /// The labels of the session.
    pub labels: Labels,
    /// The tools that failed, and the parts of the memory that were unavailable; at most 32.
    pub warnings: Vec<String>,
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
