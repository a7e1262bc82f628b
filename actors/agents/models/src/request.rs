//! Requests in the form that strict servers accept.

use serde_json::{Map, Value, json};
use umbel_agents::__private::digest;
use umbel_agents::{ChatMessage, ModelRequest, ToolCall};

pub(crate) fn chat(model: &str, request: &ModelRequest, parameters: &Map<String, Value>) -> Value {
    let messages: Vec<_> = request.messages.iter().map(message).collect();
    let mut body = json!({ "model": model, "messages": messages, "stream": true });
    body["stream_options"] = json!({ "include_usage": true });
    if !request.tools.is_empty() {
        let tools = request.tools.iter().map(|it| {
            let (name, schema) = (wire_name(&it.name), reduced(&it.schema));
            let function =
                json!({ "name": name, "description": it.description, "parameters": schema });
            json!({ "type": "function", "function": function })
        });
        body["tools"] = tools.collect();
    }
    if let Some(schema) = &request.schema {
        let schema = json!({ "name": "answer", "schema": reduced(schema) });
        body["response_format"] = json!({ "type": "json_schema", "json_schema": schema });
    }
    let fields = body.as_object_mut().expect("the body is an object");
    fields.extend(parameters.clone());
    fields.retain(|_, value| !value.is_null());
    let limit =
        Some("max_completion_tokens").filter(|it| fields.contains_key(*it)).unwrap_or("max_tokens");
    body[limit] = body[limit].as_u64().unwrap_or(u64::MAX).min(request.output_tokens_max).into();
    body
}

fn message(message: &ChatMessage) -> Value {
    match message {
        ChatMessage::System(text) => json!({ "role": "system", "content": text }),
        ChatMessage::User(text) => json!({ "role": "user", "content": text }),
        ChatMessage::Tool { id, text } => {
            json!({ "role": "tool", "tool_call_id": id, "content": text })
        }
        ChatMessage::Assistant(answer) => {
            let mut message = json!({ "role": "assistant", "content": answer.text });
            if !answer.calls.is_empty() {
                message["tool_calls"] = answer.calls.iter().map(call).collect();
            } else if answer.text.is_empty() {
                message["content"] = "(no answer)".into();
            }
            if !answer.reasoning.is_empty() {
                message["reasoning_content"] = answer.reasoning.clone().into();
            }
            message
        }
    }
}

fn call(call: &ToolCall) -> Value {
    // Servers parse earlier calls. One with broken arguments would fail every later request.
    let is_object = serde_json::from_str::<Map<_, _>>(&call.arguments).is_ok();
    let (name, arguments) =
        (wire_name(&call.name), if is_object { &*call.arguments } else { "{}" });
    json!({ "id": call.id, "type": "function", "function": { "name": name, "arguments": arguments } })
}

/// Returns a name of 1 to 64 letters, digits, `_` and `-`. A digest keeps changed names apart.
pub(crate) fn wire_name(name: &str) -> String {
    let plain = name.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    match plain == name && (1..=64).contains(&name.len()) {
        true => plain,
        false => format!("{plain:.55}_{:.8}", digest::plain(name)),
    }
}

/// Removes the keywords that servers refuse. A property with such a name stays: its value is no text.
fn reduced(schema: &Value) -> Value {
    match schema {
        Value::Array(all) => all.iter().map(reduced).collect(),
        Value::Object(map) => {
            let kept = map.iter().filter(|(name, value)| {
                !(value.is_string() && ["$schema", "format", "title"].contains(&name.as_str()))
            });
            let is_data = |name: &str, value: &Value| {
                ["const", "default", "enum"].contains(&name) && value.get("type").is_none()
            };
            kept.map(|(name, it)| (name, if is_data(name, it) { it.clone() } else { reduced(it) }))
                .collect()
        }
        other => other.clone(),
    }
}
