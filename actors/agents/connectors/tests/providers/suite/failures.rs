//! The claims about servers that fail.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use serde_json::json;
use umbel_agents::*;
use umbel_testkit::agents::*;

use super::conversations::two_calls;
use super::{add_step, ask, hi, with_tools};
use crate::mock::*;

pub(super) async fn each_error_has_its_class_and_is_not_repeated<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let status = |(status, body)| Reply::Status(status, body);
    mock.push(status(D::error(Trouble::Overloaded)));
    mock.push(Reply::Events(vec![D::error(Trouble::OverloadedEvent).1]));
    mock.push(status(D::error(Trouble::Full)));
    mock.push(status(D::error(Trouble::Unpaid)));
    mock.push(Reply::Status(307, json!({})));
    let (mut errors, client) = (Vec::new(), mock.client());
    while errors.len() < 5 {
        errors.push(client.call_once(&hi(), &|_| {}).await.unwrap_err());
    }
    let is_right = matches!(
        errors[..],
        [
            ModelError::Unavailable { retry_after: Some(wait), .. },
            ModelError::Unavailable { retry_after: None, .. },
            ModelError::WindowFull { window_tokens: Some(4096), input_tokens: Some(5000), .. },
            ModelError::Refused { status: 402, .. },
            ModelError::Refused { status: 307, .. },
        ] if wait == Duration::from_millis(2500)
    );
    assert!(is_right && mock.requests() == 5, "{errors:#?}");
}

pub(super) async fn each_end_of_an_answer_is_told_apart<D: Dialect>() {
    let (mock, events) =
        (Mock::<D>::start().await, |end| D::answer(&["Your ", "refund"], &[], end));
    for (end, finish) in [(Stop::Length, Finish::Length), (Stop::Refused, Finish::Refused)] {
        mock.push(Reply::Events(events(end)));
        let answer = ask(&mock.client(), &hi()).await.unwrap();
        assert_eq!((&*answer.text, answer.finish), ("Your refund", finish));
    }
    mock.push(Reply::Events(events(Stop::Failed)));
    let error = ask(&mock.client(), &hi()).await.unwrap_err();
    assert!(matches!(error, ModelError::Aborted { after_bytes: 11, .. }), "{error}");

    let mut unfinished = events(Stop::Complete);
    unfinished.pop();
    mock.push(Reply::Events(unfinished.clone()));
    assert_eq!(ask(&mock.client(), &hi()).await, Err(ModelError::Cut { after_bytes: 11 }));
    let short = Duration::from_millis(20);
    mock.push(Reply::Stalled(unfinished));
    has(ask(&mock.client().silence_max(short), &hi()).await.unwrap_err(), "`silence_max`");
    mock.push(Reply::Stalled(Vec::new()));
    has(ask(&mock.client().start_max(short), &hi()).await.unwrap_err(), "`start_max`");
}

pub(super) async fn an_answer_beyond_the_bounds_is_unreadable<D: Dialect>() {
    let (mock, text) = (Mock::<D>::start().await, "x".repeat(900_000));
    let calls = |count| vec![("pay", json!({})); count];
    mock.calls(&calls(128));
    assert_eq!(ask(&mock.client(), &hi()).await.unwrap().calls.len(), 128);
    mock.calls(&calls(129));
    has(ask(&mock.client(), &hi()).await.unwrap_err(), "more than 128 calls");
    let piece = D::answer(&["PIECE"], &[], Stop::Complete);
    let at = piece.iter().position(|it| it.to_string().contains("PIECE")).unwrap();
    let large = serde_json::from_str(&piece[at].to_string().replace("PIECE", &text)).unwrap();
    mock.push(Reply::Stalled([&piece[..at], &vec![large; 5][..]].concat()));
    has(ask(&mock.client(), &hi()).await.unwrap_err(), "more than 4 MiB");
}

pub(super) async fn reasoning_that_the_server_cannot_verify_is_left_out_once<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let ((mut request, answer), client) = (two_calls(&mock).await, mock.client());
    add_step(&mut request, answer);
    let message = "Invalid `signature` in `thinking` block";
    mock.push(Reply::Status(400, json!({ "error": { "message": message } })));
    for is_signed in [false, true] {
        ask(&client, &request).await.unwrap();
        assert_eq!(mock.seen().is_signed, is_signed);
    }
}

pub(super) async fn a_key_is_renewed_and_stays_secret_and_a_header_is_sent<D: Dialect>() {
    let (mock, asked) = (Mock::<D>::start().await, AtomicUsize::new(0));
    let error = ask(&mock.client().key("expired"), &hi()).await.unwrap_err().to_string();
    assert!(
        error.contains("401") && error.contains("[key]") && !error.contains("expired"),
        "{error}"
    );
    let keys = move || {
        std::future::ready(
            ["expired", KEY].get(asked.fetch_add(1, Relaxed)).copied().ok_or("no more"),
        )
    };
    let client = mock.client().renewable_key(keys).header("x-team", "refunds");
    for _ in 0..2 {
        ask(&client, &hi()).await.unwrap();
    }
    assert_eq!(mock.seen().headers["x-team"], "refunds");
}

pub(super) async fn a_call_that_the_server_cannot_force_is_demanded_and_checked<D: Dialect>() {
    let mock = Mock::<D>::start().await;
    let tool_choice = ToolChoice::Named("b.c".into());
    let request = ModelRequest { tool_choice, ..with_tools(&["a", "b.c"]) };
    for message in [
        r#"tool_choice: type "tool" and "any" are not supported for this model."#,
        "Thinking mode does not support this tool_choice",
    ] {
        let client = mock.client();
        mock.push(Reply::Status(400, json!({ "error": { "message": message } })));
        mock.calls(&[("b_c", json!({}))]);
        assert_eq!(ask(&client, &request).await.unwrap().calls[0].name, "b.c");
        assert_eq!(mock.seen().choice, "auto");
        has(mock.seen().instructions, "must call the tool `b_c`");

        mock.calls(&[("a", json!({})), ("b_c", json!({}))]);
        has(ask(&client, &request).await.unwrap_err(), "does not call the tool `b_c`");
        let any = ModelRequest { tool_choice: ToolChoice::Required, ..request.clone() };
        has(ask(&client, &any).await.unwrap_err(), "does not call a tool");
        ask(&client, &with_tools(&["a"])).await.unwrap();
        assert_eq!(mock.seen().instructions, "You help.");
    }
}
