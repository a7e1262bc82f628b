//! The chat protocol, with the strictest rules of its servers: OpenAI's fields, Mistral's roles and Gemini's signatures.

use axum::http::HeaderMap;
use serde_json::{Map, Value, json};
use umbel_agents::CachedTokens;

use crate::mock::*;
use crate::suite::{ask, hi};

pub(crate) struct Chat;

fn signature() -> Value {
    json!({ "google": { "thought_signature": "U0lHTg==" } })
}

impl Dialect for Chat {
    type Protocol = umbel_agents::models::Chat;
    const NAME: &str = "openai";
    const MODEL: &str = "gpt-5";
    const PATH: &str = "chat/completions";
    const KEY: (&str, &str) = ("authorization", "Bearer ");

    fn read(_: &HeaderMap, body: &Value) -> Result<Seen, String> {
        rule(
            body["max_tokens"].is_null(),
            "Unsupported parameter: 'max_tokens'. Use 'max_completion_tokens'.",
        )?;
        only(
            body,
            "model messages stream stream_options tools tool_choice response_format temperature max_completion_tokens",
        )?;
        rule(body["stream_options"]["include_usage"] == true, "the usage must be requested")?;
        rule(body["tool_choice"].is_null() || body["tools"].is_array(), "a choice needs tools")?;
        let functions = listed(&body["tools"]).iter().map(|it| &it["function"]);
        let mut seen = Seen {
            tools: functions
                .map(|it| tool(&it["name"], &it["parameters"]))
                .collect::<Result<_, _>>()?,
            choice: body["tool_choice"].as_str().unwrap_or("auto").into(),
            schema: body["response_format"]["json_schema"]["schema"].clone(),
            limit: body["max_completion_tokens"].as_u64().ok_or("the limit is missing")?,
            temperature: body["temperature"].as_f64(),
            ..Seen::default()
        };
        if let ([(name, _)], "required") = (&*seen.tools, &*seen.choice) {
            seen.choice = name.clone();
        }
        let (mut before, mut open) = ("start", Vec::new());
        for message in listed(&body["messages"]) {
            let role = message["role"].as_str().unwrap_or_default();
            let allowed = match before {
                "start" => "system user",
                "system" => "user",
                _ if !open.is_empty() => "tool",
                "assistant" => "user",
                _ => "assistant",
            };
            rule(allowed.contains(role), "roles must alternate")?;
            before = role;
            read_message(message, &mut open, &mut seen)?;
        }
        Ok(seen)
    }

    fn answer(text: &[&str], calls: &[(&str, Value)], end: Stop) -> Vec<Value> {
        let thought = calls.first().map(|_| json!({ "reasoning": THOUGHT }));
        let parts = calls.iter().enumerate().flat_map(|(index, (name, arguments))| {
            let mut head = json!({ "index": index, "id": format!("call_{index}"), "function": { "name": name } });
            if index == 0 {
                head["extra_content"] = signature();
            }
            let rest = json!({ "index": index, "function": { "arguments": arguments.to_string() } });
            [head, rest].map(|it| json!({ "tool_calls": [it] }))
        });
        let deltas =
            thought.into_iter().chain(text.iter().map(|it| json!({ "content": it }))).chain(parts);
        let reason = match end {
            Stop::Complete if calls.is_empty() => "stop",
            Stop::Complete => "tool_calls",
            Stop::Length => "length",
            Stop::Refused => "content_filter",
            Stop::Failed => "error",
        };
        let usage = json!({
            "prompt_tokens": 100, "prompt_tokens_details": { "cached_tokens": 60, "cache_write_tokens": 25 },
            "completion_tokens": 10, "completion_tokens_details": { "reasoning_tokens": 30 }, "total_tokens": 140,
        });
        let last = json!({ "choices": [{ "delta": {}, "finish_reason": reason }], "usage": usage });
        deltas.map(|it| json!({ "choices": [{ "delta": it }] })).chain([last]).collect()
    }

    fn whole() -> Value {
        let mut body = Self::answer(&[], &[], Stop::Complete).pop().unwrap();
        body["choices"][0] = json!({ "message": { "content": "Hi" }, "finish_reason": "stop" });
        body
    }

    fn error(trouble: Trouble) -> (u16, Value) {
        let full = "This model's maximum context length is 4096 tokens. However, your messages resulted in 5000 tokens.";
        let (status, kind, message) = match trouble {
            Trouble::Overloaded => (503, "server_error", "The engine is overloaded"),
            Trouble::OverloadedEvent => (200, "server_error", "The server had an error"),
            Trouble::Full => (400, "invalid_request_error", full),
            Trouble::Unpaid => (429, "insufficient_quota", "You exceeded your current quota"),
        };
        (status, json!({ "error": { "type": kind, "message": message } }))
    }
}

fn read_message(message: &Value, open: &mut Vec<Value>, seen: &mut Seen) -> Result<(), String> {
    let content = &message["content"];
    match message["role"].as_str() {
        Some("system") => seen.instructions = string(content),
        Some("assistant") => {
            only(message, "role content tool_calls reasoning")?;
            let calls = listed(&message["tool_calls"]);
            rule(!calls.is_empty() || content != "", "an answer needs content or calls")?;
            for call in calls {
                word(&call["function"]["name"])?;
                serde_json::from_str::<Map<_, _>>(&string(&call["function"]["arguments"]))
                    .map_err(|why| why.to_string())?;
                open.push(call["id"].clone());
            }
            seen.is_signed |= message["reasoning"] == THOUGHT
                && calls
                    .iter()
                    .enumerate()
                    .all(|(at, it)| (at == 0) == (it["extra_content"] == signature()));
        }
        Some("tool") => {
            let at = open.iter().position(|it| *it == message["tool_call_id"]);
            open.remove(at.ok_or("a result needs its call")?);
            seen.texts.push(content.as_str().ok_or("a result must be text")?.into());
        }
        _ if content.is_string() => seen.texts.push(string(content)),
        _ => {
            for part in listed(content) {
                match part["type"].as_str() {
                    Some("text") => seen.texts.push(string(&part["text"])),
                    Some("image_url") => seen.files.push(data(&part["image_url"]["url"])?),
                    _ => {
                        rule(part["file"]["filename"].is_string(), "a file needs a name")?;
                        seen.files.push(data(&part["file"]["file_data"])?);
                    }
                }
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn cached_tokens_are_read_under_other_names_and_never_exceed_the_input() {
    let mock = Mock::<Chat>::start().await;
    for (mut usage, read, written) in [
        (json!({ "prompt_cache_hit_tokens": 7 }), 7, 0),
        (json!({ "cache_read_input_tokens": 7, "cache_creation_input_tokens": u64::MAX }), 7, 93),
        (json!({ "cached_tokens": u64::MAX }), 100, 0),
        (json!({ "cached_tokens": -1, "prompt_tokens_details": "none" }), 0, 0),
    ] {
        (usage["prompt_tokens"], usage["completion_tokens"]) = (100.into(), 1.into());
        mock.push(Reply::Status(
            200,
            json!({ "choices": Chat::whole()["choices"], "usage": usage }),
        ));
        assert_eq!(
            ask(&mock.client(), &hi()).await.unwrap().cached(),
            CachedTokens::new(read, written)
        );
    }
}
