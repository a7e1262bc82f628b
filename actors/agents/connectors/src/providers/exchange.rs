//! One call of a model through rig, and its answer in Umbel's form.

use futures_util::StreamExt;
use rig_core::completion::{CompletionResponse, FinishReason};
use rig_core::message::{self, AssistantContent, AssistantMessage};
use rig_core::streaming::{Item, PartKind, StreamEvent};
use rig_core::{Model, ProviderError};
use serde_json::json;
use umbel_agents::models::__private::{Conversation, Endpoint, Progress};
use umbel_agents::{Answer, CachedTokens, Finish, ModelError, TextSink, ToolCall, Usage};

use crate::providers::api::Api;
use crate::providers::relay::Relay;
use crate::providers::request::{parameters, request, text_of};

pub(crate) async fn exchange<A: Api>(
    endpoint: &Endpoint,
    conversation: &Conversation,
    sink: TextSink<'_>,
) -> Result<Answer, ModelError> {
    let (progress, (mut parameters, limit)) = (Progress::default(), parameters::<A>(conversation));
    let removed = parameters.iter().filter(|it| it.1.is_null()).map(|it| it.0.clone()).collect();
    parameters.retain(|_, it| !it.is_null());
    let mut request = request::<A>(conversation)?;
    (request.max_tokens, request.additional_params) = (Some(limit), Some(parameters.into()));
    let path = A::path(conversation);
    let relay = Relay { endpoint: endpoint.clone(), path, removed, progress: progress.clone() };
    // The endpoint has the user's limits on time. rig's own would end each silence after five minutes.
    let stream = Model::new(A::wire(conversation), relay).with_idle_timeout(None).stream(request);
    let mut stream = stream.map_err(|why| ModelError::NotSent(why.to_string()))?;
    let (mut bytes, mut calls) = (0, 0);
    while let Some(item) = stream.next().await {
        match item {
            Ok(Item::Event(StreamEvent::Text { text, .. })) => {
                bytes += text.len();
                sink(&text);
            }
            Ok(Item::Event(
                StreamEvent::Reasoning { text, .. } | StreamEvent::Arguments { json: text, .. },
            )) => bytes += text.len(),
            Ok(Item::Event(StreamEvent::Start { kind: PartKind::ToolCall, .. })) => calls += 1,
            Ok(_) => {}
            Err(why) => return failure(&why, &progress),
        }
        progress.report(bytes, calls)?;
    }
    match stream.finish().await {
        Ok(response) => answer(response, A::OPAQUE, &progress),
        Err(why) => failure(&why, &progress),
    }
}

/// Returns the meaning of a finish reason that only some providers have.
fn finish_of(code: &str, progress: &Progress) -> Result<Finish, ModelError> {
    let text = format!("the finish reason is {code:.60}");
    match code {
        "RECITATION" | "IMAGE_RECITATION" => Ok(Finish::Refused),
        // The chat protocol.
        "abort" | "aborted" | "error" | "insufficient_system_resource" | "network_error" | "server_error"
        // Responses.
        | "cancelled" | "failed" | "in_progress" | "incomplete" | "queued"
        // Gemini.
        | "MALFORMED_FUNCTION_CALL" | "MALFORMED_RESPONSE" | "OTHER" | "UNEXPECTED_TOOL_CALL" => {
            Err(progress.aborted(text))
        }
        // A repetition would only cost more.
        _ => Err(ModelError::Unreadable(text)),
    }
}

fn answer(
    response: CompletionResponse,
    opaque: &str,
    progress: &Progress,
) -> Result<Answer, ModelError> {
    let finish = match response.finish_reason() {
        _ if response.choice.iter().any(is_refusal) => Finish::Refused,
        None | Some(FinishReason::Stop | FinishReason::ToolCalls) => Finish::Complete,
        Some(FinishReason::Length) => Finish::Length,
        Some(FinishReason::ContentFilter) => Finish::Refused,
        Some(FinishReason::Other(code)) => finish_of(&code, progress)?,
        Some(other) => return Err(progress.aborted(format!("the finish reason is {other:?}"))),
    };
    let input = response.usage.input_tokens.filter(|it| *it > 0);
    let cached = CachedTokens::new(
        response.usage.cached_input_tokens.unwrap_or(0),
        response.usage.cache_creation_input_tokens.unwrap_or(0),
    );
    let mut answer = Answer {
        text: text_of(&response.choice),
        calls: response.tool_calls().map(call).collect(),
        reasoning: response.reasoning(),
        finish,
        usage: input
            .zip(response.usage.output_tokens)
            .map(|(input, output)| Usage { input, output }),
        ..Answer::default()
    };
    let message = json!(AssistantMessage::new(response.choice).with_origin(response.origin));
    // Signatures count toward the answer's bound, because the journal stores them.
    progress.report(message.to_string().len(), answer.calls.len())?;
    answer.opaque.insert(opaque.into(), message);
    Ok(answer.with_cached(cached))
}

/// Returns true for a refusal of the Responses API, which rig reads as a text.
fn is_refusal(block: &AssistantContent) -> bool {
    let parts = block.native_item().and_then(|it| it["content"].as_array());
    parts.is_some_and(|all| all.iter().any(|it| it["type"] == "refusal"))
}

fn call(call: &message::ToolCall) -> ToolCall {
    let id = call.id.provider().map(|it| it.as_str()).filter(|it| it.len() <= 256);
    // rig mends broken arguments by a guess. The tool must not run with those.
    let arguments = call.function.invalid_arguments.clone();
    ToolCall {
        id: id.unwrap_or_default().into(),
        name: call.function.name.to_string(),
        arguments: arguments.unwrap_or_else(|| call.function.arguments_value().to_string()),
    }
}

fn failure(why: &ProviderError, progress: &Progress) -> Result<Answer, ModelError> {
    Err(match why {
        ProviderError::Request(why) => match why.downcast_ref::<ModelError>() {
            Some(relayed) => relayed.clone(),
            None => ModelError::NotSent(why.to_string()),
        },
        // Gemini blocks a prompt in this way.
        ProviderError::ProviderResponse(it) if it.refusal => {
            return Ok(Answer { finish: Finish::Refused, ..Answer::default() });
        }
        ProviderError::Truncated => progress.cut(),
        other => ModelError::Unreadable(format!("{:.500}", other.to_string())),
    })
}
