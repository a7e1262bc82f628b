//! Anthropic's Messages API.

use rig_core::catalog::ModelFacts;
use rig_core::message::{AssistantContent, AssistantMessage};
use rig_core::providers::anthropic::wire::{self, AnthropicConfig, ToolInputStreaming};
use serde::Deserialize;
use serde_json::{Map, Value};
use umbel_agents::models::__private::{Concession, Conversation, Endpoint, Message};
use umbel_agents::models::{Client, Protocol};
use umbel_agents::{Answer, BoxFuture, ModelError, TextSink};

use crate::providers::api::Api;
use crate::providers::exchange::exchange;

/// The smallest `budget_tokens` that Anthropic accepts.
const THINKING_TOKENS_MIN: u64 = 1024;

/// A model behind Anthropic's Messages API, whose URL is `https://api.anthropic.com/v1`.
///
/// [`Client`] has the settings. The client marks the tools, the instructions and the conversation for the prompt
/// cache, unless the parameter `cache_control` is `null`.
///
/// The parameter `thinking` switches on reasoning. Its `budget_tokens` is lowered to fit the answer's limit. A call
/// has no such thinking if less than 1,024 tokens remain, if it must call a tool, or if its turn began without
/// thinking. Adaptive thinking goes with a forced tool, unless the server refuses that.
///
/// The default of `silence_max` is 30 s, because the server sends pings.
pub type Anthropic = Client<Messages>;

/// The protocol of [`Anthropic`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Messages;

impl Protocol for Messages {
    const PROVIDER: &str = "anthropic";
    const KEY_HEADER: &str = "x-api-key";
    const PAUSES_THINKING: bool = true;

    fn call<'a>(
        endpoint: &'a Endpoint,
        conversation: &'a Conversation,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(exchange::<Self>(endpoint, conversation, text))
    }
}

impl Api for Messages {
    type Wire = wire::Messages;
    const OPAQUE: &str = "anthropic/1";
    const LIMIT: &str = "/max_tokens";

    fn wire(conversation: &Conversation) -> Self::Wire {
        wire::Messages {
            provider: AnthropicConfig::new(""),
            model: conversation.model.clone(),
            default_max_tokens: None,
            prompt_caching: conversation.parameters.get("cache_control") != Some(&Value::Null),
            static_prefix_cache_ttl: None,
            strict_tools: false,
            // Otherwise the server is silent while the model writes a long argument.
            tool_input_streaming: ToolInputStreaming::Eager,
            facts: facts(&conversation.model),
        }
    }

    fn path(_: &Conversation) -> String {
        "messages".into()
    }

    fn adjust(parameters: &mut Map<String, Value>, conversation: &Conversation, limit: u64) {
        if conversation.is_forced() && conversation.concedes(Concession::NoForcedThinking) {
            parameters.remove("thinking");
        }
        let budget = parameters.get_mut("thinking").and_then(|it| it.get_mut("budget_tokens"));
        let Some(budget) = budget else { return };
        let tokens = budget.as_u64().unwrap_or_default().min(limit.saturating_sub(1));
        *budget = tokens.into();
        if tokens < THINKING_TOKENS_MIN
            || conversation.is_forced()
            || began_without_thinking(conversation)
        {
            parameters.remove("thinking");
        }
    }
}

/// Returns what rig knows of a model, also under a gateway's name such as `anthropic/claude-opus-5.5` or
/// `us.anthropic.claude-opus-5-5-v1:0`. rig itself finds neither.
fn facts(model: &str) -> ModelFacts {
    let name = model.rsplit_once("anthropic.").map_or(model, |(_, name)| name);
    let name = name.trim_start_matches("anthropic/");
    let name = name.split_once("-v1:").map_or(name, |(name, _)| name).replace('.', "-");
    let Some(mut spec) = ModelFacts::default().for_model("anthropic", &name).cloned() else {
        return ModelFacts::default();
    };
    spec.id = model.into();
    ModelFacts::new(spec)
}

/// Returns true if the first answer of the open turn goes back without thinking. `budget_tokens` demands such a block.
fn began_without_thinking(conversation: &Conversation) -> bool {
    let turn = conversation.messages.rsplit(|it| matches!(it, Message::User(_))).next();
    let Some([Message::Assistant(first), ..]) = turn else { return false };
    let stored =
        first.opaque.get(Messages::OPAQUE).and_then(|it| AssistantMessage::deserialize(it).ok());
    conversation.concedes(Concession::NoReasoning)
        || !matches!(
            stored.unwrap_or_default().content.first(),
            Some(AssistantContent::Reasoning(_))
        )
}
