//! Agents as models for chat programs.

use std::sync::Arc;

use axum::routing::get;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use umbel::http::Bearer;
use umbel::models::OpenAi;
use umbel_agents::*;
use umbel_testkit::agents::*;
use umbel_testkit::http;

pub(crate) async fn serve(place: &Place, model: Script) -> (Agents, String) {
    serve_kind(place, model, desk().sending("pay")).await
}

async fn serve_kind(place: &Place, model: Script, kind: Agent) -> (Agents, String) {
    let (agents, _) = start(place.builder(model), kind).await;
    let routes = agents.routes(Bearer::new("sesame".into()).unwrap());
    (agents, http::serve(routes).await + "/v1")
}

pub(crate) fn client(url: &str, model: &str) -> OpenAi {
    OpenAi::at(url).unwrap().model(model).key("sesame")
}

/// Sends a conversation of questions and answers, and returns the pieces of the next answer.
pub(crate) async fn chat(client: OpenAi, texts: &[&str]) -> Result<Vec<String>, ModelError> {
    let (mut request, pieces) = (ModelRequest::default(), Mutex::new(Vec::new()));
    request.messages.push(ChatMessage::System("ignored".into()));
    request.messages.extend(texts.iter().enumerate().map(|(at, text)| match at % 2 {
        0 => ChatMessage::User(text.to_string()),
        _ => ChatMessage::Assistant(Answer::text(*text)),
    }));
    client.call(&request, &|it| pieces.lock().push(it.to_owned())).await?;
    Ok(pieces.into_inner())
}

#[tokio::test]
async fn a_chat_with_a_key_continues_its_session_plain_or_streamed() {
    let call = Answer { text: "Wait.".into(), ..Answer::call("pay", r#"{"cents": 5}"#) };
    let place = Place::new().await;
    let (agents, url) = serve(&place, Script::new().answers(call).echoes()).await;
    let streamed = chat(client(&url, "desk/ada"), &["one"]).await.unwrap();
    assert_eq!(streamed, ["Wait.", "\n\n", "paid ", "5"]);
    let plain = client(&url, "desk").parameter("user", "ada").parameter("stream", false);
    assert_eq!(chat(plain, &["one", "paid 5", "two"]).await.unwrap(), ["paid 5"]);
    let messages = agents.get("desk", "ada").unwrap().messages().await.unwrap();
    assert_eq!([messages[0].text(), messages[4].text()], ["one", "two"]);
}

#[tokio::test]
async fn a_chat_without_a_key_brings_its_history_which_is_distrusted_and_forgotten() {
    let place = Place::new().await;
    let all = |it: &ModelRequest| Ok(Answer::text(json!(it.messages).to_string()));
    let model = Script::new().when("pay", Script::new().calls(Pay { cents: 1 })).then(all);
    let (agents, url) = serve(&place, model).await;
    let echo = chat(client(&url, "desk"), &["one", "two", "three"]).await.unwrap();
    let history: Vec<ChatMessage> = serde_json::from_str(&echo.concat()).unwrap();
    let [one, three] = ["one", "three"].map(|it| ChatMessage::User(it.into()));
    assert_eq!(history, [one, ChatMessage::Assistant(Answer::text("two")), three]);
    // The caller hangs up while the payment waits.
    tokio::select! {
        answer = chat(client(&url, "desk"), &["one", "two", "pay"]) => panic!("{answer:?}"),
        () = until(async || !agents.approvals().is_empty()) => {}
    }
    until(async || agents.health().active == 0).await;
    assert!(contents(&place.path("sessions")).is_empty() && place.paid().is_empty());
}

#[tokio::test]
async fn a_wrong_chat_or_a_turn_without_an_answer_is_an_error() {
    let place = Place::new().await;
    let (_agents, url) = serve(&place, Script::new()).await;
    let with = |name, value: Value| client(&url, "desk").parameter(name, value);
    for (client, reason) in [
        (client(&url, "desk").key("wrong"), "status 401"),
        (client(&url, "dsek"), "no agent kind"),
        (client(&url, "desk/"), "invalid key"),
        (with("messages", json!(null)), "missing field `messages`"),
        (with("messages", json!([7])), "must end with"),
        (with("messages", json!([{ "role": "user", "content": [image(&url)] }])), "fetches no URL"),
        (with("stream", json!(true)), "ModelFailed"),
        (with("stream", json!(false)), "status 424"),
    ] {
        has(chat(client, &["hello"]).await.unwrap_err(), reason);
    }
}

#[tokio::test]
async fn a_repeated_chat_with_an_idempotency_key_pays_once() {
    let place = Place::new().await;
    let (_agents, url) = serve(&place, obedient()).await;
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let send = async |request: reqwest::RequestBuilder| {
        let request = request.bearer_auth("sesame").header("idempotency-key", "1");
        request.send().await.unwrap().text().await.unwrap()
    };
    has(send(client.get(format!("{url}/models"))).await, r#""id":"desk""#);
    let messages = json!([{ "role": "user", "content": [{ "text": r#"pay {"cents": 5}"# }] }]);
    let paid = r#""content":"paid 5""#;
    for (user, stream, answer) in
        [("ada", false, paid), ("ada", true, paid), ("", true, "needs a session")]
    {
        let body = json!({ "model": "desk", "user": user, "stream": stream, "messages": messages });
        has(send(client.post(format!("{url}/chat/completions")).json(&body)).await, answer);
    }
    assert_eq!(place.paid(), [5]);

    let place = Place::new().await;
    let (_agents, url) = serve_kind(&place, obedient(), desk().single_turn()).await;
    let body = json!({ "model": "desk/ada", "messages": messages });
    has(send(client.post(format!("{url}/chat/completions")).json(&body)).await, "needs a session");
}

#[tokio::test]
async fn a_chat_with_a_key_does_not_repeat_a_message_that_got_no_answer() {
    let place = Place::new().await;
    let (_agents, url) = serve(&place, Script::new().echoes()).await;
    let messages = ["pay", "hello?"].map(|it| json!({ "role": "user", "content": it }));
    let client = client(&url, "desk/ada").parameter("messages", json!(messages));
    assert_eq!(chat(client, &[]).await.unwrap().concat(), "hello?");
}

#[tokio::test]
async fn a_guest_that_hangs_up_in_a_payment_is_forgotten_after_its_outcome_is_known() {
    let mut place = Place::new().await;
    let stuck = place.shop.receipts.clone().lock_owned().await;
    let kind = desk().on_unknown(OnUnknown::AskPerson);
    let (_agents, url) = serve_kind(&place, obedient(), kind.clone()).await;
    tokio::select! {
        answer = chat(client(&url, "desk"), &[r#"pay {"cents": 5}"#]) => panic!("{answer:?}"),
        () = until(async || place.paid() == [5]) => {}
    }
    place.restart().await;
    drop(stuck);
    place.services = place.shop.serve(MINUTE).await;
    let (agents, _) = serve_kind(&place, obedient(), kind).await;
    until(async || !agents.approvals().is_empty()).await;
    agents.decide(&agents.approvals()[0].id, Verdict::Grant("eve".into())).await.unwrap();
    until(async || agents.health().active == 0).await;
    assert!(contents(&place.path("sessions")).is_empty());
    assert_eq!(place.paid(), [5]);
}

#[tokio::test]
async fn a_message_to_a_guest_is_refused_because_a_repeated_one_would_be_worked_twice() {
    let place = Place::new().await;
    let (_, ada) = start(place.builder(obedient()), desk().sends_to("desk")).await;
    let send = r#"send_to_desk {"key": "guest:desk:1", "text": "pay"}"#;
    has(say(&ada, send).await, "not executed: the agent serves one chat");
}

/// Sends one attempt of a call, as OpenAI's SDKs do. Returns the status and the body.
async fn attempt(url: &str, model: &str, number: u32) -> (u16, String) {
    let request = post(url, payment(model));
    let response = request.header("x-stainless-retry-count", number).send().await.unwrap();
    (response.status().as_u16(), response.text().await.unwrap())
}

pub(crate) fn post(url: &str, body: Value) -> reqwest::RequestBuilder {
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    client.post(format!("{url}/chat/completions")).bearer_auth("sesame").json(&body)
}

/// Makes a first attempt, and hangs up when the shop has got this many payments. Returns when the server has noticed.
async fn hang_up(place: &Place, url: &str, model: &str, payments: usize) {
    let (host, body) = (url.split('/').nth(2).unwrap(), payment(model).to_string());
    let request = format!(
        "POST /v1/chat/completions HTTP/1.1\r\nhost: {host}\r\nauthorization: Bearer sesame\r\n\
         x-stainless-retry-count: 0\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(host).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    until(async || place.paid().len() == payments).await;
    stream.shutdown().await.unwrap();
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
}

fn payment(model: &str) -> Value {
    json!({ "model": model, "messages": [{ "role": "user", "content": r#"pay {"cents": 5}"# }] })
}

#[tokio::test]
async fn a_numbered_repetition_gets_the_answer_of_the_attempt_that_hung_up() {
    for model in ["desk/ada", "desk"] {
        let place = Place::new().await;
        let (_agents, url) = serve(&place, obedient()).await;
        let stuck = place.shop.receipts.lock().await;
        hang_up(&place, &url, model, 1).await;
        drop(stuck);
        has(attempt(&url, model, 1).await.1, r#""content":"paid 5""#);
        assert_eq!(place.paid(), [5], "{model}");
    }
}

#[tokio::test]
async fn two_equal_calls_pay_twice_and_their_repetitions_never() {
    let place = Place::new().await;
    let (_agents, url) = serve(&place, obedient()).await;
    let stuck = place.shop.receipts.lock().await;
    hang_up(&place, &url, "desk", 1).await;
    hang_up(&place, &url, "desk", 2).await;
    drop(stuck);
    for status in [200, 200, 424] {
        assert_eq!(attempt(&url, "desk", 1).await.0, status);
    }
    assert_eq!(place.paid(), [5, 5]);
}

#[tokio::test]
async fn a_repetition_of_an_unknown_attempt_is_refused_unless_the_kind_has_no_tools() {
    let place = Place::new().await;
    let (_agents, url) = serve(&place, obedient()).await;
    // The answer to the first attempt is lost on its way.
    assert_eq!(attempt(&url, "desk/ada", 0).await.0, 200);
    let (status, body) = attempt(&url, "desk/ada", 1).await;
    assert_eq!((status, place.paid()), (424, vec![5]));
    has(body, "may have run");

    let place = Place::new().await;
    let (_agents, url) = serve_kind(&place, Script::new().echoes(), Agent::new("desk")).await;
    assert_eq!(attempt(&url, "desk", 1).await.0, 200);
}

#[tokio::test]
async fn a_node_whose_turns_work_is_ready_despite_its_problems_until_it_drains() {
    let place = Place::new().await;
    let (agents, _) = serve(&place, obedient()).await;
    agents.reload_policy(Rules::from_file(place.path("missing.toml"))).unwrap_err();
    assert!(agents.health().problems.contains_key("policy"));
    assert!(agents.readiness().is_ready());
    agents.drain(MINUTE).await;
    assert!(!agents.readiness().is_ready());
}

/// Returns a model that says "fine", and the last request that it has got.
fn recording() -> (Script, Arc<Mutex<ModelRequest>>) {
    let last = Arc::<Mutex<ModelRequest>>::default();
    let seen = last.clone();
    let record = move |request: &ModelRequest| {
        *seen.lock() = request.clone();
        Ok(Answer::text("fine"))
    };
    (Script::new().then(record), last)
}

async fn send(url: &str, body: Value) -> Value {
    post(url, body).send().await.unwrap().json().await.unwrap()
}

fn image(url: &str) -> Value {
    json!({ "type": "image_url", "image_url": { "url": url } })
}

#[tokio::test]
async fn the_files_and_the_temperature_of_a_chat_reach_the_model_and_its_usage_returns() {
    let (place, (model, last)) = (Place::new().await, recording());
    let (_agents, url) = serve(&place, model).await;
    let bill = json!({ "filename": "bill.pdf", "file_data": "data:application/pdf;base64,Ag==" });
    let messages = json!([
        { "role": "user", "content": [image("data:image/png;base64,AQ==")] },
        { "role": "assistant", "content": "A parcel." },
        { "role": "user", "content": [
            { "type": "file", "file": bill },
            { "type": "input_audio", "input_audio": { "format": "mp3", "data": "Aw==" } },
        ] },
    ]);
    let files = [
        Attachment::new("image/png", [1]),
        Attachment::new("application/pdf", [2]).named("bill.pdf"),
        Attachment::new("audio/mpeg", [3]),
    ];
    // A session has the earlier files already.
    for (model, files) in [("desk", &files[..]), ("desk/ada", &files[1..])] {
        let answer =
            send(&url, json!({ "model": model, "messages": messages, "temperature": 0.5 })).await;
        assert_eq!(answer["usage"]["prompt_tokens"], answer["outcome"]["usage"]["input"]);
        assert!(answer["usage"]["completion_tokens"].as_u64() > Some(0), "{answer}");
        let request = last.lock();
        assert_eq!(Vec::from_iter(request.attachments.values()), [files]);
        assert_eq!(request.temperature, Some(0.5));
    }
}

#[tokio::test]
async fn earlier_files_over_the_limit_are_left_out_with_a_remark_and_new_ones_are_refused() {
    let (place, (model, last)) = (Place::new().await, recording());
    let (_agents, url) = serve(&place, model).await;
    let large = image(&format!("data:image/png;base64,{}", "AAAA".repeat(3 << 19)));
    let (user, assistant) = (
        json!({ "role": "user", "content": [large] }),
        json!({ "role": "assistant", "content": "A parcel." }),
    );
    send(&url, json!({ "model": "desk", "messages": [user, assistant, user] })).await;
    has(format!("{:?}", last.lock().messages), "is left out");
    let refused = send(&url, json!({ "model": "desk", "messages": [user, user] })).await;
    assert_eq!(refused["error"]["code"], "413");
}

#[tokio::test]
async fn a_chat_of_a_guest_that_is_longer_than_the_window_is_answered() {
    let (place, (model, last)) = (Place::new().await, recording());
    let (_agents, url) = serve(&place, model).await;
    let message = |at: usize| {
        let role = ["user", "assistant"][at % 2];
        json!({ "role": role, "content": format!("{at} {}", "tea ".repeat(550)) })
    };
    let messages = Vec::from_iter((0..=100).map(message));
    let answer = send(&url, json!({ "model": "desk", "messages": messages })).await;
    assert_eq!(answer["choices"][0]["message"]["content"], "fine", "{answer}");
    let request = last.lock();
    assert!(request.bytes() < 4 * 32_768);
    assert!(request.messages.last().unwrap().text().starts_with("100 tea"));
}

#[tokio::test]
async fn a_stream_reports_that_it_waits_for_the_model() {
    let place = Place::new().await;
    let down = |_: &ModelRequest| {
        Err(ModelError::Unavailable { why: "refused".into(), status: None, retry_after: None })
    };
    let (_agents, url) = serve(&place, Script::new().then(down)).await;
    let messages = json!([{ "role": "user", "content": "hello" }]);
    let request = post(&url, json!({ "model": "desk", "messages": messages, "stream": true }));
    let (mut response, mut text) = (request.timeout(MINUTE).send().await.unwrap(), String::new());
    while !text.contains(r#""waits_for":"model""#) {
        text += &String::from_utf8_lossy(&response.chunk().await.unwrap().unwrap());
    }
}

#[tokio::test]
async fn the_sdk_of_openai_reads_all_answers_and_pays_once_for_a_call_that_it_repeats() {
    let (Some(packages), place) = (needed("TEST_PYTHON_CLIENTS"), Place::new().await) else {
        return;
    };
    let (agents, _) = start(place.builder(obedient()), desk()).await;
    let (routes, receipts, held) = (
        agents.routes(Bearer::new("sesame".into()).unwrap()),
        place.shop.receipts.clone(),
        Arc::new(Mutex::new(None)),
    );
    let grant = move || async move {
        agents.decide(&agents.approvals()[0].id, Verdict::Grant("eve".into())).await.unwrap();
    };
    let holder = held.clone();
    let hold = move || async move {
        let guard = receipts.lock_owned().await;
        *holder.lock() = Some(guard);
    };
    let release = move || async move { *held.lock() = None };
    let routes = routes
        .route("/grant", get(grant))
        .route("/hold", get(hold))
        .route("/release", get(release));
    python(&packages, include_str!("chat.py"), &[&http::serve(routes).await]).await;
    assert_eq!(place.paid(), [9000, 1, 2]);
}

#[tokio::test]
async fn cached_tokens_reach_the_metrics_and_a_chat_plain_or_streamed() {
    let (recorder, shown) = umbel::http::Metrics::recorder().unwrap();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let (usage, cached) = (Some(Usage { input: 100, output: 1 }), CachedTokens::new(60, 25));
    let model = Script::new().answers(Answer { usage, ..Answer::text("Hi") }.with_cached(cached));
    let place = Place::new().await;
    let (_agents, url) = serve(&place, model).await;
    let request =
        ModelRequest { messages: vec![ChatMessage::User("Hi".into())], ..Default::default() };
    for is_streamed in [false, true] {
        let client = client(&url, "desk").parameter("stream", is_streamed);
        let answer = client.call(&request, &|_| {}).await.unwrap();
        assert_eq!((answer.usage, answer.cached()), (usage, cached));
    }
    has(shown.render(), r#"umbel_agent_cached_tokens_total{kind="desk",cache="read"} 120"#);
    has(shown.render(), r#"umbel_agent_cached_tokens_total{kind="desk",cache="written"} 50"#);
    has(shown.render(), r#"umbel_agent_tokens_total{kind="desk"} 202"#);
}

#[tokio::test]
async fn a_refused_image_in_the_history_of_a_guest_fails_no_later_turn() {
    let model = Script::new().then(|request| {
        let files = String::from_iter(request.attachments.values().flatten().map(|it| it.base64()));
        match files.contains("AA==") {
            true => Err(ModelError::Refused { status: 400, text: "no".into() }),
            false => Ok(Answer::text(files)),
        }
    });
    let place = Place::new().await;
    let (_agents, url) = serve(&place, model).await;
    let [bad, good] = ["AA==", "AQ=="].map(
        |it| json!({ "role": "user", "content": [image(&format!("data:image/png;base64,{it}"))] }),
    );
    assert!(send(&url, json!({ "model": "desk", "messages": [bad] })).await["error"].is_object());
    let said = json!({ "role": "assistant", "content": "Yes." });
    for messages in [json!([bad, good]), json!([bad, said, good])] {
        let answer = send(&url, json!({ "model": "desk", "messages": messages })).await;
        assert_eq!(answer["outcome"]["text"], "AQ==", "{answer}");
    }
}

#[tokio::test]
async fn with_a_response_format_the_model_gets_the_schema_and_the_caller_only_json() {
    let call = Answer { text: "Wait.".into(), ..Answer::call("pay", r#"{"cents": 5}"#) };
    let answer = |it: &ModelRequest| {
        has(json!(it.messages), "answer with JSON alone");
        Ok(Answer::text("```json\n{\"paid\": 5}\n```"))
    };
    let model = Script::new().when("prose", Script::new().says("No.")).answers(call).then(answer);
    let place = Place::new().await;
    let (_agents, url) = serve(&place, model).await;
    let format = |format: Value| client(&url, "desk").parameter("response_format", format);
    let schema = |schema| json!({ "type": "json_schema", "json_schema": { "name": "receipt", "schema": schema } });
    let receipt =
        schema(json!({ "type": "object", "properties": { "paid": { "type": "integer" } } }));
    for (wanted, is_streamed) in
        [(receipt.clone(), true), (json!({ "type": "json_object" }), false)]
    {
        let pieces = chat(format(wanted).parameter("stream", is_streamed), &["one"]).await.unwrap();
        assert_eq!(pieces.concat(), r#"{"paid": 5}"#);
    }
    has(
        chat(format(receipt).parameter("stream", false), &["prose"]).await.unwrap_err(),
        "does not fit `response_format`",
    );
    has(chat(format(schema(json!("text"))), &["one"]).await.unwrap_err(), "must be an object");
    assert_eq!(place.paid(), [5, 5]);
}
