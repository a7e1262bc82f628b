//! Language models: their interface, their requests and answers, and a script for tests.

// This folder also has the data that a model reads, which are attachments and the descriptions and results of tools.
// `pool` spreads the calls over a model's servers.

pub(crate) mod attachment;
pub(crate) mod attempt;
mod cached;
pub(crate) mod declared;
pub(crate) mod description;
mod error;
pub(crate) mod output;
pub(crate) mod pool;
mod script;

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::attempt::SINGLE_ATTEMPT;
pub use self::cached::CachedTokens;
pub use self::error::ModelError;
pub use self::script::Script;
use crate::policy::budget::Cost;
use crate::{Attachment, BoxFuture, Tool};

/// A language model. The module `models` has a client for servers, and [`Script`] is for tests.
pub trait Model: Send + Sync + 'static {
    /// Returns the model's answer, and passes its text to `text` as it arrives. A drop ends the call.
    ///
    /// Up to its first wait, the call runs in the span `chat`. Later spans must name that one as their parent.
    ///
    /// # Errors
    /// Returns the [`ModelError`] that states whether tokens may have been used. The agent charges its budget
    /// accordingly.
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>>;

    /// Does the same as [`call`](Self::call), but makes one attempt only. Agents use this method, because they
    /// repeat a call themselves, and may choose another server.
    ///
    /// The default runs `call`, and Umbel's clients within that future make one attempt. So a wrapper of a client
    /// needs only `call`. Implement this method if your own `call` repeats.
    ///
    /// # Errors
    /// Returns the errors of [`call`](Self::call).
    fn call_once<'a>(
        &'a self,
        request: &'a ModelRequest,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(SINGLE_ATTEMPT.scope((), self.call(request, text)))
    }

    /// Returns the model's limits and prices.
    fn about(&self) -> About;

    /// Returns the name of the provider or its protocol, such as `openai`, for the attribute `gen_ai.provider.name`.
    fn provider(&self) -> &str {
        "unknown"
    }
}

/// The receiver of streamed text.
pub type TextSink<'a> = &'a (dyn Fn(&str) + Send + Sync);

/// A model that turns texts into vectors.
pub trait Embedder: Send + Sync + 'static {
    /// Returns the model's name. Vectors of different models are never compared.
    fn name(&self) -> &str;

    /// Returns one vector for each text.
    ///
    /// # Errors
    /// Returns an error if the model is unreachable, refuses, or gives no valid answer.
    fn embed<'a>(&'a self, texts: &'a [String])
    -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>>;
}

/// The limits and prices of a model.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct About {
    /// The name of the model.
    pub name: String,
    /// Size of the context window. Default: 32,768.
    pub window_tokens: u64,
    /// Maximum length of an answer. Default: 4,096.
    pub output_tokens_max: u64,
    /// Maximum number of concurrent calls. Default: 64.
    pub calls_max: usize,
    /// Maximum number of calls that this node begins in a minute. Default: no limit.
    pub calls_per_minute: Option<u32>,
    /// Maximum tokens of the calls that this node begins in a minute. Default: no limit.
    pub tokens_per_minute: Option<u32>,
    /// Price of a million input tokens. Default: 0.
    pub input_price: f64,
    /// Price of a million output tokens. Default: 0.
    pub output_price: f64,
    /// The basis of estimates. Default: 4.
    pub bytes_per_token: f64,
}

impl Default for About {
    fn default() -> Self {
        Self {
            name: String::new(),
            window_tokens: 32_768,
            output_tokens_max: 4096,
            calls_max: 64,
            calls_per_minute: None,
            tokens_per_minute: None,
            input_price: 0.0,
            output_price: 0.0,
            bytes_per_token: 4.0,
        }
    }
}

impl About {
    pub(crate) fn tokens(&self, bytes: usize) -> u64 {
        (bytes as f64 / self.bytes_per_token).ceil() as u64
    }

    pub(crate) fn cost(&self, Usage { input, output }: Usage) -> Cost {
        let micros = input as f64 * self.input_price + output as f64 * self.output_price;
        Cost(input.saturating_add(output), micros.ceil() as u64)
    }
}

/// The input of a model.
#[derive(Clone, Debug, Default)]
pub struct ModelRequest {
    /// The conversation. Each tool call in it has exactly one result.
    pub messages: Vec<ChatMessage>,
    /// The tools that the model may call.
    pub tools: Vec<Arc<Tool>>,
    /// The JSON schema that this answer must follow. Its root is an object, and the model may then call no tool.
    pub schema: Option<Value>,
    /// Maximum length of the answer.
    pub output_tokens_max: u64,
    /// The images and files of user messages and of tool results, by the index of their message.
    pub attachments: BTreeMap<usize, Vec<Attachment>>,
    /// The tools that this answer may or must call.
    pub tool_choice: ToolChoice,
    /// The temperature, if the turn replaces that of the model.
    pub temperature: Option<f64>,
}

/// The freedom of a model to call tools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ToolChoice {
    /// The model decides.
    #[default]
    Auto,
    /// The model must call no tool.
    None,
    /// The model must call some tool.
    Required,
    /// The model must call the tool with this name.
    Named(String),
}

impl ModelRequest {
    /// Returns the approximate size, from which tokens are estimated.
    pub fn bytes(&self) -> usize {
        self.messages.iter().map(ChatMessage::bytes).sum::<usize>()
            + self.attachments.values().flatten().map(Attachment::weight).sum::<usize>()
            + self.tools.iter().map(|it| it.bytes()).sum::<usize>()
            + self.schema.as_ref().map_or(0, |it| it.to_string().len())
    }
}

/// A message of a conversation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Message", rename_all = "snake_case")]
pub enum ChatMessage {
    /// The instructions.
    System(String),
    /// A message to the agent.
    User(String),
    /// An answer of the model.
    Assistant(Answer),
    /// The result of a tool call.
    Tool {
        /// The id of the call.
        id: String,
        /// The result.
        text: String,
    },
}

impl ChatMessage {
    /// Returns the text.
    pub fn text(&self) -> &str {
        let (Self::System(text)
        | Self::User(text)
        | Self::Tool { text, .. }
        | Self::Assistant(Answer { text, .. })) = self;
        text
    }

    pub(crate) fn bytes(&self) -> usize {
        16 + if let Self::Assistant(answer) = self { answer.bytes() } else { self.text().len() }
    }
}

/// The output of a model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Answer {
    /// The text.
    pub text: String,
    /// The tools to call. Without any, the turn ends.
    pub calls: Vec<ToolCall>,
    /// The model's reasoning. It is stored, and goes back to the model, until the turn ends.
    #[serde(skip)]
    pub reasoning: String,
    /// The fields that the server wants back unchanged, such as signatures, by the name of their protocol. They
    /// are kept like the reasoning, and only a client of that protocol reads them.
    #[serde(skip)]
    pub opaque: BTreeMap<String, Value>,
    /// The reason why the model stopped.
    #[serde(skip)]
    pub finish: Finish,
    /// The server's count. Without one, the agent estimates.
    #[serde(skip)]
    pub usage: Option<Usage>,
}

impl Answer {
    /// Creates a final answer.
    pub fn text(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// Creates an answer that calls one tool, with arguments in JSON.
    pub fn call(name: &str, arguments: impl ToString) -> Self {
        let call =
            ToolCall { id: String::new(), name: name.into(), arguments: arguments.to_string() };
        Self { calls: vec![call], ..Self::default() }
    }

    /// Returns the approximate size, from which tokens are estimated.
    pub fn bytes(&self) -> usize {
        let calls = self.calls.iter().map(|it| it.name.len() + it.arguments.len());
        self.text.len() + self.reasoning.len() + calls.sum::<usize>()
    }
}

/// A model's request to call a tool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolCall {
    /// The id. The agent replaces one that is empty or not unique.
    pub id: String,
    /// The name of the tool.
    pub name: String,
    /// The arguments as the model wrote them.
    pub arguments: String,
}

/// The reason why a model stopped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Finish {
    /// The answer is complete.
    #[default]
    Complete,
    /// The answer has reached its maximum length.
    Length,
    /// The model or a filter has refused.
    Refused,
}

/// The tokens of one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Tokens of the request, with the [cached ones](CachedTokens).
    pub input: u64,
    /// Tokens of the answer.
    pub output: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, more: Self) {
        self.input = self.input.saturating_add(more.input);
        self.output = self.output.saturating_add(more.output);
    }
}
