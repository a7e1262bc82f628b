//! The claims about conversations that succeed.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use umbel_agents::*;
use umbel_testkit::agents::*;

use super::{add_step, ask, hi, user, with_tools};
use crate::mock::*;

/// Returns the mock's answer with two calls, and the request for it.
pub(super) async fn two_calls<D: Dialect>(mock: &Mock<D>) -> (ModelRequest, Answer) {
    let request = with_tools(&["shop.pay"]);
    mock.calls(&[("shop_pay", json!({ "cents": 1 })), ("shop_pay", json!({ "cents": 2 }))]);
    let answer = ask(&mock.client(), &request).await.unwrap();
    (request, answer)
}

pub(super) async fn text_is_streamed_and_the_usage_has_cached_and_reasoning_tokens<D: Dialect>() {
    let (mock, pieces) = (Mock::<D>::start().await, Mutex::new(Vec::new()));
    let answer = mock.client().call(&hi(), &|it| pieces.lock().push(it.to_owned())).await.unwrap();
    assert_eq!(*pieces.lock(), ["Hello ", "there."]);
    assert_eq!(
        (&*answer.text, answer.finish, answer.usage),
        ("Hello there.", Finish::Complete, Some(USAGE))
    );
    assert_eq!((&*mock.seen().instructions, mock.seen().texts), ("You help.", vec!["Hi".into()]));
    assert_eq!(mock.client().provider(), D::NAME);
}

pub(super) async fn signed_reasoning_goes_back_after_storage_and_new_ids<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let (mut request, mut answer) = two_calls(&mock).await;
    let calls = Vec::from_iter(answer.calls.iter().map(|it| (&*it.name, &*it.arguments)));
    assert_eq!(calls, [("shop.pay", r#"{"cents":1}"#), ("shop.pay", r#"{"cents":2}"#)]);
    assert_eq!((&*answer.text, answer.reasoning.trim()), ("Paying.", THOUGHT));
    answer.opaque = serde_json::from_str(&json!(answer.opaque).to_string()).unwrap();
    add_step(&mut request, answer);
    ask(&mock.client(), &request).await.unwrap();
    assert!(mock.seen().is_signed, "{:#}", mock.seen().body);
    assert!(mock.seen().texts.ends_with(&["result 0".into(), "result 1".into()]));
}

pub(super) async fn reasoning_in_the_first_stored_format_goes_back<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let (mut request, mut answer) = two_calls(&mock).await;
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/providers/opaque-1.json");
    let mut stored: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    answer.opaque = serde_json::from_value(stored[D::PATH].take()).unwrap();
    add_step(&mut request, answer);
    ask(&mock.client(), &request).await.unwrap();
    assert!(mock.seen().is_signed, "{:#}", mock.seen().body);
}

pub(super) async fn a_turn_with_a_payment_is_answered_after_a_restart<D: Dialect>() {
    let (mock, mut place) = (Mock::<D>::start().await, Place::new().await);
    mock.calls(&[("pay", json!({ "cents": 5 }))]);
    mock.push(Reply::Stalled(Vec::new()));
    let (agents, ada) = start(place.builder(mock.client()), desk()).await;
    let turn = ada.begin(Prompt::new("Pay.").id("1")).await.unwrap();
    until(async || mock.requests() == 2).await;
    place.restart().await;
    drop((turn, ada, agents));
    mock.push(Reply::Events(vec![D::error(Trouble::OverloadedEvent).1]));
    let (_agents, ada) = start(place.builder(mock.client()), desk()).await;
    assert_eq!(say(&ada, Prompt::new("Pay.").id("1")).await, "Hello there.");
    assert!(mock.seen().is_signed, "{:#}", mock.seen().body);
    assert_eq!(place.paid(), [5]);
    assert_eq!(say(&ada, "Thanks.").await, "Hello there.");
}

pub(super) async fn a_disorderly_history_of_another_provider_is_accepted<D: Dialect>() {
    let (mock, mut request) = (Mock::<D>::start().await, with_tools(&["pay"]));
    request.messages.insert(1, ChatMessage::Assistant(Answer::text("Welcome.")));
    request.messages.extend([user(" "), ChatMessage::Assistant(Answer::default()), user("Pay.")]);
    let opaque = [("other/1".into(), json!("FOREIGN"))].into();
    add_step(
        &mut request,
        Answer { reasoning: "FOREIGN".into(), opaque, ..Answer::call("no such.tool", "{broken") },
    );
    request.messages.extend([user("A note."), user("Hello?")]);
    add_step(&mut request, Answer::call("pay", "{}"));
    if let Some(ChatMessage::Tool { text, .. }) = request.messages.last_mut() {
        text.clear();
    }
    for tools in [request.tools.clone(), Vec::new()] {
        ask(&mock.client(), &ModelRequest { tools, ..request.clone() }).await.unwrap();
        let body = mock.seen().body.to_string();
        ["Welcome.", "Pay.", "result 0", "A note.", "Hello?"].iter().for_each(|it| has(&body, it));
        assert!(!body.contains("FOREIGN"));
    }
}

pub(super) async fn odd_names_and_schemas_reach_the_model_and_its_calls_come_back<D: Dialect>() {
    let (mock, long) = (Mock::<D>::start().await, "x".repeat(100));
    let names = ["files.read", "files_read", "2fa", &long];
    let mut request = with_tools(&names);
    let fields = json!({ "any": true, "list": { "type": "array" }, "child": { "$ref": "#" } });
    request.tools[0] = Arc::new(Tool::new(names[0], "Reads.", json!({ "properties": fields })));
    ask(&mock.client(), &request).await.unwrap();
    let tools = mock.seen().tools;
    assert!(tools[0].1["$defs"]["_Root"].is_object() && tools[0].1["required"].is_null());
    mock.calls(&Vec::from_iter(tools.iter().map(|it| (&*it.0, json!({})))));
    let answer = ask(&mock.client(), &request).await.unwrap();
    assert_eq!(Vec::from_iter(answer.calls.iter().map(|it| &*it.name)), names);
}

pub(super) async fn the_choice_the_limit_and_the_temperature_reach_the_server<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let client = mock.client().parameter("temperature", 0.25);
    let cases = [
        (ToolChoice::Auto, None, "auto"),
        (ToolChoice::None, Some(0.5), "none"),
        (ToolChoice::Required, None, "required"),
        (ToolChoice::Named("b.c".into()), None, "b_c"),
    ];
    for (tool_choice, temperature, choice) in cases {
        let request = ModelRequest { tool_choice, temperature, ..with_tools(&["a", "b.c"]) };
        ask(&client, &request).await.unwrap();
        let seen = mock.seen();
        assert_eq!(
            (&*seen.choice, seen.limit, seen.temperature),
            (choice, 100, temperature.or(Some(0.25)))
        );
    }
    let request = ModelRequest { tool_choice: ToolChoice::None, temperature: Some(0.5), ..hi() };
    ask(&client.parameter("temperature", Value::Null), &request).await.unwrap();
    assert_eq!(mock.seen().temperature, None);
}

pub(super) async fn the_schema_of_an_answer_is_sent_or_else_becomes_an_instruction<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let (mut request, answer) = two_calls(&mock).await;
    add_step(&mut request, answer);
    let fields = json!({ "paid_cents": { "type": "integer", "minimum": 0 } });
    request.schema = Some(json!({ "type": "object", "properties": fields }));
    request.tool_choice = ToolChoice::None;
    ask(&mock.client(), &request).await.unwrap();
    assert_eq!(mock.seen().schema["properties"]["paid_cents"]["type"], "integer");
    assert_eq!((&*mock.seen().choice, &*mock.seen().instructions), ("none", "You help."));
    mock.push(Reply::Status(
        400,
        json!({ "error": { "message": "json_schema is not supported" } }),
    ));
    ask(&mock.client(), &request).await.unwrap();
    assert!(mock.seen().schema.is_null() && mock.seen().instructions.contains("paid_cents"));
}

pub(super) async fn the_files_of_prompts_and_results_reach_the_model<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let (mut request, answer) = two_calls(&mock).await;
    add_step(&mut request, answer);
    let mut expected = Vec::new();
    for at in [1, 3] {
        let files = ["image/png", "application/pdf", "text/csv"]
            .map(|it| Attachment::new(it, format!("{it} {at}")));
        expected.extend(files[..2].iter().map(|it| it.base64().to_owned()));
        request.attachments.insert(at, files.into());
    }
    ask(&mock.client(), &request).await.unwrap();
    assert_eq!(mock.seen().files, expected);
    ["text/csv 1", "text/csv 3"].iter().for_each(|it| has(mock.seen().texts.concat(), it));
}

pub(super) async fn cached_tokens_are_counted_apart_streamed_or_not_and_across_restarts<
    D: Dialect,
>() {
    let (mock, mut place) = (Mock::<D>::start().await, Place::new().await);
    mock.calls(&[("pay", json!({ "cents": 4000 }))]);
    mock.push(Reply::Status(200, D::whole()));
    let (_, ada) = start(place.builder(mock.client()), desk()).await;
    let mut turn = ada.begin(Prompt::new("Pay.").id("1")).await.unwrap();
    approval(&mut turn).await;
    place.restart().await;

    let (_, ada) = start(place.builder(mock.client()), desk()).await;
    let mut turn = ada.join("1").await.unwrap();
    approval(&mut turn).await.refuse_because("eve", "too much").await.unwrap();
    let outcome = turn.outcome().await.unwrap();
    assert_eq!(
        outcome.cached,
        CachedTokens::new(2 * D::CACHED.read, 2 * D::CACHED.written),
        "{outcome:?}"
    );
    assert_eq!((&*outcome.text, outcome.usage.input, outcome.spent.tokens), ("Hi", 200, 280));
    place.restart().await;

    let (_, ada) = start(place.builder(mock.client()), desk()).await;
    assert_eq!(ada.join("1").await.unwrap().outcome().await.unwrap(), outcome);
    assert_eq!(ada.ask("Thanks.").await.unwrap().cached, D::CACHED);
}
