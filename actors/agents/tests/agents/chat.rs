//! Agents as models for chat programs.

use parking_lot::Mutex;
use serde_json::{Value, json};
use umbel::http::Bearer;
use umbel::models::OpenAi;
use umbel_agents::*;
use umbel_testkit::agents::*;
use umbel_testkit::http;

async fn serve(place: &Place, model: Script) -> (Agents, String) {
    serve_kind(place, model, desk().sending("pay")).await
}

async fn serve_kind(place: &Place, model: Script, kind: Agent) -> (Agents, String) {
    let (agents, _) = start(place.builder(model), kind).await;
    let routes = agents.routes(Bearer::new("sesame".into()).unwrap());
    (agents, http::serve(routes).await + "/v1")
}

fn client(url: &str, model: &str) -> OpenAi {
    OpenAi::at(url).unwrap().model(model).key("sesame")
}

/// Sends a conversation of questions and answers, and returns the pieces of the next answer.
async fn chat(client: OpenAi, texts: &[&str]) -> Result<Vec<String>, ModelError> {
    let (mut request, pieces) = (ModelRequest::default(), Mutex::new(Vec::new()));
    request.messages.push(Message::System("ignored".into()));
    request.messages.extend(texts.iter().enumerate().map(|(at, text)| match at % 2 {
        0 => Message::User(text.to_string()),
        _ => Message::Assistant(Answer::text(*text)),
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
    let model = Script::new().when("pay", Script::new().calls(Pay { cents: 1 })).echoes();
    let (agents, url) = serve(&place, model).await;
    let echo = chat(client(&url, "desk"), &["one", "two", "three"]).await.unwrap();
    has(echo.concat(), ":\nuser: \"one\"\nassistant: \"two\"\n\nthree");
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
        (
            with("messages", json!([{ "role": "user", "content": [{ "type": "image_url" }] }])),
            "only text",
        ),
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
    let messages = json!([{ "role": "user", "content": r#"pay {"cents": 5}"# }]);
    let request = post(url, json!({ "model": model, "messages": messages }));
    let response = request.header("x-stainless-retry-count", number).send().await.unwrap();
    (response.status().as_u16(), response.text().await.unwrap())
}

fn post(url: &str, body: Value) -> reqwest::RequestBuilder {
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    client.post(format!("{url}/chat/completions")).bearer_auth("sesame").json(&body)
}

/// Makes a first attempt, and hangs up when the shop has got this many payments.
async fn hang_up(place: &Place, url: &str, model: &str, payments: usize) {
    tokio::select! {
        answer = attempt(url, model, 0) => panic!("{answer:?}"),
        () = until(async || place.paid().len() == payments) => {}
    }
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
