//! The classes of errors, by which an agent decides what to do next.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde_json::json;
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::stub::*;

async fn error_of(status: u16, body: String) -> ModelError {
    let status = StatusCode::from_u16(status).unwrap();
    let stub = Stub::new(move |_, _| (status, body.clone()).into_response()).await;
    let error = call(&stub.client).await.unwrap_err();
    assert_eq!(stub.requests.lock().len(), 1, "the client has repeated {error}");
    error
}

fn message(text: &str) -> String {
    json!({ "error": { "message": text } }).to_string()
}

#[tokio::test]
async fn an_unavailable_server_is_reported_with_its_status() {
    for sent in [500, 502] {
        let error = error_of(sent, message("no")).await;
        assert!(
            matches!(error, ModelError::Unavailable { status: Some(it), .. } if it == sent),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_passing_failure_is_unavailable_at_once_and_quotes_no_prompt() {
    let event = |error: &str| (200, format!("data: {{\"error\":{error}}}\n\n"));
    let events =
        [r#"{"type":"overloaded_error"}"#, r#"{"code":502}"#, r#"{"type":"server_error"}"#];
    let statuses = [408, 409, 500, 502, 504, 529, 429, 503].map(|it| (it, message("my prompt")));
    for (status, body) in statuses.into_iter().chain(events.map(event)) {
        let error = error_of(status, body).await;
        assert!(matches!(error, ModelError::Unavailable { retry_after: None, .. }), "{error}");
        assert!(!error.to_string().contains("prompt"), "{error}");
    }
}

#[tokio::test]
async fn each_form_of_retry_after_is_read() {
    let cases = [
        ("retry-after", "61", Some(61_000)),
        ("retry-after", "1.5", Some(1500)),
        ("retry-after-ms", "250", Some(250)),
        ("retry-after", "Sun, 06 Nov 1994 08:51:37 GMT", Some(120_000)),
        ("retry-after", "Sun, 06 Nov 1994 08:00:00 GMT", Some(0)),
        ("retry-after", "-1", None),
        ("retry-after", "1e999", None),
    ];
    for (name, value, millis) in cases {
        let headers = [(name, value), ("date", "Sun, 06 Nov 1994 08:49:37 GMT")];
        let stub =
            Stub::new(move |_, _| (headers, refusal(429, "slow down")).into_response()).await;
        let error = call(&stub.client).await.unwrap_err();
        let ModelError::Unavailable { retry_after, .. } = error else { panic!("{value}: {error}") };
        assert_eq!(retry_after, millis.map(Duration::from_millis), "{value}");
    }
}

#[tokio::test]
async fn a_failure_that_no_wait_mends_is_refused_whatever_its_status() {
    let gemini = |quota: &str| {
        let details = json!([{ "quotaId": quota }, { "retryDelay": "34s" }]);
        let message = "You exceeded your current quota, please check your plan";
        json!([{ "error": { "message": message, "status": "RESOURCE_EXHAUSTED", "details": details } }])
    };
    let cases = [
        (429, json!({ "error": { "code": "insufficient_quota" } }).to_string(), 402),
        (429, message("You exceeded your current quota"), 402),
        (429, gemini("GenerateRequestsPerDayPerProject").to_string(), 402),
        (400, message("Your credit balance is too low"), 402),
        (429, message("Request too large for m on tokens per min"), 413),
        (500, message("image input is not supported - hint: provide the mmproj"), 400),
    ];
    for (status, body, expected) in cases {
        let error = error_of(status, body).await;
        assert!(
            matches!(error, ModelError::Refused { status, .. } if status == expected),
            "{error}"
        );
    }
    let error = error_of(429, gemini("GenerateRequestsPerMinute").to_string()).await;
    let wait = Some(Duration::from_secs(34));
    assert!(matches!(error, ModelError::Unavailable { retry_after, .. } if retry_after == wait));
}

#[tokio::test]
async fn a_full_window_is_recognised_with_its_sizes_in_the_words_of_each_server() {
    let with_sizes = [
        "request (5000 tokens) exceeds the available context size (4096 tokens), try increasing it",
        "This model's maximum context length is 4096 tokens. However, your messages resulted in 5000 tokens.",
        "This model's maximum context length is 4096 tokens. However, you requested 5100 tokens (5000 in the messages, 100 in the completion).",
        "'max_tokens' or 'max_completion_tokens' is too large: 100. This model's maximum context length is 4096 tokens and your request has 5000 input tokens (100 > 4096 - 5000).",
        "The decoder prompt (length 5000) is longer than the maximum model length of 4096.",
        "prompt is too long: 5000 tokens > 4096 maximum",
        "input length and `max_tokens` exceed context limit: 5000 + 100 > 4096, decrease input length",
        "The input token count (5000) exceeds the maximum number of tokens allowed (4096).",
        "Prompt contains 5000 tokens and 0 draft tokens, too large for model with 4096 maximum context length",
        "This model's maximum prompt length is 4096 but the request contains 5000 tokens.",
        "The input (5000 tokens) is longer than the model's context length (4096 tokens).",
    ];
    let both = (Some(4096), Some(5000));
    let fields = r#"{"error": {"type": "exceed_context_size_error", "n_prompt_tokens": 5000, "n_ctx": 4096}}"#;
    let others = [
        (400, fields.into(), both),
        (400, message("Input is too long for requested model."), (None, None)),
        (500, message("input (600 tokens) is too large to process"), (None, Some(600))),
        (200, r#"data: {"error":{"code":"context_length_exceeded"}}"#.into(), (None, None)),
    ];
    for (status, body, sizes) in
        with_sizes.map(|it| (400, message(it), both)).into_iter().chain(others)
    {
        let error = error_of(status, body).await;
        let ModelError::WindowFull { window_tokens, input_tokens, .. } = &error else {
            panic!("{error}")
        };
        assert_eq!((*window_tokens, *input_tokens), sizes, "{error}");
    }
}

#[tokio::test]
async fn an_answer_that_the_server_gives_up_is_aborted() {
    let text = [json!({ "content": "Your refund of 4" })];
    let reasons = ["error", "abort", "insufficient_system_resource", "tool_calls"];
    let error = stream(&text, "").replace("[DONE]", r#"{"error":{"type":"overloaded_error"}}"#);
    for body in reasons.map(|it| stream(&text, it)).into_iter().chain([error]) {
        let error = error_of(200, body).await;
        assert!(matches!(error, ModelError::Aborted { after_bytes: 16, .. }), "{error}");
    }
    let stub = Stub::new(move |_, _| stream(&text, "model_length").into_response()).await;
    assert_eq!(call(&stub.client).await.unwrap().finish, Finish::Length);
}

#[tokio::test]
async fn embeddings_are_repeated_three_times_after_a_passing_failure() {
    let stub =
        Stub::new(|_, _| ([("retry-after-ms", "1")], refusal(502, "down")).into_response()).await;
    has(stub.client.embed(&["a".into()]).await.unwrap_err(), "status 502");
    assert_eq!(stub.requests.lock().len(), 4);
}

#[tokio::test]
async fn tokens_that_only_the_total_has_count_as_output() {
    let usage = json!({ "prompt_tokens": 200, "completion_tokens": 20, "total_tokens": 3220 });
    let body = json!({ "choices": [{ "message": { "content": "Hi" } }], "usage": usage });
    let stub = Stub::new(move |_, _| body.to_string().into_response()).await;
    assert_eq!(call(&stub.client).await.unwrap().usage, Some(Usage { input: 200, output: 3020 }));
}
