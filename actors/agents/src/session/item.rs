//! The units of a conversation, as a session stores them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::attachment;
use crate::{Answer, ApprovalRequest, Attachment, ChatMessage, ToolCall};

/// A unit of the conversation. Calls and their results are one unit, so nothing can separate them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Item {
    User(String),
    /// A user message with images or files.
    Attached(String, Vec<Attachment>),
    Exchange {
        text: String,
        calls: Vec<Call>,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        reasoning: String,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        opaque: BTreeMap<String, Value>,
    },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Call {
    pub(crate) request: ToolCall,
    pub(crate) serial: u64,
    pub(crate) question: Option<Box<ApprovalRequest>>,
    pub(crate) grant: Option<Grant>,
    pub(crate) started: Option<Started>,
    pub(crate) attempts: u32,
    pub(crate) result: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_failed: bool,
    /// True if the call has ended without a known outcome.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_in_doubt: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) attachments: Vec<Attachment>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) policy: String,
    pub(crate) roles: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Started {
    pub(crate) idempotent: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) redact: Vec<String>,
}

impl Item {
    pub(crate) fn user(text: String, attachments: Vec<Attachment>) -> Self {
        if attachments.is_empty() { Self::User(text) } else { Self::Attached(text, attachments) }
    }

    pub(crate) fn is_user(&self) -> bool {
        !matches!(self, Self::Exchange { .. })
    }

    pub(crate) fn text(&self) -> &str {
        let (Self::User(text) | Self::Attached(text, _) | Self::Exchange { text, .. }) = self;
        text
    }

    pub(crate) fn calls(&self) -> &[Call] {
        if let Self::Exchange { calls, .. } = self { calls } else { &[] }
    }

    pub(crate) fn attachments(&self) -> impl Iterator<Item = &Attachment> {
        let own = if let Self::Attached(_, all) = self { &all[..] } else { &[] };
        own.iter().chain(self.calls().iter().flat_map(|it| &it.attachments))
    }

    /// Returns the messages with their attachments. `result` gives the text for the result of a call.
    pub(crate) fn messages(
        &self,
        result: impl Fn(&str, &str) -> String,
    ) -> Vec<(ChatMessage, Vec<Attachment>)> {
        let Self::Exchange { text, calls, reasoning, opaque } = self else {
            let attachments = self.attachments().cloned().collect();
            return vec![(ChatMessage::User(self.text().into()), attachments)];
        };
        let answer = Answer {
            calls: calls.iter().map(|it| it.request.clone()).collect(),
            reasoning: reasoning.clone(),
            opaque: opaque.clone(),
            ..Answer::text(text)
        };
        let results = calls.iter().map(|it| {
            let id = it.request.id.clone();
            let text = result(&id, it.result.as_deref().unwrap_or("[pending]"));
            (ChatMessage::Tool { id, text }, it.attachments.clone())
        });
        [(ChatMessage::Assistant(answer), Vec::new())].into_iter().chain(results).collect()
    }

    /// Returns the length of a text that costs as many tokens, if each result is cut to `result_max` bytes.
    pub(crate) fn shown_bytes(&self, result_max: usize) -> usize {
        self.text_bytes(result_max) + self.attachments().map(Attachment::weight).sum::<usize>()
    }

    /// Returns the approximate size in the journal.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.text_bytes(usize::MAX) + attachment::bytes(self.attachments())
    }

    fn text_bytes(&self, result_max: usize) -> usize {
        let call = |it: &Call| {
            32 + it.request.arguments.len()
                + it.result.as_ref().map_or(0, String::len).min(result_max)
        };
        let reasoning =
            if let Self::Exchange { reasoning, .. } = self { reasoning.len() } else { 0 };
        16 + self.text().len() + reasoning + self.calls().iter().map(call).sum::<usize>()
    }

    /// Removes the parts of an answer that only its own turn needs.
    pub(super) fn forget_reasoning(&mut self) {
        if let Self::Exchange { reasoning, opaque, .. } = self {
            (*reasoning, *opaque) = Default::default();
        }
    }
}
