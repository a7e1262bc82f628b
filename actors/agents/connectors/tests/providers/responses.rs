//! The rules of OpenAI's Responses API, and the tests of its own settings.

use axum::http::HeaderMap;
use serde_json::{Value, json};
use umbel_agents::ModelRequest;

use crate::chat::Chat;
use crate::mock::*;
use crate::suite::{ask, hi};

pub(crate) struct Responses;

fn reasoning() -> Value {
    let summary = json!([{ "type": "summary_text", "text": THOUGHT }]);
    json!({ "type": "reasoning", "id": "rs_1", "summary": summary, "encrypted_content": "SElEREVO" })
}

impl Dialect for Responses {
    type Protocol = umbel_connectors::providers::Responses;
    const NAME: &str = "openai";
    const MODEL: &str = "gpt-5";
    const PATH: &str = "responses";
    const KEY: (&str, &str) = ("authorization", "Bearer ");

    fn read(_: &HeaderMap, body: &Value) -> Result<Seen, String> {
        only(
            body,
            "model input instructions stream store include max_output_tokens tools tool_choice temperature text",
        )?;
        let asks = body["include"] == json!(["reasoning.encrypted_content"]);
        match body["model"] == "gpt-4o" {
            true => rule(!asks, "Encrypted content is not supported with this model.")?,
            false => rule(
                asks && body["store"] == false,
                "the reasoning must travel, and not be stored",
            )?,
        }
        let (choice, format) = (&body["tool_choice"], &body["text"]["format"]);
        let tools = listed(&body["tools"]).iter().map(|it| {
            rule(
                it["strict"] == false,
                "a tool is strict by default, so all its fields are required",
            )?;
            tool(&it["name"], &it["parameters"])
        });
        let mut seen = Seen {
            instructions: string(&body["instructions"]),
            tools: tools.collect::<Result<_, _>>()?,
            choice: choice.as_str().or(choice["name"].as_str()).unwrap_or("auto").into(),
            schema: format["schema"].clone(),
            limit: body["max_output_tokens"]
                .as_u64()
                .filter(|it| *it >= 16)
                .ok_or("the limit is below 16")?,
            temperature: body["temperature"].as_f64(),
            ..Seen::default()
        };
        if !format.is_null() {
            word(&format["name"])?;
            let schema = &seen.schema;
            let is_whole = listed(&schema["required"]).len()
                == schema["properties"].as_object().unwrap().len();
            rule(
                format["strict"] != true || (is_whole && schema["additionalProperties"] == false),
                "a strict format must be closed",
            )?;
        }
        let (items, mut open) = (listed(&body["input"]), Vec::new());
        for (at, item) in items.iter().enumerate() {
            match item["type"].as_str().unwrap_or("message") {
                "reasoning" => {
                    rule(*item == reasoning(), "The encrypted content could not be verified.")?;
                    let ids = Vec::from_iter(items[at + 1..].iter().map(|it| string(&it["id"])));
                    rule(ids.starts_with(&["msg_1".into()]), "reasoning needs its following item")?;
                    seen.is_signed = items[at + 1]["phase"] == "commentary" && ids[1] == "fc_0";
                }
                "function_call" => {
                    word(&item["name"])?;
                    rule(
                        item["id"].is_null() || seen.is_signed,
                        "a call with an id needs its reasoning",
                    )?;
                    open.push(word(&item["call_id"])?);
                }
                "function_call_output" => {
                    let at = open.iter().position(|it| item["call_id"] == **it);
                    open.remove(at.ok_or("an output needs its call")?);
                    read_content(&item["output"], "input", &mut seen)?;
                }
                _ if item["role"] == "assistant" => {
                    read_content(&item["content"], "output", &mut seen)?
                }
                _ => read_content(&item["content"], "input", &mut seen)?,
            }
        }
        rule(open.is_empty(), "a call needs its output")?;
        Ok(seen)
    }

    fn answer(text: &[&str], calls: &[(&str, Value)], end: Stop) -> Vec<Value> {
        let content = match end {
            Stop::Refused => json!({ "type": "refusal", "refusal": text.concat() }),
            _ => json!({ "type": "output_text", "text": text.concat(), "annotations": [] }),
        };
        let kind = format!("response.{}.delta", string(&content["type"]));
        let phase = if calls.is_empty() { "final_answer" } else { "commentary" };
        let message = json!({ "type": "message", "id": "msg_1", "role": "assistant", "status": "completed", "phase": phase, "content": [content] });
        let mut items = Vec::new();
        if !calls.is_empty() {
            items.push((
                reasoning(),
                "summary",
                "response.reasoning_summary_text.delta",
                vec![THOUGHT.into()],
            ));
        }
        items.push((
            message,
            "content",
            kind.as_str(),
            text.iter().map(ToString::to_string).collect(),
        ));
        items.extend(calls.iter().enumerate().map(|(at, (name, arguments))| {
            let (id, call_id, arguments) = (format!("fc_{at}"), format!("call_{at}"), arguments.to_string());
            let item = json!({ "type": "function_call", "id": id, "call_id": call_id, "name": name, "arguments": arguments });
            (item, "arguments", "response.function_call_arguments.delta", vec![arguments])
        }));
        let mut events = vec![
            json!({ "type": "response.created", "response": { "id": "resp_1", "status": "in_progress", "error": null } }),
        ];
        for (index, (item, field, kind, deltas)) in items.iter().enumerate() {
            let mut head = item.clone();
            head[field] = if item[field].is_string() { json!("") } else { json!([]) };
            events.push(json!({ "type": "response.output_item.added", "output_index": index, "item": head }));
            events.extend(deltas.iter().map(|it| {
                json!({ "type": kind, "output_index": index, "item_id": item["id"], "content_index": 0, "summary_index": 0, "delta": it })
            }));
            events.push(
                json!({ "type": "response.output_item.done", "output_index": index, "item": item }),
            );
        }
        let usage = json!({
            "input_tokens": 100, "input_tokens_details": { "cached_tokens": 60, "cache_write_tokens": 25 },
            "output_tokens": 40, "output_tokens_details": { "reasoning_tokens": 30 }, "total_tokens": 140,
        });
        let (status, field, value) = match end {
            Stop::Complete | Stop::Refused => ("completed", "error", Value::Null),
            Stop::Length => {
                ("incomplete", "incomplete_details", json!({ "reason": "max_output_tokens" }))
            }
            Stop::Failed => {
                ("failed", "error", json!({ "code": "server_error", "message": "failed" }))
            }
        };
        let output = Value::from_iter(items.into_iter().map(|it| it.0));
        let response = json!({ "id": "resp_1", "status": status, field: value, "output": output, "usage": usage });
        events.push(json!({ "type": format!("response.{status}"), "response": response }));
        events
    }

    fn whole() -> Value {
        let mut body = Self::answer(&["Hi"], &[], Stop::Complete).pop().unwrap()["response"].take();
        body["object"] = "response".into();
        body
    }

    fn error(trouble: Trouble) -> (u16, Value) {
        match trouble {
            Trouble::OverloadedEvent => {
                (200, json!({ "type": "error", "code": "server_error", "message": "failed" }))
            }
            other => Chat::error(other),
        }
    }
}

fn read_content(content: &Value, side: &str, seen: &mut Seen) -> Result<(), String> {
    seen.texts.extend(content.as_str().map(String::from));
    for part in listed(content) {
        match string(&part["type"]).strip_prefix(side) {
            Some("_text") => seen.texts.push(string(&part["text"])),
            Some("_image") => seen.files.push(data(&part["image_url"])?),
            Some("_file") if part["filename"].is_string() => {
                seen.files.push(data(&part["file_data"])?)
            }
            _ => return Err(format!("a part of this message cannot be {}", part["type"])),
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_model_without_reasoning_and_a_nearly_spent_budget_still_get_an_answer() {
    let mock = Mock::<Responses>::start().await;
    let request = ModelRequest { output_tokens_max: 3, ..hi() };
    assert_eq!(ask(&mock.client().model("gpt-4o"), &request).await.unwrap().text, "Hello there.");
    assert!(mock.seen().limit == 16 && mock.seen().body["store"] == false);
}
