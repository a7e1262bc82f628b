//! Gemini's API `generateContent`.

use std::time::Duration;

use rig_core::providers::gemini::{GeminiConfig, completion};
use serde_json::{Map, Value};
use umbel_agents::models::__private::{Conversation, Endpoint};
use umbel_agents::models::{Client, Protocol};
use umbel_agents::{Answer, BoxFuture, ModelError, TextSink};

use crate::providers::api::Api;
use crate::providers::exchange::exchange;

/// A model behind Gemini's own API, whose URL is `https://generativelanguage.googleapis.com/v1beta`.
///
/// [`Client`] has the settings. The parameter `generationConfig` is merged with the client's own fields. Gemini
/// caches the beginning of a conversation by itself.
///
/// The default of `silence_max` is five minutes, because the server is silent while the model writes a call.
pub type Gemini = Client<GenerateContent>;

/// The protocol of [`Gemini`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct GenerateContent;

impl Protocol for GenerateContent {
    const PROVIDER: &str = "gcp.gemini";
    const KEY_HEADER: &str = "x-goog-api-key";
    const SILENCE_MAX: Duration = Duration::from_secs(300);

    fn call<'a>(
        endpoint: &'a Endpoint,
        conversation: &'a Conversation,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(exchange::<Self>(endpoint, conversation, text))
    }
}

impl Api for GenerateContent {
    type Wire = completion::GenerateContent;
    const OPAQUE: &str = "gemini/1";
    const LIMIT: &str = "/generationConfig/maxOutputTokens";

    fn wire(conversation: &Conversation) -> Self::Wire {
        let model = Self::bare_name(model(conversation));
        completion::GenerateContent::new(GeminiConfig::new(""), model)
    }

    fn bare_name(model: &str) -> &str {
        // rig refuses a gateway's name such as `google/gemini-3-pro:fast`. The path keeps all of it.
        let model = model.rsplit_once('/').map_or(model, |(_, last)| last);
        model.split_once(':').map_or(model, |(first, _)| first)
    }

    fn path(conversation: &Conversation) -> String {
        format!("models/{}:streamGenerateContent?alt=sse", model(conversation))
    }

    fn adjust(parameters: &mut Map<String, Value>, conversation: &Conversation, _: u64) {
        let own = parameters.get_mut("generationConfig").and_then(|it| it.get_mut("temperature"));
        if let (Some(own), Some(temperature)) = (own, conversation.temperature()) {
            *own = temperature.into();
        }
    }
}

/// Returns the model's name without the prefix that Gemini's list of models has.
fn model(conversation: &Conversation) -> &str {
    conversation.model.trim_start_matches("models/")
}
