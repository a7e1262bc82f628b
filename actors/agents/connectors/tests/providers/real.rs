//! The clients against llama.cpp, which also serves the APIs of Anthropic and of OpenAI's Responses.
//! `TEST_MODEL` names the script `.ci/model`, which starts it.

use std::process::Stdio;
use std::sync::Arc;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use umbel_agents::models::OpenAi;
use umbel_agents::*;
use umbel_connectors::providers::{Anthropic, OpenAiResponses};
use umbel_testkit::agents::*;

use crate::suite::{add_step, ask};

#[tokio::test]
async fn a_real_model_calls_a_tool_reads_its_result_and_reports_a_full_window_by_each_protocol() {
    let Some(script) = needed("TEST_MODEL") else { return };
    let mut command = Command::new(script);
    let template = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/providers/parts.jinja");
    command.args(["--chat-template-file", template]);
    command.args(["--threads", "1", "--port", "0"]).stderr(Stdio::piped()).kill_on_drop(true);
    let mut server = command.spawn().unwrap();
    let mut log = BufReader::new(server.stderr.take().unwrap()).lines();
    let url = loop {
        let line = log.next_line().await.unwrap().expect("the server has ended");
        if let Some((_, url)) = line.split_once("listening on ") {
            break format!("{}/v1", url.trim());
        }
    };
    tokio::spawn(async move { while let Ok(Some(_)) = log.next_line().await {} });
    refund(OpenAi::at(&url).unwrap().model("m")).await;
    refund(Anthropic::at(&url).unwrap().model("m")).await;
    refund(OpenAiResponses::at(&url).unwrap().model("m")).await;
}

async fn refund(model: impl Model) {
    let fields = json!({ "order": { "type": "integer" }, "cents": { "type": "integer" } });
    let schema = json!({ "type": "object", "properties": fields, "required": ["order", "cents"] });
    let mut request = ModelRequest {
        messages: vec![
            ChatMessage::System("You help our customers.".into()),
            ChatMessage::User("My order 7 for 40 € never came.".into()),
        ],
        tools: vec![Arc::new(Tool::new("refund", "Pays money back to the customer.", schema))],
        output_tokens_max: 48,
        ..ModelRequest::default()
    };
    let first = ask(&model, &request).await.unwrap();
    let [call] = &first.calls[..] else { panic!("{first:?}") };
    let arguments: Value = serde_json::from_str(&call.arguments).unwrap();
    assert_eq!((&*call.name, arguments), ("refund", json!({ "order": 7, "cents": 4000 })));

    add_step(&mut request, first.clone());
    request.output_tokens_max = 16;
    let second = ask(&model, &request).await.unwrap();
    assert!(second.usage.unwrap().input > first.usage.unwrap().input, "{first:?} {second:?}");
    assert!((1..second.usage.unwrap().input).contains(&second.cached().read), "{second:?}");

    request.messages.push(ChatMessage::User("word ".repeat(3000)));
    let error = ask(&model, &request).await.unwrap_err();
    let is_full = matches!(
        error,
        ModelError::WindowFull { window_tokens: Some(2048), input_tokens: Some(3000..), .. }
    );
    assert!(is_full, "{error}");
}
