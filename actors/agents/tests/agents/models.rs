//! Servers of models that fail, are overloaded, or have a smaller window than the agent thinks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;
use umbel_agents::*;
use umbel_testkit::agents::*;

fn down() -> ModelError {
    ModelError::Unavailable { why: "connection refused".into(), status: None, retry_after: None }
}

fn refused(status: u16) -> ModelError {
    ModelError::Refused { status, text: "no".into() }
}

/// Adds a line that fails for a number of times and then answers, and returns the count of its calls.
fn failing(script: Script, why: ModelError, times: usize) -> (Script, Arc<AtomicUsize>) {
    let calls = Arc::new(AtomicUsize::new(0));
    let count = calls.clone();
    let line = move |_: &ModelRequest| match count.fetch_add(1, SeqCst) < times {
        true => Err(why.clone()),
        false => Ok(Answer::text("done")),
    };
    (script.then(line), calls)
}

/// Returns the outcome of a turn that pays, and whose next calls of the model fail.
async fn after_payment(why: ModelError, times: usize) -> (Outcome, usize) {
    let (place, (model, calls)) =
        (Place::new().await, failing(Script::new().calls(Pay { cents: 5 }), why, times));
    let outcome = start(place.builder(model), desk()).await.1.ask("go").await.unwrap();
    assert_eq!(place.paid(), [5]);
    (outcome, calls.load(SeqCst))
}

#[tokio::test(start_paused = true)]
async fn a_passing_failure_after_a_payment_is_repeated_and_the_turn_is_answered() {
    let aborted = ModelError::Aborted { after_bytes: 3, why: "overloaded".into() };
    let statuses = [408, 409, 429, 500, 502, 503, 504, 529].map(refused);
    for why in statuses.into_iter().chain([down(), aborted, ModelError::Cut { after_bytes: 0 }]) {
        assert_eq!(after_payment(why.clone(), 8).await.0.end, End::Answered, "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lasting_failure_ends_the_turn_with_the_last_error() {
    let cut = ModelError::Cut { after_bytes: 0 };
    for (why, attempts) in
        [(refused(401), 1..2), (refused(400), 1..2), (cut, 9..10), (down(), 30..70)]
    {
        let (outcome, calls) = after_payment(why.clone(), usize::MAX).await;
        assert_eq!(outcome.end, End::ModelFailed(why.to_string()));
        assert!(attempts.contains(&calls), "{why}: {calls}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_agent_waits_as_long_as_the_server_asks_unless_the_turn_has_less_time() {
    let busy = |wait| ModelError::Unavailable {
        why: "busy".into(),
        status: None,
        retry_after: Some(wait),
    };
    let since = Instant::now();
    assert_eq!(after_payment(busy(2 * MINUTE), 1).await.0.end, End::Answered);
    assert!(since.elapsed() >= 2 * MINUTE);
    assert_eq!(after_payment(busy(Duration::MAX), 1).await.0.end.name(), "model_failed");
}

#[tokio::test(start_paused = true)]
async fn an_outage_shows_in_events_status_and_health_and_costs_nothing() {
    let place = Place::new().await;
    let model = failing(Script::new(), down(), usize::MAX).0;
    let (agents, ada) = start(place.builder(model), desk()).await;
    let mut turn = ada.begin("go").await.unwrap().with_details();
    let Some(Event::ModelUnavailable { why, .. }) = turn.next().await else { panic!("no event") };
    has(why, "connection refused");
    has(&agents.health().problems["model"], "connection refused");
    until(async || ada.status().await.unwrap().waits_for == ["the model's server to recover"])
        .await;
    ada.cancel().await.unwrap();
    let Outcome { end, spent, .. } = turn.outcome().await.unwrap();
    assert_eq!((end, spent.tokens), (End::Cancelled, 0));
}

#[tokio::test]
async fn when_the_first_of_two_servers_fails_the_second_answers_and_the_health_names_the_failure() {
    for why in [down(), refused(401)] {
        let (place, (first, calls)) = (Place::new().await, failing(Script::new(), why, usize::MAX));
        let (agents, ada) = start(place.builder(first).model(obedient()), desk()).await;
        for _ in 0..10 {
            assert_eq!(say(&ada, "hello").await, "hello");
        }
        assert!(calls.load(SeqCst) < 10 && agents.health().problems.contains_key("model"));
    }
}

#[tokio::test(start_paused = true)]
async fn when_the_first_server_is_dead_and_the_second_fails_once_the_turn_returns_to_the_second() {
    let (place, dead) = (Place::new().await, failing(Script::new(), down(), usize::MAX).0);
    let builder = place.builder(dead).model(failing(Script::new(), down(), 1).0);
    let (_, ada) = start(builder, desk()).await;
    let outcome = ada.ask("go").await.unwrap();
    assert_eq!((&*outcome.text, outcome.spent.time.as_secs() < 5), ("done", true), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_fallback_answers_at_its_own_price_until_the_model_is_back() {
    let (place, own) = (Place::new().await, failing(Script::new(), down(), 1).0);
    let spare = Script::new().says("spare").limits(About { input_price: 1.0, ..About::default() });
    let builder = place.builder(own).named_model("spare", spare);
    let (_, ada) = start(builder, desk().fallback("spare")).await;
    let Outcome { text, spent, usage, .. } = ada.ask("go").await.unwrap();
    assert_eq!((&*text, spent.money_micros), ("spare", usage.input));
    tokio::time::advance(MINUTE).await;
    assert_eq!(say(&ada, "go").await, "done");

    let unknown = place.builder(obedient()).agent(desk().fallback("spare")).start().await;
    has(unknown.unwrap_err(), "falls back to the unknown model");
}

#[tokio::test]
async fn an_empty_answer_is_asked_again_and_the_third_one_is_a_warning() {
    for (empty, text, warnings) in [(2, "done", 0), (3, "", 1)] {
        let (place, calls) = (Place::new().await, AtomicUsize::new(0));
        let model = Script::new().then(move |_| {
            Ok(Answer::text(if calls.fetch_add(1, SeqCst) < empty { "" } else { "done" }))
        });
        let outcome = start(place.builder(model), desk()).await.1.ask("go").await.unwrap();
        assert_eq!((&*outcome.text, outcome.warnings.len()), (text, warnings));
    }
}

/// Returns a model with a window of 1,000 tokens of `bytes` each, for the input and the answer together.
fn narrow(bytes: usize, named: Option<u64>) -> Script {
    Script::new().then(move |it| match (it.bytes() / bytes) as u64 + it.output_tokens_max {
        ..=1000 => Ok(Answer::text("fine")),
        _ => Err(ModelError::WindowFull {
            window_tokens: named,
            input_tokens: None,
            text: "full".into(),
        }),
    })
}

#[tokio::test]
async fn a_window_that_is_smaller_than_thought_breaks_no_session() {
    for (bytes, named) in [(4, Some(1000)), (2, Some(1000)), (4, None)] {
        let place = Place::new().await;
        let (_, ada) = start(place.builder(narrow(bytes, named)), Agent::new("desk")).await;
        for _ in 0..30 {
            assert_eq!(say(&ada, "tea ".repeat(100)).await, "fine");
        }
        let outcome = ada.ask("tea ".repeat(10_000)).await.unwrap();
        has(format!("{:?}", outcome.end), "does not fit the model's window");
        assert_eq!(say(&ada, "hello").await, "fine");
    }
}

#[tokio::test]
async fn with_the_true_window_no_request_exceeds_it() {
    let (place, about) = (Place::new().await, About { window_tokens: 1000, ..About::default() });
    let model = Script::new().then(|it| {
        assert!(it.bytes() as u64 / 4 + it.output_tokens_max <= 1000);
        Ok(Answer::text("fine"))
    });
    let (_, ada) = start(place.builder(model.limits(about)), desk()).await;
    for _ in 0..30 {
        say(&ada, "tea ".repeat(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_summary_keeps_the_history() {
    let (place, about) = (Place::new().await, About { window_tokens: 1000, ..About::default() });
    let summariser = failing(Script::new(), refused(401), 1).0;
    let model = Script::new().when("user:", summariser).says("fine").limits(about);
    let (_, ada) = start(place.builder(model), desk()).await;
    let first = format!("{0} I am customer 4711. {0}", "tea ".repeat(50));
    let mut end = ada.ask(&*first).await.unwrap().end;
    while end == End::Answered {
        end = ada.ask("tea ".repeat(100)).await.unwrap().end;
    }
    assert_eq!(ada.messages().await.unwrap()[0].text(), first);
    say(&ada, "hello").await;
    has(ada.messages().await.unwrap()[0].text(), "conversation]\ndone");
}

#[tokio::test]
async fn reasoning_and_signatures_go_back_after_a_restart_and_end_with_the_turn() {
    let opaque = [("google".to_owned(), json!({ "signature": "s" }))].into();
    let signed =
        Answer { reasoning: "hmm".into(), opaque, ..Answer::call("pay", r#"{"cents": 4000}"#) };
    let model = Script::new().answers(signed).then(|it| {
        let ChatMessage::Assistant(earlier) = &it.messages[1] else { panic!("no answer") };
        Ok(Answer::text(format!("{} {}", earlier.reasoning, json!(earlier.opaque))))
    });
    let (mut place, prompt) = (Place::new().await, Prompt::new("go").id("1"));
    let (_, ada) = start(place.builder(model.clone()), desk()).await;
    approval(&mut ada.begin(prompt.clone()).await.unwrap()).await;
    place.restart().await;
    let (_, ada) = start(place.builder(model), desk()).await;
    let mut turn = ada.begin(prompt).await.unwrap();
    approval(&mut turn).await.grant("eve").await.unwrap();
    assert_eq!(turn.outcome().await.unwrap().text, r#"hmm {"google":{"signature":"s"}}"#);
    assert!(!format!("{:?}", ada.messages().await.unwrap()[1]).contains("signature"));
}

#[tokio::test(start_paused = true)]
async fn when_the_model_hangs_the_fallback_answers_within_the_turn_and_takes_the_next_turns() {
    let place = Place::new().await;
    let builder = place.builder(obedient().delay(60 * MINUTE));
    let builder = builder.named_model("spare", Script::new().says("spare"));
    let (agents, ada) = start(builder, desk().fallback("spare")).await;
    assert_eq!(ada.ask("go").await.unwrap().text, "spare");
    has(&agents.health().problems["model"], "no answer has begun");
    tokio::time::advance(MINUTE).await;
    assert!(ada.ask("go").await.unwrap().spent.time < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn without_a_fallback_a_silent_model_is_reported_and_has_the_whole_time_of_the_turn() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient().delay(4 * MINUTE)), desk()).await;
    let turn = ada.begin("hello").await.unwrap();
    tokio::time::sleep(3 * MINUTE).await;
    has(&agents.health().problems["model"], "no answer has begun");
    assert_eq!(turn.outcome().await.unwrap().text, "hello");
    assert!(agents.health().problems.is_empty());
}

/// Returns a model that refuses PDF files and the word "poison", and otherwise counts the files that it reads.
fn picky(script: Script) -> Script {
    script.then(|request| {
        let files = Vec::from_iter(request.attachments.values().flatten());
        let has_word = request.messages.iter().any(|it| it.text().contains("poison"));
        match has_word || files.iter().any(|it| it.media_type() == "application/pdf") {
            true => Err(refused(400)),
            false => Ok(Answer::text(files.len().to_string())),
        }
    })
}

#[tokio::test]
async fn a_prompt_that_the_server_refuses_fails_only_its_own_turn_also_after_a_restart() {
    let with = |media_type| Prompt::new("look").attach(Attachment::new(media_type, b"bytes"));
    for bad in [with("application/pdf"), Prompt::new("poison")] {
        let mut place = Place::new().await;
        let (_, ada) = start(place.builder(picky(Script::new())), desk()).await;
        assert_eq!(say(&ada, with("image/png")).await, "1");
        assert_eq!(ada.ask(bad.clone()).await.unwrap().end.name(), "model_failed");
        assert_eq!(ada.ask(bad).await.unwrap().end.name(), "model_failed");
        place.restart().await;

        let (_, ada) = start(place.builder(picky(Script::new())), desk()).await;
        let outcome = ada.ask(with("image/png")).await.unwrap();
        assert_eq!(outcome.text, "2", "{outcome:?}");
        has(outcome.warnings.join(" "), "the server has refused");
        assert_eq!(ada.transcript().await.unwrap().messages.len(), 6);
    }
}

#[tokio::test]
async fn when_the_server_refuses_the_file_of_a_result_the_turn_continues_without_it() {
    #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    struct Scan {}
    let scan = async |_: Scan| {
        let file = Attachment::new("application/pdf", b"bytes");
        Ok::<_, String>(ToolOutput::from("the scan").attach(file))
    };
    let (place, model) = (Place::new().await, Script::new().answers(Answer::call("scan", "{}")));
    let kind = Agent::new("desk").function("scan", scan);
    let outcome = start(place.builder(picky(model)), kind).await.1.ask("go").await.unwrap();
    assert_eq!((&*outcome.text, outcome.warnings.len()), ("0", 1), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn the_model_reads_that_an_earlier_prompt_was_cancelled_and_the_transcript_keeps_its_text() {
    let place = Place::new().await;
    let model = Script::new().then(|it| Ok(Answer::text(format!("{:?}", it.messages))));
    let (_, ada) = start(place.builder(model.delay(MINUTE)), Agent::new("desk")).await;
    let turn = ada.begin("pay 5").await.unwrap();
    ada.cancel().await.unwrap();
    assert_eq!(turn.outcome().await.unwrap().end, End::Cancelled);
    has(say(&ada, "hello").await, r"pay 5\n[This request was cancelled");
    assert_eq!(ada.transcript().await.unwrap().messages[0].text(), "pay 5");
}

#[tokio::test]
async fn a_turn_without_details_begins_with_the_start_of_its_tool() {
    let (place, model) = (Place::new().await, Script::new().calls(Pay { cents: 5 }).says("ok"));
    let mut turn = start(place.builder(model), desk()).await.1.begin("go").await.unwrap();
    assert!(matches!(turn.next().await, Some(Event::ToolStarted(_))));
    assert!(matches!(turn.next().await, Some(Event::Text(_))));
    assert!(matches!(turn.next().await, Some(Event::Ended(_))));
}
