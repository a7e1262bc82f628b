//! The records of a session's journal.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::item::Started;
use crate::policy::budget::Cost;
use crate::{
    Answer, ApprovalRequest, Attachment, CachedTokens, End, Labels, Prompt, Recalled, Spent,
    ToolCall, Usage,
};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    Received(Box<Prompt>),
    Withdrawn(String),
    Suspended(bool),
    Trimmed(usize),
    Dated(u64),
    DayBegan(u64),
    Began,
    Noted(String, String),
    Rewritten(String),
    Recalled(Recalled),
    Steered(String),
    SteeringRead,
    ElapsedMs(u64),
    Reserved(Cost),
    Charged(Cost),
    /// The first items are kept for the transcript.
    Archived(usize),
    Summarised(usize, String),
    Answered(StoredAnswer),
    Held(usize, Box<ApprovalRequest>),
    Granted(usize),
    /// A call that has started must not be repeated.
    Refused(usize),
    ToolStarted(usize, Started),
    /// The only start of a call is taken back, because the call has certainly not run.
    Voided(usize),
    ToolFinished(usize, Result<String, String>),
    /// The outcome of a finished call is unknown.
    InDoubt(usize),
    /// The turn goes on without this tool.
    GaveUp(String),
    /// The images and files of a result.
    Attached(usize, Vec<Attachment>),
    Labelled(Labels),
    /// The session has only these labels, as before a call that was taken back.
    Relabelled(Labels),
    /// The amounts and the warnings that join the turn from elsewhere.
    Delegated(Spent, Vec<String>),
    Warned,
    Ending(End),
    Ended(End),
    /// The turn with this id was slow or interrupted.
    Delayed(String),
}

impl Change {
    /// Adds a warning to the outcome of the turn.
    pub(crate) fn warning(text: impl Into<String>) -> Self {
        Self::Delegated(Spent::default(), vec![text.into()])
    }
}

/// An [`Answer`] with the fields that its public form leaves out.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredAnswer {
    pub(super) text: String,
    pub(super) calls: Vec<ToolCall>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) reasoning: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) opaque: BTreeMap<String, Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) usage: Option<Usage>,
    #[serde(default, skip_serializing_if = "CachedTokens::is_zero")]
    pub(super) cached: CachedTokens,
    /// The items whose files the request for this answer has left out.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) refused: BTreeSet<usize>,
}

impl From<Answer> for StoredAnswer {
    fn from(answer: Answer) -> Self {
        let cached = answer.cached();
        let Answer { text, calls, reasoning, opaque, usage, .. } =
            answer.with_cached(CachedTokens::default());
        Self { text, calls, reasoning, opaque, usage, cached, refused: BTreeSet::new() }
    }
}
