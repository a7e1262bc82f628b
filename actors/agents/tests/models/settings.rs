//! The keys and headers of a client, and its time limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use umbel_agents::models::{Fault, ModelServer};
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::stub::*;

#[tokio::test]
async fn a_refused_key_is_renewed_once_for_all_concurrent_calls() {
    let stub = Stub::new(|headers, _| match headers["authorization"] == "Bearer key-2" {
        true => hello(),
        false => refusal(401, "the token has expired"),
    })
    .await;
    let asked = Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    let client = stub.client.clone().renewable_key(move || {
        let number = count.fetch_add(1, Relaxed);
        async move { if number == 0 { Err("no network") } else { Ok(format!("key-{number}\n")) } }
    });
    let error = call(&client).await.unwrap_err();
    assert!(matches!(&error, ModelError::Unavailable { why, .. } if why.contains("no network")));
    assert!(join_all((0..8).map(|_| call(&client))).await.iter().all(Result::is_ok));
    assert_eq!(asked.load(Relaxed), 3);
}

#[tokio::test]
async fn a_header_reaches_the_server_but_no_error_and_no_debug_output() {
    let stub = Stub::new(|headers, _| refusal(401, &format!("{headers:?}"))).await;
    let client = stub.client.clone().header("API-Key", "open-sesame");
    let text = call(&client).await.unwrap_err().to_string();
    has(&text, r#"\"api-key\": \"[key]\""#);
    assert!(!text.contains("authorization") && !format!("{client:?}").contains("sesame"));
    let error = call(&client.header("a b", "c")).await.unwrap_err();
    assert_eq!(error, ModelError::NotSent("the header \"a b\" is invalid".into()));
}

#[tokio::test]
async fn silence_counts_only_after_the_first_output_and_the_error_names_the_setting() {
    let (short, script) = (Duration::from_millis(20), Script::new().says("one two"));
    let server = ModelServer::start(script.clone().delay(3 * short)).await.unwrap();
    server.inject(Fault::Stalled);
    let error = call(&server.client().silence_max(short)).await.unwrap_err();
    assert!(matches!(error, ModelError::Aborted { after_bytes: 4, .. }), "{error}");
    has(error, "`silence_max`");
    server.inject(Fault::Silence);
    has(call(&server.client().start_max(short)).await.unwrap_err(), "`start_max`");
}

#[tokio::test]
async fn a_stopped_server_is_unavailable_until_it_resumes() {
    let mut server = ModelServer::start(Script::new().says("one two")).await.unwrap();
    let client = server.client();
    server.inject(Fault::Stalled);
    let (cut, ()) = tokio::join!(call(&client), async {
        until(async || server.open_responses() == 1).await;
        server.stop().await.unwrap();
    });
    assert!(matches!(cut, Err(ModelError::Cut { .. })), "{cut:?}");
    let down = call(&server.client()).await;
    assert!(matches!(down, Err(ModelError::Unavailable { .. })), "{down:?}");
    server.resume().unwrap();
    server.inject_every(3, Fault::Overloaded);
    let mut answered = Vec::new();
    while server.requests() < 6 {
        answered.push(call(&server.client()).await.is_ok());
    }
    assert_eq!(answered, [true, false, true, true, false]);
}

#[tokio::test]
async fn a_script_behind_the_server_gets_the_request_that_the_agent_has_made() {
    let user = |text: &str| ChatMessage::User(text.into());
    let asks = ChatMessage::Assistant(Answer::call("look", json!({})));
    let result = ChatMessage::Tool { id: String::new(), text: "seen".into() };
    let request = ModelRequest {
        messages: vec![user("a"), user("b"), asks.clone(), result.clone(), user("c"), asks, result],
        attachments: [1, 6].map(|at| (at, vec![Attachment::new("image/png", "png")])).into(),
        tools: vec![Arc::new(Tool::new(
            "look",
            "Looks.",
            json!({ "type": "object", "properties": {} }),
        ))],
        tool_choice: ToolChoice::Required,
        temperature: Some(0.5),
        ..hi()
    };
    let script = Script::new().then(|it| Ok(Answer::text(format!("{it:?}"))));
    let client = ModelServer::start(script).await.unwrap();
    let seen = client.client().call(&request, &|_| {}).await.unwrap().text;
    assert_eq!(seen, format!("{request:?}"));
}
