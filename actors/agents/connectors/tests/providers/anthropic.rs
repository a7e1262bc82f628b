//! The rules of Anthropic's Messages API, and the tests of its own settings.

use std::sync::Arc;

use axum::http::HeaderMap;
use serde_json::{Value, json};
use umbel_agents::{Answer, ChatMessage, ModelRequest, Tool, ToolChoice};

use crate::mock::*;
use crate::suite::{add_step, ask, hi, with_tools};

pub(crate) struct Anthropic;

fn thinking() -> [Value; 2] {
    [
        json!({ "type": "thinking", "thinking": THOUGHT, "signature": "U0lHTg==" }),
        json!({ "type": "redacted_thinking", "data": "SElEREVO" }),
    ]
}

impl Dialect for Anthropic {
    type Protocol = umbel_connectors::providers::Messages;
    const NAME: &str = "anthropic";
    const MODEL: &str = "claude-sonnet-4-6";
    const PATH: &str = "messages";
    const KEY: (&str, &str) = ("x-api-key", "");

    fn read(headers: &HeaderMap, body: &Value) -> Result<Seen, String> {
        rule(
            headers.get("anthropic-version").is_some_and(|it| it == "2023-06-01"),
            "the version is missing",
        )?;
        only(
            body,
            "model messages system stream max_tokens tools tool_choice temperature thinking output_config cache_control",
        )?;
        rule(markers(body) <= 4, "at most four blocks may have cache_control")?;
        rule(body["tool_choice"].is_null() || body["tools"].is_array(), "a choice needs tools")?;
        let tools = listed(&body["tools"]).iter().map(|it| tool(&it["name"], &it["input_schema"]));
        let mut seen = Seen {
            instructions: string(&body["system"][0]["text"]),
            tools: tools.collect::<Result<_, _>>()?,
            choice: match body["tool_choice"]["type"].as_str().unwrap_or("auto") {
                "any" => "required".into(),
                "tool" => string(&body["tool_choice"]["name"]),
                other => other.into(),
            },
            schema: body["output_config"]["format"]["schema"].clone(),
            limit: body["max_tokens"]
                .as_u64()
                .filter(|it| *it > 0)
                .ok_or("max_tokens is required")?,
            temperature: body["temperature"].as_f64(),
            ..Seen::default()
        };
        let is_closed = seen.schema["additionalProperties"] == false
            && !seen.schema.to_string().contains("minimum");
        rule(seen.schema.is_null() || is_closed, "the format must be closed, and have no bounds")?;
        if let Some(budget) = body["thinking"]["budget_tokens"].as_u64() {
            rule(
                (1024..seen.limit).contains(&budget),
                "budget_tokens must be from 1024 to below max_tokens",
            )?;
            rule(["auto", "none"].contains(&&*seen.choice), "thinking forbids a forced tool")?;
            rule(
                seen.temperature.is_none_or(|it| it == 1.0),
                "`temperature` may only be set to 1 when thinking is enabled",
            )?;
        }
        let mut open = Vec::new();
        for (at, message) in listed(&body["messages"]).iter().enumerate() {
            rule(message["role"] == ["user", "assistant"][at % 2], "roles must alternate")?;
            let blocks = listed(&message["content"]);
            rule(!blocks.is_empty(), "a message needs content")?;
            let results = blocks.iter().take_while(|it| it["type"] == "tool_result");
            let answered: Vec<_> = results.map(|it| string(&it["tool_use_id"])).collect();
            rule(
                answered == std::mem::take(&mut open),
                "the results must come first after their calls",
            )?;
            if blocks.iter().any(|it| string(&it["type"]).ends_with("thinking")) {
                rule(blocks.starts_with(&thinking()), "Invalid `signature` in `thinking` block")?;
                seen.is_signed = true;
            }
            blocks.iter().try_for_each(|it| read_block(it, &mut open, &mut seen))?;
        }
        Ok(seen)
    }

    fn answer(text: &[&str], calls: &[(&str, Value)], end: Stop) -> Vec<Value> {
        let mut blocks = Vec::new();
        if !calls.is_empty() {
            let deltas = vec![
                json!({ "type": "thinking_delta", "thinking": THOUGHT }),
                json!({ "type": "signature_delta", "signature": "U0lHTg==" }),
            ];
            blocks.push((json!({ "type": "thinking", "thinking": "", "signature": "" }), deltas));
            blocks.push((thinking()[1].clone(), Vec::new()));
        }
        let deltas = text.iter().map(|it| json!({ "type": "text_delta", "text": it }));
        blocks.push((json!({ "type": "text", "text": "" }), deltas.collect()));
        blocks.extend(calls.iter().enumerate().map(|(at, (name, arguments))| {
            let block = json!({ "type": "tool_use", "id": format!("toolu_{at}"), "name": name, "input": {} });
            (block, vec![json!({ "type": "input_json_delta", "partial_json": arguments.to_string() })])
        }));
        let usage = json!({ "input_tokens": 15, "cache_creation_input_tokens": 25, "cache_read_input_tokens": 60, "output_tokens": 1 });
        let message = json!({ "id": "msg_1", "type": "message", "role": "assistant", "content": [], "usage": usage });
        let mut events =
            vec![json!({ "type": "message_start", "message": message }), json!({ "type": "ping" })];
        for (index, (block, deltas)) in blocks.into_iter().enumerate() {
            events.push(
                json!({ "type": "content_block_start", "index": index, "content_block": block }),
            );
            events.extend(
                deltas.iter().map(
                    |it| json!({ "type": "content_block_delta", "index": index, "delta": it }),
                ),
            );
            events.push(json!({ "type": "content_block_stop", "index": index }));
        }
        let reason = match end {
            Stop::Complete if calls.is_empty() => "end_turn",
            Stop::Complete => "tool_use",
            Stop::Length => "max_tokens",
            Stop::Refused => "refusal",
            Stop::Failed => return [events, vec![Self::error(Trouble::Overloaded).1]].concat(),
        };
        events.push(json!({ "type": "message_delta", "delta": { "stop_reason": reason }, "usage": { "output_tokens": 40 } }));
        events
    }

    fn whole() -> Value {
        let mut body = Self::answer(&[], &[], Stop::Complete)[0]["message"].take();
        body["content"] = json!([{ "type": "text", "text": "Hi" }]);
        body["stop_reason"] = "end_turn".into();
        body["usage"]["output_tokens"] = 40.into();
        body
    }

    fn error(trouble: Trouble) -> (u16, Value) {
        let (status, kind, message) = match trouble {
            Trouble::Overloaded => (529, "overloaded_error", "Overloaded"),
            Trouble::OverloadedEvent => (200, "overloaded_error", "Overloaded"),
            Trouble::Full => {
                (400, "invalid_request_error", "prompt is too long: 5000 tokens > 4096 maximum")
            }
            Trouble::Unpaid => (400, "invalid_request_error", "Your credit balance is too low"),
        };
        (status, json!({ "type": "error", "error": { "type": kind, "message": message } }))
    }
}

fn read_block(block: &Value, open: &mut Vec<String>, seen: &mut Seen) -> Result<(), String> {
    match block["type"].as_str().unwrap_or_default() {
        "text" => {
            rule(!string(&block["text"]).trim().is_empty(), "a text must not be blank")?;
            seen.texts.push(string(&block["text"]));
        }
        "image" | "document" => seen.files.push(string(&block["source"]["data"])),
        "tool_use" => {
            rule(block["input"].is_object(), "the input must be an object")?;
            word(&block["name"])?;
            open.push(word(&block["id"])?);
        }
        "tool_result" => {
            listed(&block["content"]).iter().try_for_each(|it| read_block(it, open, seen))?
        }
        other => rule(other.ends_with("thinking"), "the type of a block is wrong")?,
    }
    Ok(())
}

fn markers(body: &Value) -> usize {
    body.to_string().matches("\"cache_control\"").count()
}

#[tokio::test]
async fn the_tools_the_instructions_and_the_last_message_are_marked_for_the_cache() {
    let (mock, request) = (Mock::<Anthropic>::start().await, with_tools(&["a", "b"]));
    ask(&mock.client(), &request).await.unwrap();
    for place in ["/tools/1", "/system/0", "/messages/0/content/0"] {
        let marker = mock.seen().body.pointer(place).unwrap()["cache_control"].clone();
        assert_eq!(marker, json!({ "type": "ephemeral" }), "{place}");
    }
    let hour = json!({ "type": "ephemeral", "ttl": "1h" });
    ask(&mock.client().parameter("cache_control", hour.clone()), &request).await.unwrap();
    assert_eq!(mock.seen().body["system"][0]["cache_control"], hour);
    ask(&mock.client().parameter("cache_control", Value::Null), &request).await.unwrap();
    assert_eq!(markers(&mock.seen().body), 0);
}

#[tokio::test]
async fn thinking_yields_to_the_budget_and_to_a_forced_call_and_the_temperature_to_thinking() {
    let mock = Mock::<Anthropic>::start().await;
    let client =
        mock.client().parameter("thinking", json!({ "type": "enabled", "budget_tokens": 3000 }));
    let cases = [
        (4000, ToolChoice::Auto, Some(3000)),
        (2000, ToolChoice::Auto, Some(1999)),
        (1024, ToolChoice::Auto, None),
        (4000, ToolChoice::Required, None),
    ];
    for (output_tokens_max, tool_choice, budget) in cases {
        let request = ModelRequest {
            output_tokens_max,
            tool_choice,
            temperature: Some(0.2),
            ..with_tools(&["a"])
        };
        ask(&client, &request).await.unwrap();
        assert_eq!(mock.seen().body["thinking"]["budget_tokens"].as_u64(), budget);
    }
}

#[tokio::test]
async fn thinking_with_a_budget_stays_as_the_turn_began_and_returns_with_the_next_turn() {
    let mock = Mock::<Anthropic>::start().await;
    let client =
        mock.client().parameter("thinking", json!({ "type": "enabled", "budget_tokens": 3000 }));
    let thinks = async |request: &ModelRequest| {
        ask(&client, request).await.unwrap();
        mock.seen().body["thinking"].is_object()
    };
    let mut request = ModelRequest { output_tokens_max: 4000, ..with_tools(&["a"]) };
    // The answer to a forced call lacks the two blocks of thinking.
    let mut events = Anthropic::answer(&["Paying."], &[("a", json!({}))], Stop::Complete);
    events.retain(|it| it["index"] != 0 && it["index"] != 1);
    mock.push(Reply::Events(events));
    let forced = ModelRequest { tool_choice: ToolChoice::Required, ..request.clone() };
    add_step(&mut request, ask(&client, &forced).await.unwrap());
    assert!(!thinks(&request).await);

    request.messages.push(ChatMessage::User("Again.".into()));
    assert!(thinks(&request).await);
    mock.calls(&[("a", json!({}))]);
    for answer in [ask(&client, &request).await.unwrap(), Answer::call("a", "{}")] {
        add_step(&mut request, answer);
        assert!(thinks(&request).await && mock.seen().is_signed);
    }
}

#[tokio::test]
async fn a_model_drops_thinking_that_no_longer_fits_also_under_the_name_of_a_gateway() {
    let mock = Mock::<Anthropic>::start().await;
    let cases = [
        ("claude-opus-5-5", true),
        ("anthropic/claude-opus-5.5", true),
        ("us.anthropic.claude-opus-5-5-v1:0", true),
        ("anthropic/claude-haiku-4.5", false),
        ("qwen3.5", false),
    ];
    for (model, drops) in cases {
        let client =
            mock.client().model(model).parameter("thinking", json!({ "type": "adaptive" }));
        ask(&client, &with_tools(&["a"])).await.unwrap();
        let body = mock.seen().body;
        assert_eq!(body["model"], model);
        assert_eq!(body["thinking"].to_string().contains("drop_block"), drops, "{body:#}");
    }
}

#[tokio::test]
async fn alternatives_at_the_root_of_a_schema_are_sent_inside_two_negations() {
    let mock = Mock::<Anthropic>::start().await;
    let alternatives = json!([{ "required": ["name"] }, { "required": ["number"] }]);
    let tool =
        Tool::new("find", "", json!({ "type": "object", "properties": {}, "anyOf": alternatives }));
    ask(&mock.client(), &ModelRequest { tools: vec![Arc::new(tool)], ..hi() }).await.unwrap();
    let schema = &mock.seen().tools[0].1;
    assert_eq!((schema.get("anyOf"), &schema["not"]["not"]["anyOf"]), (None, &alternatives));
}

#[tokio::test]
async fn adaptive_thinking_goes_with_a_forced_call_until_the_server_refuses_the_pair() {
    let mock = Mock::<Anthropic>::start().await;
    let client = mock.client().parameter("thinking", json!({ "type": "adaptive" }));
    let sent = async |tool_choice| {
        ask(&client, &ModelRequest { tool_choice, ..with_tools(&["a"]) }).await.unwrap();
        (mock.seen().choice, mock.seen().body["thinking"].is_object())
    };
    assert_eq!(sent(ToolChoice::Required).await, ("required".into(), true));
    let message = "Thinking may not be enabled when tool_choice forces tool use.";
    mock.push(Reply::Status(400, json!({ "error": { "message": message } })));
    assert_eq!(sent(ToolChoice::Required).await, ("required".into(), false));
    assert_eq!(sent(ToolChoice::Named("a".into())).await, ("a".into(), false));
    assert_eq!(sent(ToolChoice::Auto).await, ("auto".into(), true));
}
