//! The server's side of the chat protocol.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::models::chat::FILES_FOLLOW;
use crate::models::conversation::{JOINT, NO_ANSWER};
use crate::{Answer, Attachment, ChatMessage, Finish, ModelRequest, Tool, ToolCall, ToolChoice};

/// Reads a request, and undoes the client's changes for alternating roles, because a script counts messages.
pub(super) fn request(body: &Value) -> ModelRequest {
    let tool = |it: &Value| {
        let (name, description) = (string(&it["name"]), string(&it["description"]));
        Arc::new(Tool::new(&name, &description, it["parameters"].clone()))
    };
    let limit = body["max_tokens"].as_u64().or(body["max_completion_tokens"].as_u64());
    let mut request = ModelRequest {
        tools: listed(&body["tools"]).map(|it| tool(&it["function"])).collect(),
        schema: body.pointer("/response_format/json_schema/schema").cloned(),
        output_tokens_max: limit.unwrap_or_default(),
        tool_choice: match body["tool_choice"].as_str() {
            Some("none") => ToolChoice::None,
            Some("required") => ToolChoice::Required,
            _ => ToolChoice::Auto,
        },
        temperature: body["temperature"].as_f64(),
        ..ModelRequest::default()
    };
    listed(&body["messages"]).for_each(|it| add(&mut request, it));
    request
}

fn add(request: &mut ModelRequest, message: &Value) {
    let (all, content) = (&mut request.messages, &message["content"]);
    let text = string(content.pointer("/0/text").unwrap_or(content));
    match message["role"].as_str() {
        Some("system") => all.push(ChatMessage::System(text)),
        Some("tool") => all.push(ChatMessage::Tool { id: string(&message["tool_call_id"]), text }),
        Some("assistant") => all.push(ChatMessage::Assistant(Answer {
            calls: listed(&message["tool_calls"]).map(call).collect(),
            reasoning: string(&message["reasoning_content"]),
            ..Answer::text(text)
        })),
        _ => {
            let filler = match all.as_slice() {
                [.., ChatMessage::Tool { .. }, last] => {
                    [FILES_FOLLOW, NO_ANSWER].into_iter().find(|it| *it == last.text())
                }
                _ => None,
            };
            if filler.is_some() {
                all.pop();
            }
            if filler != Some(FILES_FOLLOW) {
                all.extend(text.split(JOINT).map(|it| ChatMessage::User(it.into())));
            }
            let files: Vec<_> = listed(content).filter_map(file).collect();
            if !files.is_empty() {
                request.attachments.insert(all.len() - 1, files);
            }
        }
    }
}

fn call(call: &Value) -> ToolCall {
    ToolCall {
        id: string(&call["id"]),
        name: string(&call["function"]["name"]),
        arguments: string(&call["function"]["arguments"]),
    }
}

fn file(part: &Value) -> Option<Attachment> {
    if let Some(audio) = part.get("input_audio") {
        let media_type = format!("audio/{}", audio["format"].as_str()?);
        return Attachment::from_base64(&media_type, audio["data"].as_str()?);
    }
    let url = part["image_url"]["url"].as_str().or(part["file"]["file_data"].as_str())?;
    let (media_type, data) = url.strip_prefix("data:")?.split_once(";base64,")?;
    Some(Attachment::from_base64(media_type, data)?.named(&string(&part["file"]["filename"])))
}

/// Returns the data of an answer's events.
pub(super) fn events(request: &ModelRequest, answer: &Answer) -> Vec<String> {
    let reasoning = Some(&answer.reasoning).filter(|it| !it.is_empty());
    let reasoning = reasoning.map(|it| json!({ "reasoning_content": it }));
    let words = answer.text.split_inclusive(' ').map(|word| json!({ "content": word }));
    let calls = answer.calls.iter().enumerate().map(|(index, it)| {
        let function = json!({ "name": it.name, "arguments": it.arguments });
        json!({ "tool_calls": [{ "index": index, "id": it.id, "function": function }] })
    });
    let reason = match answer.finish {
        Finish::Complete => "stop",
        Finish::Length => "length",
        Finish::Refused => "content_filter",
    };
    let (input, output) = answer.usage.map_or_else(
        || {
            let messages =
                ModelRequest { messages: request.messages.clone(), ..Default::default() };
            (messages.bytes() as u64 / 4, answer.bytes() as u64 / 4)
        },
        |it| (it.input, it.output),
    );
    let cached = answer.cached();
    let details = json!({ "cached_tokens": cached.read, "cache_write_tokens": cached.written });
    let usage = json!({ "prompt_tokens": input, "prompt_tokens_details": details, "completion_tokens": output });
    let last = json!({ "choices": [{ "delta": {}, "finish_reason": reason }], "usage": usage });
    let deltas = reasoning.into_iter().chain(words).chain(calls);
    let deltas = deltas.map(|delta| json!({ "choices": [{ "delta": delta }] }));
    deltas.chain([last]).map(|it| it.to_string()).chain(["[DONE]".into()]).collect()
}

pub(super) fn aborted() -> String {
    json!({ "choices": [{ "delta": {}, "finish_reason": "error" }] }).to_string()
}

pub(super) fn overloaded() -> Value {
    json!({ "error": { "type": "overloaded_error", "message": "an injected fault" } })
}

fn listed(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn string(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
