//! Methods and agents as the tools of other programs.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, DuplexStream, Lines, duplex};
use umbel_agents::{Agent, Agents, Attachment, Budget, ToolOutput, Verdict};
use umbel_connectors::mcp::{McpEndpoint, McpEndpointBuilder, McpServer};
use umbel_http::{Bearer, HttpOptions, HttpServer, Routes};
use umbel_services::{Placement, ServiceManager, ServiceOptions};
use umbel_testkit::agents::*;

use crate::servers::connect;

async fn shop(place: &Place) -> (Agents, McpEndpointBuilder) {
    let (agents, _) = start(place.builder(obedient()), desk()).await;
    let builder = McpEndpoint::builder("shop")
        .instructions("Pay in cents.")
        .tool::<Pay>(place.services.service("shop"))
        .tool::<Echo>(place.services.service("shop"))
        .agent(&agents, "desk", "Helps.");
    (agents, builder)
}

async fn listen(builder: McpEndpointBuilder, options: HttpOptions) -> (HttpServer, String) {
    let (routes, bearer) = (Routes::new(), Bearer::new("sesame".into()).unwrap());
    routes.mount("/mcp", builder.build().unwrap().routes(bearer)).unwrap().keep();
    let server = HttpServer::builder(routes).options(options).listen("127.0.0.1:0");
    let server = server.start().await.unwrap();
    let url = format!("http://{}/mcp", server.addresses()[0]);
    (server, url)
}

/// A client that writes and reads lines.
struct Client(DuplexStream, Lines<BufReader<DuplexStream>>);

impl Client {
    async fn new(builder: McpEndpointBuilder) -> Self {
        let ((requests, input), (output, responses)) = (duplex(1 << 16), duplex(1 << 16));
        let endpoint = builder.build().unwrap();
        tokio::spawn(async move { endpoint.serve(input, output).await });
        let mut client = Self(requests, BufReader::new(responses).lines());
        let info = json!({ "name": "test", "version": "1" });
        let params =
            json!({ "protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": info });
        client.send(json!({ "id": 0, "method": "initialize", "params": params })).await;
        assert_eq!(client.read().await["result"]["instructions"], "Pay in cents.");
        client.send(json!({ "method": "notifications/initialized" })).await;
        client
    }

    async fn send(&mut self, mut message: Value) {
        message["jsonrpc"] = "2.0".into();
        self.0.write_all(format!("{message}\n").as_bytes()).await.unwrap();
    }

    async fn begin(&mut self, id: u32, name: &str, arguments: Value) {
        let params = json!({ "name": name, "arguments": arguments });
        self.send(json!({ "id": id, "method": "tools/call", "params": params })).await;
    }

    async fn read(&mut self) -> Value {
        let line = tokio::time::timeout(MINUTE, self.1.next_line()).await;
        serde_json::from_str(&line.unwrap().unwrap().unwrap()).unwrap()
    }

    /// Returns the text of a call, and its statement whether it ran.
    async fn call(&mut self, name: &str, arguments: Value) -> (String, Value) {
        self.begin(99, name, arguments).await;
        let result = &self.read().await["result"];
        let executed = result["_meta"]["umbel/executed"].clone();
        assert_eq!(result["isError"], !executed.is_null());
        (result["content"][0]["text"].as_str().unwrap().into(), executed)
    }
}

fn needs_approval() -> Value {
    json!({ "message": r#"pay {"cents": 9000}"# })
}

#[tokio::test(start_paused = true)]
async fn the_answer_of_an_agent_has_the_warnings_of_its_turn() {
    let mut place = Place::new().await;
    let options = ServiceOptions { placement: Placement::Remote, ..ServiceOptions::default() };
    place.services = ServiceManager::builder(&place.system).default_options(options).build();
    let budget = Budget { time: MINUTE / 2, ..Budget::default() };
    let kind = Agent::new("desk").tool::<Pay>("absent").budget(budget);
    let (agents, _) = start(place.builder(obedient()), kind).await;
    let builder = McpEndpoint::builder("shop").instructions("Pay in cents.");
    let mut client = Client::new(builder.agent(&agents, "desk", "Helps.")).await;
    client.begin(1, "ask_desk", json!({ "message": r#"pay {"cents": 1}"# })).await;
    let answer = client.read().await;
    has(&answer["result"]["content"][1]["text"], "warning: ");
}

#[tokio::test]
async fn each_failed_call_states_whether_it_ran() {
    let place = Place::new().await;
    let mut client = Client::new(shop(&place).await.1).await;
    for (name, arguments, text, executed) in [
        ("pay", json!({ "cents": "x" }), "not executed: invalid arguments: cents", "no"),
        ("ask_desk", json!({ "message": "hi", "conversation": "a/b" }), "invalid key", "no"),
        ("echo", json!(echo("fail", 1)), "failed: sold out", "yes"),
        ("echo", json!(echo("panic", 1)), "outcome unknown", "unknown"),
    ] {
        let result = client.call(name, arguments).await;
        has(result.0, text);
        assert_eq!(result.1, executed);
    }
    client.begin(1, "steal", json!({})).await;
    assert_eq!(client.read().await["error"]["code"], -32602);
    assert!(place.paid().is_empty());
}

#[tokio::test]
async fn an_answer_over_the_limit_is_shortened_with_a_remark() {
    let place = Place::new().await;
    let mut client = Client::new(shop(&place).await.1).await;
    assert_eq!(client.call("echo", json!(echo("x", 256 << 10))).await.0.len(), 256 << 10);
    let longer = client.call("echo", json!(echo("x", (256 << 10) + 2))).await.0;
    assert!(longer.ends_with("x [2 more bytes are left out]"));
}

#[tokio::test]
async fn a_conversation_has_its_own_distrusted_session_and_a_call_without_one_leaves_none() {
    let place = Place::new().await;
    let (agents, builder) = shop(&place).await;
    let mut client = Client::new(builder).await;
    assert_eq!(client.call("ask_desk", json!({ "message": "hi" })).await.0, "hi");
    until(async || agents.health().active == 0).await;
    assert!(contents(&place.path("sessions")).is_empty());

    client.call("ask_desk", json!({ "message": "hello", "conversation": "ada" })).await;
    assert!(agents.get("desk", "ada").unwrap().messages().await.unwrap().is_empty());
    let agent = agents.get("desk", "mcp:ada").unwrap();
    assert_eq!(agent.messages().await.unwrap()[0].text(), "hello");
    assert!(agent.ask("hi").await.unwrap().labels.contains(umbel_agents::UNTRUSTED));
}

#[tokio::test]
async fn a_call_over_the_limit_is_not_executed_and_a_cancellation_frees_its_permit() {
    let place = Place::new().await;
    let (agents, builder) = shop(&place).await;
    let mut client = Client::new(builder.calls_max(1)).await;
    client.begin(1, "ask_desk", needs_approval()).await;
    until(async || !agents.approvals().is_empty()).await;
    assert_eq!(client.call("pay", json!({ "cents": 1 })).await.1, "no");
    client.send(json!({ "method": "notifications/cancelled", "params": { "requestId": 1 } })).await;
    until(async || agents.approvals().is_empty()).await;
    assert_eq!(client.call("pay", json!({ "cents": 2 })).await.0, "paid 2");
    assert_eq!(place.paid(), [2]);
}

#[tokio::test]
async fn a_call_past_its_deadline_has_an_unknown_outcome_for_an_agent_of_another_program() {
    let (place, other) = (Place::new().await, Place::new().await);
    let _stuck = place.shop.receipts.lock().await;
    let builder = shop(&place).await.1.deadline(Duration::from_millis(50));
    let (_server, url) = listen(builder, HttpOptions::default()).await;
    let server = McpServer::url("s", &url).header("authorization", "Bearer sesame");
    let (_, ada) = connect(&other, [server]).await;
    let text = say(&ada, r#"s.pay {"cents": 5}"#).await;
    assert!(text.starts_with("outcome unknown") && text.ends_with("within 50ms"), "{text}");
}

/// Returns a call in the version of the protocol that has no handshake.
fn post(url: &str, arguments: Value) -> reqwest::RequestBuilder {
    let meta = json!({
        "io.modelcontextprotocol/protocolVersion": "2026-07-28",
        "io.modelcontextprotocol/clientInfo": { "name": "test", "version": "1" },
        "io.modelcontextprotocol/clientCapabilities": {},
    });
    let params = json!({ "name": "ask_desk", "arguments": arguments, "_meta": meta });
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    client
        .post(url)
        .header("accept", "application/json, text/event-stream")
        .header("mcp-protocol-version", "2026-07-28")
        .header("mcp-method", "tools/call")
        .header("mcp-name", "ask_desk")
        .json(&json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params }))
}

#[tokio::test]
async fn a_response_begins_before_its_call_ends_so_the_deadline_of_the_server_does_not_apply() {
    let place = Place::new().await;
    let (agents, builder) = shop(&place).await;
    let (_server, url) = listen(builder, HttpOptions::default()).await;
    let response = post(&url, needs_approval()).bearer_auth("sesame").send().await.unwrap();
    assert_eq!(response.status(), 200);
    until(async || !agents.approvals().is_empty()).await;
    agents.decide(&agents.approvals()[0].id, Verdict::Grant("eve".into())).await.unwrap();
    has(response.text().await.unwrap(), "paid 9000");
}

#[tokio::test]
async fn a_request_without_the_token_or_from_a_web_page_or_over_the_limit_is_refused() {
    let place = Place::new().await;
    let (_server, url) = listen(shop(&place).await.1, HttpOptions::default()).await;
    let pay = || post(&url, json!({ "message": r#"pay {"cents": 5}"# }));
    for (request, status) in [
        (pay(), 401),
        (pay().bearer_auth("sesame").header("origin", "https://example.org"), 403),
        (pay().bearer_auth("sesame").body(" ".repeat((4 << 20) + 1)), 413),
    ] {
        assert_eq!(request.send().await.unwrap().status(), status);
    }
    assert!(place.paid().is_empty());
}

#[tokio::test]
async fn an_unknown_kind_or_a_name_that_occurs_twice_is_an_error() {
    let place = Place::new().await;
    let (agents, builder) = shop(&place).await;
    has(builder.agent(&agents, "desk", "").build().unwrap_err(), "two tools");
    has(McpEndpoint::builder("shop").agent(&agents, "dsek", "").build().unwrap_err(), "no agent");
}

#[tokio::test]
async fn the_sdk_for_python_calls_and_cancels_over_http_and_stdio_with_or_without_a_handshake() {
    let place = Place::new().await;
    let (agents, builder) = shop(&place).await;
    if std::env::var_os("TEST_CHILD").is_some() {
        println!();
        return builder.build().unwrap().serve_stdio().await.unwrap();
    }
    let Some(packages) = needed("TEST_PYTHON_CLIENTS") else { return };
    let (_server, url) = listen(builder, HttpOptions::default()).await;
    let (program, thread) = (std::env::current_exe().unwrap(), std::thread::current());
    let arguments = [&*url, program.to_str().unwrap(), thread.name().unwrap()];
    python(&packages, include_str!("client.py"), &arguments).await;
    assert_eq!((place.paid(), agents.approvals().len()), (vec![5, 6, 5, 6], 0));
}

struct Screen;

#[umbel::actor(tools)]
impl Screen {
    /// Returns a picture of the screen, with its sound and its log.
    pub fn shot(&self) -> ToolOutput {
        let log = Attachment::new("text/plain", "on").named("screen 1.log");
        let files = [Attachment::new("image/png", "png"), Attachment::new("audio/wav", "wav"), log];
        files.into_iter().fold("the screen".into(), ToolOutput::attach)
    }
}

#[tokio::test]
async fn the_attachments_of_an_answer_are_blocks_of_their_types() {
    let place = Place::new().await;
    place.services.start(umbel::services::ServiceHost::new("screen", || Screen)).await.unwrap();
    let builder = shop(&place).await.1.tool::<screen::Shot>(place.services.service("screen"));
    let mut client = Client::new(builder).await;
    client.begin(1, "shot", json!({})).await;
    let result = &client.read().await["result"];
    let log =
        json!({ "uri": "attachment:///3/screen%201.log", "mimeType": "text/plain", "text": "on" });
    let blocks = json!([
        { "type": "text", "text": "the screen" },
        { "type": "image", "mimeType": "image/png", "data": "cG5n" },
        { "type": "audio", "mimeType": "audio/wav", "data": "d2F2" },
        { "type": "resource", "resource": log },
    ]);
    assert_eq!(
        (&result["content"], &result["structuredContent"]["text"]),
        (&blocks, &json!("the screen"))
    );

    // An agent reads each file once.
    let endpoint =
        McpEndpoint::builder("screen").tool::<screen::Shot>(place.services.service("screen"));
    let ((_server, url), other) =
        (listen(endpoint, HttpOptions::default()).await, Place::new().await);
    let (_, ada) =
        connect(&other, [McpServer::url("s", &url).header("authorization", "Bearer sesame")]).await;
    let text = say(&ada, "s.shot {}").await;
    assert!(text.contains("[a file of the type image/png]") && !text.contains("cG5n"), "{text}");
}
