//! The message that begins a turn, with the settings for that turn.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;

use crate::model::attachment::{self, ATTACHED_BYTES_MAX};
use crate::text::matches;
use crate::{Attachment, Budget, ChatMessage, Labels, Spent, ToolChoice};

pub(crate) const TEXT_BYTES_MAX: usize = 1 << 20;
const HISTORY_BYTES_MAX: usize = 8 << 20;

/// The first character of an id that no caller knows, so that a session need not remember it.
pub(crate) const UNREPEATABLE: char = '\u{1}';

/// Maximum number of earlier messages and of their calls.
const HISTORY_MAX: usize = 4096;

/// A message to an agent. Every text converts into one.
///
/// ```
/// use umbel::agents::{Prompt, ToolChoice};
///
/// let prompt = Prompt::new("Where is order 7?")
///     .id("question-1")
///     .instructions("Today is Monday. The customer is Ada.")
///     .tools(["find_*"])
///     .tool_choice(ToolChoice::Required)
///     .temperature(0.0);
/// ```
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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) attachments: Vec<Attachment>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) history: Vec<ChatMessage>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) instructions: String,
    /// The patterns of the tools that the turn is restricted to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tools: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tool_choice: Option<ToolChoice>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) temperature: Option<f64>,
    /// Number of the first attachments that belong to earlier messages of a chat.
    #[serde(skip)]
    pub(crate) earlier_files: usize,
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
    /// A repetition joins the turn, or gets its outcome if it is among the agent's last 32. For the 1,024 turns
    /// before those, it fails with [`Forgotten`](crate::AgentError::Forgotten). The turn continues
    /// when its caller goes away. The last 64 outcomes that came after 25 s or after a restart are kept too.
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

    /// Lowers the budget for this turn. A second call can only lower it further.
    #[must_use]
    pub fn budget(self, budget: Budget) -> Self {
        let budget = self.budget.map_or(budget, |earlier| earlier.within(budget));
        Self { budget: Some(budget), ..self }
    }

    /// Adds an image or a file. Those of one prompt may have 8 MiB together.
    #[must_use]
    pub fn attach(mut self, attachment: Attachment) -> Self {
        self.attachments.push(attachment);
        self
    }

    /// Puts earlier messages into the session, just before this one. They may have 8 MiB, and number 4,096 with
    /// their tool calls.
    ///
    /// The agent never executes those calls. A system message among them becomes a user message.
    #[must_use]
    pub fn after(self, messages: impl IntoIterator<Item = ChatMessage>) -> Self {
        Self { history: messages.into_iter().collect(), ..self }
    }

    /// Adds to the kind's instructions for this turn. The model trusts them, so keep the words of outsiders out.
    #[must_use]
    pub fn instructions(self, text: impl Into<String>) -> Self {
        Self { instructions: text.into(), ..self }
    }

    /// Restricts this turn to those of the kind's tools that match a pattern, such as `files.read_*`.
    ///
    /// A second call can only restrict it further: a pattern stays if one of the other call covers it. Patterns that
    /// overlap only in part, such as `files.*` and `*.read`, leave no tool.
    #[must_use]
    pub fn tools(self, patterns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut patterns: Vec<String> = patterns.into_iter().map(Into::into).collect();
        if let Some(earlier) = &self.tools {
            patterns = covered_by_both(earlier, &patterns);
        }
        Self { tools: Some(patterns), ..self }
    }

    /// Forbids all tools in this turn, or demands a call in the model's first answer.
    #[must_use]
    pub fn tool_choice(self, choice: ToolChoice) -> Self {
        Self { tool_choice: Some(choice), ..self }
    }

    /// Sets the model's temperature for this turn.
    #[must_use]
    pub fn temperature(self, temperature: f64) -> Self {
        Self { temperature: Some(temperature).filter(|it| it.is_finite()), ..self }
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
        if self.id.is_empty() { self.id(crate::trail::digest::random::<8>()) } else { self }
    }

    pub(crate) fn is_too_large(&self) -> bool {
        let patterns = self.tools.iter().flatten().map(|it| 1 + it.len()).sum::<usize>();
        let calls =
            |it: &ChatMessage| if let ChatMessage::Assistant(it) = it { it.calls.len() } else { 0 };
        self.text.len().max(self.instructions.len() + patterns) > TEXT_BYTES_MAX
            || self.id.len() > 128
            || attachment::bytes(&self.attachments) > ATTACHED_BYTES_MAX
            || self.history.iter().map(ChatMessage::bytes).sum::<usize>() > HISTORY_BYTES_MAX
            || self.history.len() + self.history.iter().map(calls).sum::<usize>() > HISTORY_MAX
    }

    pub(crate) fn offers(&self, tool: &str) -> bool {
        self.tools.as_ref().is_none_or(|all| all.iter().any(|it| matches(it, tool)))
    }
}

impl<T: Into<String>> From<T> for Prompt {
    fn from(text: T) -> Self {
        Self::new(text)
    }
}

/// Returns the patterns of either list whose tools both lists allow.
fn covered_by_both(first: &[String], second: &[String]) -> Vec<String> {
    let covers = |list: &[String], pattern: &str| list.iter().any(|wider| matches(wider, pattern));
    let all: BTreeSet<_> = first.iter().chain(second).collect();
    all.into_iter().filter(|it| covers(first, it) && covers(second, it)).cloned().collect()
}
