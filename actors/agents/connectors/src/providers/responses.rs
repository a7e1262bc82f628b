//! OpenAI's Responses API.

use std::time::Duration;

use rig_core::providers::openai::OpenAIConfig;
use rig_core::providers::openai::responses_api::wire;
use serde_json::{Map, Value};
use umbel_agents::models::__private::{Concession, Conversation, Endpoint};
use umbel_agents::models::{Client, Protocol};
use umbel_agents::{Answer, BoxFuture, ModelError, TextSink};

use crate::providers::api::Api;
use crate::providers::exchange::exchange;

/// A model behind OpenAI's Responses API, whose URL is `https://api.openai.com/v1`.
///
/// [`Client`] has the settings. The server stores nothing, unless the parameter `store` is `true`. The reasoning
/// travels encrypted with the conversation instead. OpenAI caches the beginning of a conversation by itself.
///
/// The default of `silence_max` is five minutes, because the server is silent while the model reasons.
pub type OpenAiResponses = Client<Responses>;

/// The protocol of [`OpenAiResponses`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Responses;

impl Protocol for Responses {
    const PROVIDER: &str = "openai";
    const SILENCE_MAX: Duration = Duration::from_secs(300);

    fn call<'a>(
        endpoint: &'a Endpoint,
        conversation: &'a Conversation,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(exchange::<Self>(endpoint, conversation, text))
    }
}

impl Api for Responses {
    type Wire = wire::Responses;
    const OPAQUE: &str = "openai-responses/1";
    const LIMIT: &str = "/max_output_tokens";
    const LIMIT_MIN: u64 = 16;

    fn wire(conversation: &Conversation) -> Self::Wire {
        wire::Responses::new(OpenAIConfig::new(""), &conversation.model)
    }

    fn path(_: &Conversation) -> String {
        "responses".into()
    }

    fn adjust(parameters: &mut Map<String, Value>, conversation: &Conversation, _: u64) {
        parameters.entry("store").or_insert(false.into());
        if conversation.concedes(Concession::NoEncryption) {
            parameters.insert("include".into(), Value::Null);
        }
    }
}
