//! The client against servers that differ and fail.

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use umbel_agents::models::{Fault, ModelServer, OpenAi};
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::stub::{Stub, call, stream};

#[tokio::test]
async fn twelve_dialects_give_the_same_answer() {
    let (text, one, two) = (json!({ "content": "Hé" }), r#"{"n":1}"#, r#"{"n":2}"#);
    let part = |index: Option<u8>, id: Option<&str>, name: &str, arguments: Value| json!({ "index": index, "id": id, "function": { "name": name, "arguments": arguments } });
    let calls = |parts: &[Value]| {
        stream(
            &Vec::from_iter(
                parts.iter().map(|it| json!({ "tool_calls": [it] })).chain([text.clone()]),
            ),
            "stop",
        )
    };
    let both =
        [part(Some(0), Some("a"), "f", one.into()), part(Some(1), Some("b"), "f", two.into())];
    let (plain, head) = (calls(&both), part(Some(0), Some("a"), "f", one[..3].into()));
    let dialects = [
        ("plain", plain.clone()),
        (
            "interleaved parts",
            calls(&[head.clone(), both[1].clone(), part(Some(0), None, "", one[3..].into())]),
        ),
        (
            "repeated names",
            calls(&[head, part(Some(0), Some("a"), "f", one[3..].into()), both[1].clone()]),
        ),
        ("no id, no index", calls(&[one, two].map(|it| part(None, None, "f", it.into())))),
        ("one index", calls(&[one, two].map(|it| part(Some(0), Some(it), "f", it.into())))),
        (
            "arguments as an object",
            calls(&[1, 2].map(|n| part(Some(n), None, "f", json!({ "n": n })))),
        ),
        (
            "empty usage and choices",
            format!("data: {{\"usage\":{{}},\"choices\":[],\"error\":null}}\n\n{plain}"),
        ),
        ("no end marker", plain.replace("\n\ndata: [DONE]\n\n", "")),
        ("no finish reason", plain.replace("\"stop\"", "null")),
        ("CRLF and comments", plain.replace("data: ", ": ping\n\ndata:").replace('\n', "\r\n")),
        ("content in parts", plain.replace("\"Hé\"", r#"[{"type":"text","text":"Hé"}]"#)),
        (
            "no stream",
            json!({ "choices": [{ "message": { "content": "Hé", "tool_calls": both } }] })
                .to_string(),
        ),
    ];
    let server = ModelServer::start(Script::new()).await.unwrap();
    for (name, body) in dialects {
        server.inject(Fault::Body(body));
        let answer = call(&server.client()).await.expect(name);
        let calls: Vec<_> = answer.calls.iter().map(|it| (&*it.name, &*it.arguments)).collect();
        assert_eq!(
            (&*answer.text, calls, answer.usage),
            ("Hé", vec![("f", one), ("f", two)], None),
            "{name}"
        );
    }
}

#[tokio::test]
async fn each_fault_of_a_server_is_reported() {
    let server = ModelServer::start(Script::new().says("one two three")).await.unwrap();
    let cases = [
        (Fault::RetryAfter(MINUTE), "unavailable: it answered with status 429"),
        (Fault::WindowFull(4096), "does not fit the model's window"),
        (Fault::Aborted, "aborted after 4 bytes"),
        (Fault::Refusal(404, "no such model".into()), "404: no such model"),
        (Fault::Status(401), "status 401"),
        (Fault::Status(500), "status 500"),
        (Fault::Status(307), "status 307"),
        (Fault::CutAfter(70), "broke off"),
        (Fault::Body("<html>".into()), "not JSON"),
        (Fault::Body(r#"{"error": "bad key sesame"}"#.into()), "bad key [key]"),
        (Fault::Body(format!("data: {}", "x".repeat(3 << 20))), "longer than 1 MiB"),
    ];
    for (fault, expected) in cases {
        server.inject(fault);
        has(
            call(&server.client().key("sesame\n"))
                .await
                .map_or_else(|why| why.to_string(), |it| it.text),
            expected,
        );
    }
    has(OpenAi::at("localhost:1").unwrap_err(), "write it like");
}

#[tokio::test]
async fn a_broken_stream_is_repeated_and_charged_and_requests_stay_valid() {
    let (place, server) = (Place::new().await, ModelServer::start(obedient()).await.unwrap());
    let (_, ada) =
        start(place.builder(server.client().parameter("max_completion_tokens", 99)), desk()).await;
    server.inject(Fault::CutAfter(10));
    let outcome = ada.ask("no.tool {broken").await.unwrap();
    assert!(outcome.end == End::Answered && outcome.spent.tokens > 100, "{outcome:?}");
    let request = server.last_request();
    let (earlier, pay) =
        (&request["messages"][1]["tool_calls"][0]["function"], &request["tools"][1]["function"]);
    assert_eq!(earlier["name"], "no_tool");
    assert_eq!([&earlier["arguments"], &pay["description"]], ["{}", "Pays money."]);
    assert_eq!(
        pay["parameters"]["properties"],
        json!({ "cents": { "type": "integer", "minimum": 0 } })
    );
    assert!(request["max_completion_tokens"] == 99 && request["max_tokens"].is_null());

    server.inject(Fault::Body(
        r#"{"data": [{"index": 1, "embedding": [2]}, {"index": 0, "embedding": [1]}]}"#.into(),
    ));
    assert_eq!(server.client().embed(&["a".into(), "b".into()]).await.unwrap(), [[1.0], [2.0]]);
}

#[tokio::test]
async fn a_dropped_turn_closes_its_connection_to_the_model_at_once() {
    let (place, server) = (Place::new().await, ModelServer::start(obedient()).await.unwrap());
    let client = server
        .client()
        .silence_max(9 * MINUTE)
        .limits(About { calls_max: 200, ..About::default() });
    let ((agents, _), streams) =
        (start(place.builder(client), desk()).await, size("TEST_STREAMS", 20));
    (0..streams).for_each(|_| server.inject(Fault::Slow(9 * MINUTE)));
    let mut turns = join_all((0..streams).map(async |key| {
        agents.get("desk", &key.to_string()).unwrap().begin("hello").await.unwrap()
    }))
    .await;
    until(async || server.open_responses() == streams).await;
    // A paused clock stands still while a blocking task runs, so no timer can close a connection.
    tokio::time::pause();
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    let guard = tokio::task::spawn_blocking(move || ended.recv_timeout(MINUTE));
    while turns.pop().is_some() {
        while server.open_responses() != turns.len() {
            assert!(!guard.is_finished(), "the connection stays open");
            tokio::task::yield_now().await;
        }
    }
}

#[tokio::test]
async fn reasoning_in_tags_at_the_start_is_no_part_of_the_text_however_the_stream_is_cut() {
    for (content, text, reasoning) in [
        ("\n<think>a plän</think>\n\nHi", "Hi", "a plän"),
        ("Write <think>so</think>.", "Write <think>so</think>.", ""),
        ("<thin", "<thin", ""),
        ("<think> is a tag", "<think> is a tag", ""),
    ] {
        let letters = content.chars().map(|it| json!({ "content": it })).collect();
        for deltas in [letters, vec![json!({ "content": content })]] {
            let (stub, streamed) = (Stub::answering(deltas).await, Mutex::new(String::new()));
            let sink = |piece: &str| streamed.lock().push_str(piece);
            let answer = stub.client.call(&ModelRequest::default(), &sink).await.unwrap();
            assert_eq!((&*answer.text, &*answer.reasoning), (text, reasoning));
            assert_eq!(*streamed.lock(), text);
        }
    }
}

#[tokio::test]
async fn a_long_id_of_a_call_goes_back_in_at_most_40_characters() {
    let (mut answer, id) = (Answer::call("f", "{}"), "x".repeat(90));
    answer.calls[0].id.clone_from(&id);
    let messages = vec![ChatMessage::Assistant(answer), ChatMessage::Tool { id, text: "1".into() }];
    let stub = Stub::answering(vec![json!({ "content": "ok" })]).await;
    let sent = stub.sent(&ModelRequest { messages, ..ModelRequest::default() }).await;
    let id = &sent["messages"][1]["tool_calls"][0]["id"];
    assert!(id.as_str().unwrap().len() <= 40 && *id == sent["messages"][2]["tool_call_id"]);
}
