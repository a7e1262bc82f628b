//! The requests on the wire, for servers with strict rules.

use std::sync::Arc;

use serde_json::{Value, json};
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::stub::*;

fn tools(names: &[&str]) -> Vec<Arc<Tool>> {
    names.iter().map(|it| Arc::new(Tool::new(it, "", json!({ "type": "object" })))).collect()
}

fn result(text: &str) -> ChatMessage {
    ChatMessage::Tool { id: "a".into(), text: text.into() }
}

fn roles(body: &Value) -> String {
    let all = body["messages"].as_array().unwrap();
    Vec::from_iter(all.iter().map(|it| it["role"].as_str().unwrap())).join(" ")
}

#[tokio::test]
async fn user_and_assistant_alternate_whatever_the_history() {
    let user = |text: &str| ChatMessage::User(text.into());
    let messages = vec![
        ChatMessage::System("Help.".into()),
        ChatMessage::Assistant(Answer::text("Welcome.")),
        user("A note."),
        user("Pay."),
        ChatMessage::Assistant(Answer::call("pay", "{}")),
        result("cancelled"),
        user("Hello?"),
    ];
    let body = Stub::answering(vec![]).await.sent(&ModelRequest { messages, ..hi() }).await;
    assert_eq!(roles(&body), "system user assistant user assistant tool assistant user");
    assert_eq!(body["messages"][3]["content"], "A note.\n\n[Next message]\n\nPay.");
}

#[tokio::test]
async fn reasoning_and_signatures_go_back_in_their_fields_after_storage_and_new_ids() {
    let (signed, function) =
        (json!({ "google": { "thought_signature": "S" } }), json!({ "name": "f" }));
    let detail = |it: Value| json!({ "reasoning_details": [it] });
    let stub = Stub::answering(vec![
        json!({ "reasoning": "I think" }),
        detail(json!({ "type": "reasoning.text", "index": 0, "text": "I " })),
        detail(json!({ "type": "reasoning.text", "index": 0, "text": "think", "signature": null })),
        detail(json!({ "type": "reasoning.text", "index": 0, "signature": "T" })),
        detail(json!({ "type": "reasoning.encrypted", "index": 0, "data": "E" })),
        json!({ "tool_calls": [{ "index": 0, "function": function }] }),
        json!({ "tool_calls": [{ "index": 1, "function": function, "extra_content": signed }] }),
    ])
    .await;
    let mut answer = call(&stub.client).await.unwrap();
    answer.opaque = serde_json::from_str(&json!(answer.opaque).to_string()).unwrap();
    answer.calls[1].id = "new".into();
    let mut request = hi();
    request.messages.push(ChatMessage::Assistant(answer.clone()));
    let back = stub.sent(&request).await["messages"][1].take();
    assert_eq!([&back["reasoning"], &back["reasoning_content"]], [&json!("I think"), &Value::Null]);
    let details = json!([
        { "type": "reasoning.text", "index": 0, "text": "I think", "signature": "T" },
        { "type": "reasoning.encrypted", "index": 0, "data": "E" },
    ]);
    assert_eq!(back["reasoning_details"], details);
    assert_eq!([0, 1].map(|it| &back["tool_calls"][it]["extra_content"]), [&Value::Null, &signed]);

    answer.opaque = [("another protocol".into(), json!("I think"))].into();
    request.messages[1] = ChatMessage::Assistant(answer);
    assert!(!stub.sent(&request).await.to_string().contains("I think"));
}

#[tokio::test]
async fn a_field_that_the_server_does_not_support_is_given_up_once_and_for_all() {
    let stub = Stub::new(|_, body| {
        let refusals = [
            (
                "/max_tokens",
                "Unsupported parameter: 'max_tokens'. Use 'max_completion_tokens' instead.",
            ),
            (
                "/temperature",
                "Unsupported value: 'temperature' does not support 0.2 with this model.",
            ),
            ("/stream_options", "Unknown parameter: 'stream_options'."),
            ("/response_format/json_schema", "This response_format type is unavailable now"),
            ("/messages/2/reasoning_content", "property 'reasoning_content' is unsupported"),
        ];
        let found = refusals.iter().find(|it| body.pointer(it.0).is_some());
        found.map_or_else(hello, |it| refusal(400, it.1))
    })
    .await;
    let schema = Some(json!({ "type": "object", "properties": { "paid_cents": {} } }));
    let mut request = ModelRequest { schema, temperature: Some(0.2), ..hi() };
    request
        .messages
        .push(ChatMessage::Assistant(Answer { reasoning: "Hm.".into(), ..Answer::text("Yes?") }));
    let body = stub.sent(&request).await;
    assert!(
        body["max_completion_tokens"] == 100 && body["response_format"]["type"] == "json_object"
    );
    has(&body["messages"][0], "paid_cents");
    assert_eq!(stub.sent(&request).await, body);
    assert_eq!(stub.requests.lock().len(), 7);
}

#[tokio::test]
async fn the_refusal_of_one_value_changes_no_later_request() {
    let stub = Stub::new(|_, body| match body {
        _ if body["temperature"] == 9.0 => {
            refusal(400, "Invalid 'temperature': above the maximum of 2")
        }
        _ if body["response_format"].to_string().contains("oneOf") => {
            refusal(400, "Invalid schema for response_format 'answer': 'oneOf' is not permitted")
        }
        _ => hello(),
    })
    .await;
    let hot = ModelRequest { temperature: Some(9.0), ..hi() };
    has(stub.client.call(&hot, &|_| {}).await.unwrap_err(), "above the maximum");
    stub.sent(&ModelRequest { schema: Some(json!({ "oneOf": [] })), ..hi() }).await;
    let body =
        stub.sent(&ModelRequest { schema: Some(json!({})), temperature: Some(1.0), ..hi() }).await;
    assert!(body["temperature"] == 1.0 && body["response_format"]["type"] == "json_schema");
}

#[tokio::test]
async fn null_removes_a_name_of_the_limit_and_the_budget_lowers_the_other() {
    let (stub, old, new) = (Stub::answering(vec![]).await, "max_tokens", "max_completion_tokens");
    let cases = [
        (vec![(old, json!(null))], json!([null, 100])),
        (vec![(old, json!(null)), (new, json!(null))], json!([null, null])),
        (vec![(old, json!(500))], json!([100, null])),
        (vec![(new, json!(50))], json!([null, 50])),
    ];
    for (parameters, expected) in cases {
        let set = |client: umbel_agents::models::OpenAi, (name, it): (&str, Value)| {
            client.parameter(name, it)
        };
        call(&parameters.into_iter().fold(stub.client.clone(), set)).await.unwrap();
        assert_eq!(json!([stub.last()[old], stub.last()[new]]), expected);
    }
}

#[tokio::test]
async fn a_schema_loses_the_forms_that_servers_refuse_and_keeps_its_meaning() {
    let properties = json!({
        "any": true,
        "host": { "type": "string", "format": "ipv4", "description": "The host." },
        "title": { "type": "array", "title": "T", "description": "", "default": [{ "format": "x" }] },
        "child": { "anyOf": [{ "$ref": "#" }, true] },
    });
    let schema = json!({ "$schema": "x", "properties": properties, "additionalProperties": false });
    let tools = vec![Arc::new(Tool::new("put", "", schema))];
    let mut body = Stub::answering(vec![]).await.sent(&ModelRequest { tools, ..hi() }).await;
    let properties = json!({
        "any": {},
        "host": { "type": "string", "description": "The host. Format: ipv4." },
        "title": { "type": "array", "items": {}, "default": [{ "format": "x" }] },
        "child": { "anyOf": [{ "$ref": "#/$defs/_Root" }, {}] },
    });
    let mut root =
        json!({ "type": "object", "properties": properties, "additionalProperties": false });
    root["$defs"] = json!({ "_Root": root });
    assert_eq!(body["tools"][0]["function"].take(), json!({ "name": "put", "parameters": root }));
}

#[tokio::test]
async fn a_name_gets_a_digest_only_if_it_collides_or_is_too_long() {
    let stub = Stub::new(|_, body| {
        let all = body["tools"].as_array().unwrap().iter().enumerate();
        let calls = all
            .map(|(at, it)| json!({ "index": at, "function": { "name": it["function"]["name"] } }));
        axum::response::IntoResponse::into_response(stream(
            &[json!({ "tool_calls": Value::from_iter(calls) })],
            "stop",
        ))
    })
    .await;
    let long = "x".repeat(100);
    let names = ["files.read", "a_b", "a.b", "a b", &long];
    let answer = stub.client.call(&ModelRequest { tools: tools(&names), ..hi() }, &|_| {}).await;
    assert_eq!(Vec::from_iter(answer.unwrap().calls.into_iter().map(|it| it.name)), names);
    let sent = [0, 1, 2, 3, 4]
        .map(|at| stub.last()["tools"][at]["function"]["name"].as_str().unwrap().to_owned());
    assert_eq!(sent[..2], ["files_read", "a_b"]);
    assert_eq!([2, 3, 4].map(|at| sent[at].len()), [12, 12, 64]);
}

#[tokio::test]
async fn the_choice_of_a_tool_is_sent_in_a_form_that_every_server_knows() {
    let stub = Stub::answering(vec![]).await;
    let cases = [
        (ToolChoice::Auto, json!([null, "a"])),
        (ToolChoice::None, json!(["none", "a"])),
        (ToolChoice::Required, json!(["required", "a"])),
        (ToolChoice::Named("b.c".into()), json!(["required", "b_c"])),
    ];
    for (tool_choice, expected) in cases {
        let body =
            stub.sent(&ModelRequest { tools: tools(&["a", "b.c"]), tool_choice, ..hi() }).await;
        assert_eq!(json!([body["tool_choice"], body["tools"][0]["function"]["name"]]), expected);
    }
    let body = stub.sent(&ModelRequest { tool_choice: ToolChoice::None, ..hi() }).await;
    assert!(body.get("tool_choice").is_none());
}

#[tokio::test]
async fn files_are_parts_of_a_user_message_and_text_files_are_text() {
    let mut request = hi();
    request.messages.extend([ChatMessage::Assistant(Answer::call("look", "{}")), result("seen")]);
    let files = [("text/csv", "a,b"), ("application/pdf", "pdf"), ("audio/wav", "wav")];
    request.attachments.insert(0, files.map(|it| Attachment::new(it.0, it.1)).into());
    request.attachments.insert(2, vec![Attachment::new("image/png", "png").named("shot.png")]);
    let body = Stub::answering(vec![]).await.sent(&request).await;
    assert_eq!(roles(&body), "user assistant tool assistant user");
    let (all, parts) = (&body["messages"], &body["messages"][0]["content"]);
    has(&parts[0]["text"], "a,b");
    assert_eq!(parts[1]["file"]["file_data"], "data:application/pdf;base64,cGRm");
    assert_eq!(parts[2]["input_audio"], json!({ "data": "d2F2", "format": "wav" }));
    has(&all[2]["content"], "shot.png");
    assert_eq!(all[4]["content"][1]["image_url"]["url"], "data:image/png;base64,cG5n");
}
