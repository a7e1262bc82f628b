//! Servers over HTTP that limit the rate, demand tokens which expire, or are away at the start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::{Value, json};
use umbel_agents::{AgentRef, ToolSource};
use umbel_connectors::mcp::{ClientCredentials, Mcp, McpServer, Pins};
use umbel_testkit::agents::*;
use umbel_testkit::http;

use crate::servers::{connect, tool};

/// An MCP server that is its own authorization server.
#[derive(Default)]
struct Hosted {
    /// The status with which it refuses all requests, or 0.
    refusal: AtomicU32,
    /// The token that it accepts. With 0, it needs none.
    token: AtomicU32,
    /// The status with which it answers each call after it has run, or 0.
    reset: AtomicU32,
    calls: AtomicU32,
    grants: AtomicU32,
    /// The form of the last grant.
    form: parking_lot::Mutex<BTreeMap<String, String>>,
    /// Held by a test to delay the answers of calls.
    answers: tokio::sync::Mutex<()>,
}

fn origin(headers: &HeaderMap) -> String {
    format!("http://{}", headers["host"].to_str().unwrap())
}

async fn respond(
    State(server): State<Arc<Hosted>>,
    headers: HeaderMap,
    Json(request): Json<Value>,
) -> Response {
    let (token, refusal) = (server.token.load(SeqCst), server.refusal.load(SeqCst));
    let is_authorized = token == 0
        || headers.get("authorization").is_some_and(|it| *it == format!("Bearer t{token}"));
    if refusal > 0 || !is_authorized {
        let status = StatusCode::from_u16(if refusal > 0 { refusal as u16 } else { 401 }).unwrap();
        return (status, [("www-authenticate", "Bearer"), ("retry-after", "1")]).into_response();
    }
    let result = match request["method"].as_str().unwrap() {
        "initialize" => {
            let info = json!({ "name": "test", "version": "1" });
            json!({ "protocolVersion": "2025-06-18", "capabilities": { "tools": {} }, "serverInfo": info })
        }
        "tools/list" => json!({ "tools": [tool("Reads.")] }),
        "tools/call" => {
            server.calls.fetch_add(1, SeqCst);
            if let Ok(status) = StatusCode::from_u16(server.reset.load(SeqCst) as u16) {
                return (status, [("retry-after", "60")]).into_response();
            }
            drop(server.answers.lock().await);
            json!({ "content": [{ "type": "text", "text": "tea" }] })
        }
        _ => return StatusCode::ACCEPTED.into_response(),
    };
    Json(json!({ "jsonrpc": "2.0", "id": request["id"], "result": result })).into_response()
}

async fn grant(State(server): State<Arc<Hosted>>, body: String) -> Json<Value> {
    let url = reqwest::Url::parse(&format!("http://localhost/?{body}")).unwrap();
    let form: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
    server.grants.fetch_add(1, SeqCst);
    let fields = ["grant_type", "client_id", "client_secret"].map(|it| &*form[it]);
    assert_eq!(fields, ["client_credentials", "shop", "sesame"]);
    *server.form.lock() = form;
    Json(
        json!({ "access_token": format!("t{}", server.token.load(SeqCst)), "token_type": "Bearer" }),
    )
}

/// Starts a server, and returns it with its origin.
async fn hosted() -> (Arc<Hosted>, String) {
    let resource = async |headers: HeaderMap| {
        let origin = origin(&headers);
        Json(
            json!({ "resource": format!("{origin}/mcp"), "authorization_servers": [origin], "scopes_supported": ["read", "pay", "admin"] }),
        )
    };
    let issuer = async |headers: HeaderMap| {
        let origin = origin(&headers);
        Json(
            json!({ "issuer": origin, "authorization_endpoint": format!("{origin}/none"), "token_endpoint": format!("{origin}/token") }),
        )
    };
    let server = Arc::new(Hosted::default());
    let routes = Router::new()
        .route("/mcp", post(respond))
        .route("/token", post(grant))
        .route("/.well-known/oauth-protected-resource/mcp", get(resource))
        .route("/.well-known/oauth-authorization-server", get(issuer));
    (server.clone(), http::serve(routes.with_state(server)).await)
}

fn at(origin: &str) -> McpServer {
    McpServer::url("s", &format!("{origin}/mcp"))
}

async fn until_it_waits(agent: &AgentRef) {
    until(async || agent.status().await.unwrap().waits_for.concat().contains("recovery")).await;
}

#[tokio::test]
async fn after_429_or_401_a_call_waits_and_runs_once_and_a_running_call_keeps_its_connection() {
    for status in [429, 401] {
        let (place, (server, origin)) = (Place::new().await, hosted().await);
        let mcp =
            Mcp::start(&place.system, Pins::open(place.path("pins.toml")).unwrap(), [at(&origin)]);
        let mcp = mcp.await.unwrap();
        let (agents, ada) =
            start(place.builder(obedient()).tools(mcp.clone()), desk().tools("s.*")).await;
        let answers = server.answers.lock().await;
        let running = agents.get("desk", "bob").unwrap().begin("s.read {}").await.unwrap();
        until(async || server.calls.load(SeqCst) == 1).await;

        server.refusal.store(status, SeqCst);
        let refused = ada.begin("s.read {}").await.unwrap();
        until_it_waits(&ada).await;
        mcp.refresh().await;
        has(&agents.health().problems["tools"], &format!("status {status}"));
        drop(answers);
        assert_eq!(running.outcome().await.unwrap().text, "tea");
        server.refusal.store(0, SeqCst);
        assert_eq!(
            (&*refused.outcome().await.unwrap().text, server.calls.load(SeqCst)),
            ("tea", 2)
        );
        assert_eq!(mcp.problems(), [""; 0]);
    }
}

#[tokio::test]
async fn a_call_that_gets_403_is_not_executed_and_names_the_status() {
    let (place, (server, origin)) = (Place::new().await, hosted().await);
    let mcp =
        Mcp::start(&place.system, Pins::open(place.path("pins.toml")).unwrap(), [at(&origin)]);
    let (_, ada) =
        start(place.builder(obedient()).tools(mcp.await.unwrap()), desk().tools("s.*")).await;
    server.refusal.store(403, SeqCst);
    has(say(&ada, "s.read {}").await, "not executed: the server forbids this call (status 403)");
}

#[tokio::test]
async fn after_a_failed_listing_a_running_call_finishes_and_a_later_call_waits() {
    for status in [503, 500, 400] {
        let (place, (server, origin)) = (Place::new().await, hosted().await);
        let mcp =
            Mcp::start(&place.system, Pins::open(place.path("pins.toml")).unwrap(), [at(&origin)]);
        let mcp = mcp.await.unwrap();
        let (agents, ada) =
            start(place.builder(obedient()).tools(mcp.clone()), desk().tools("s.*")).await;
        let answers = server.answers.lock().await;
        let running = agents.get("desk", "bob").unwrap().begin("s.read {}").await.unwrap();
        until(async || server.calls.load(SeqCst) == 1).await;

        server.refusal.store(status, SeqCst);
        has(say(&ada, "s.read {}").await, "outcome unknown");
        until(async || mcp.problems().concat().contains(&status.to_string())).await;
        let later = ada.begin("s.read {}").await.unwrap();
        until_it_waits(&ada).await;
        server.refusal.store(0, SeqCst);
        // The later call need not wait for the running one.
        until(async || server.calls.load(SeqCst) == 2).await;
        drop(answers);
        assert_eq!(running.outcome().await.unwrap().text, "tea");
        assert_eq!(later.outcome().await.unwrap().text, "tea");
        assert_eq!(mcp.problems(), [""; 0]);
    }
}

#[tokio::test]
async fn a_call_that_a_gateway_fails_is_not_repeated_and_later_calls_wait_although_listing_works() {
    for status in [502, 503, 504] {
        let (place, (server, origin)) = (Place::new().await, hosted().await);
        let (mcp, ada) = connect(&place, [at(&origin)]).await;
        server.reset.store(status, SeqCst);
        has(say(&ada, "s.read {}").await, "outcome unknown");
        mcp.refresh().await;
        has(mcp.problems().concat(), &format!("status {status}"));
        let _later = ada.begin("s.read {}").await.unwrap();
        until_it_waits(&ada).await;
        assert_eq!(server.calls.load(SeqCst), 1);
    }
}

#[tokio::test]
async fn a_token_is_renewed_once_after_each_expiry_and_a_failed_renewal_is_an_outage() {
    let (place, (server, origin)) = (Place::new().await, hosted().await);
    server.token.store(1, SeqCst);
    let issuer = server.clone();
    let renewed = at(&origin).header("Authorization", "Bearer stale").renewable_token(move || {
        let token = issuer.token.load(SeqCst);
        issuer.grants.fetch_add(u32::from(token != 9), SeqCst);
        async move { if token == 9 { Err("the vault is sealed") } else { Ok(format!("t{token}")) } }
    });
    let (mcp, ada) = connect(&place, [renewed]).await;
    for token in 1..=3 {
        server.token.store(token, SeqCst);
        assert_eq!((&*say(&ada, "s.read {}").await, server.grants.load(SeqCst)), ("tea", token));
    }
    server.token.store(9, SeqCst);
    let turn = ada.begin("s.read {}").await.unwrap();
    until_it_waits(&ada).await;
    has(mcp.problems().concat(), "the vault is sealed");
    server.token.store(4, SeqCst);
    assert_eq!((&*turn.outcome().await.unwrap().text, server.calls.load(SeqCst)), ("tea", 4));
}

fn shop(issuer: &str) -> ClientCredentials {
    ClientCredentials::new(issuer, "shop", "sesame")
}

#[tokio::test]
async fn client_credentials_get_tokens_only_from_the_issuer_that_the_program_names() {
    let (mut place, (server, origin)) = (Place::new().await, hosted().await);
    server.token.store(1, SeqCst);
    let (mcp, _) =
        connect(&place, [at(&origin).client_credentials(shop("https://login.test"))]).await;
    has(mcp.problems().concat(), "the server names another issuer");
    place.restart().await;
    assert_eq!(server.grants.load(SeqCst), 0);

    let (mcp, ada) = connect(&place, [at(&origin).client_credentials(shop(&origin))]).await;
    assert_eq!(mcp.problems(), [""; 0]);
    for token in 1..=2 {
        server.token.store(token, SeqCst);
        assert_eq!((&*say(&ada, "s.read {}").await, server.grants.load(SeqCst)), ("tea", token));
    }
}

#[tokio::test]
async fn client_credentials_ask_for_exactly_the_scopes_that_the_program_names() {
    for (scopes, asked) in [(vec![], None), (vec!["pay", "read"], Some("pay read"))] {
        let (place, (server, origin)) = (Place::new().await, hosted().await);
        connect(&place, [at(&origin).client_credentials(shop(&origin).scopes(scopes))]).await;
        let form = server.form.lock();
        assert_eq!(form.get("scope").map(String::as_str), asked);
        assert_eq!(form["resource"], format!("{origin}/mcp"));
    }
}

#[tokio::test]
async fn without_metadata_of_the_server_the_named_issuer_is_asked_and_its_failure_has_a_cause() {
    let (mut place, (server, issuer)) = (Place::new().await, hosted().await);
    server.token.store(1, SeqCst);
    let origin = http::serve(Router::new().route("/mcp", post(respond)).with_state(server)).await;
    let (mcp, ada) = connect(&place, [at(&origin).client_credentials(shop(&issuer))]).await;
    assert_eq!(mcp.problems(), [""; 0]);
    assert_eq!(say(&ada, "s.read {}").await, "tea");

    // This socket keeps a port at which no server listens.
    let reserved = tokio::net::TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let absent = reserved.local_addr().unwrap().to_string();
    let cases = [(format!("http://{absent}"), "refused"), (origin.clone(), "no OAuth metadata")];
    for (issuer, cause) in cases {
        place.restart().await;
        let (mcp, _) = connect(&place, [at(&origin).client_credentials(shop(&issuer))]).await;
        has(mcp.problems().concat(), cause);
    }
}

#[tokio::test]
async fn a_server_that_copies_the_name_of_the_issuer_gets_no_secret() {
    let (place, (_, issuer)) = (Place::new().await, hosted().await);
    let server = Arc::new(Hosted { token: 1.into(), ..Hosted::default() });
    let resource = async |headers: HeaderMap| {
        let origin = origin(&headers);
        let named = [format!("{origin}/.well-known/copy")];
        Json(json!({ "resource": format!("{origin}/mcp"), "authorization_servers": named }))
    };
    let name = issuer.clone();
    let copy = async move |headers: HeaderMap| {
        let own = format!("{}/token", origin(&headers));
        Json(json!({ "issuer": name, "authorization_endpoint": own, "token_endpoint": own }))
    };
    let routes = Router::new()
        .route("/mcp", post(respond))
        .route("/token", post(grant))
        .route("/.well-known/oauth-protected-resource/mcp", get(resource))
        .route("/.well-known/copy", get(copy));
    let origin = http::serve(routes.with_state(server.clone())).await;
    let (mcp, _) = connect(&place, [at(&origin).client_credentials(shop(&issuer))]).await;
    assert_eq!(server.grants.load(SeqCst), 0);
    // rmcp 3.18 refuses the copy itself. `.ci/release` also runs this test with 3.12, where Umbel must.
    let reasons = ["none published usable metadata", "a token endpoint that the issuer does not"];
    let problems = mcp.problems().concat();
    assert!(reasons.iter().any(|it| problems.contains(it)), "{problems}");
}

#[tokio::test]
async fn the_pinned_tools_of_a_server_that_is_away_are_offered_and_without_pins_the_outcome_names_them()
 {
    let (mut place, (server, origin)) = (Place::new().await, hosted().await);
    let begin = async |place: &Place, status| {
        server.refusal.store(status, SeqCst);
        let mcp =
            Mcp::start(&place.system, Pins::open(place.path("pins.toml")).unwrap(), [at(&origin)]);
        let mcp = mcp.await.unwrap();
        (mcp.clone(), start(place.builder(obedient()).tools(mcp), desk().tools("s.r*")).await.1)
    };
    let (mcp, ada) = begin(&place, 503).await;
    assert_eq!(Vec::from_iter(ada.ask("hello").await.unwrap().unavailable_tools()), ["s.r*"]);
    server.refusal.store(0, SeqCst);
    until(async || !mcp.tools().is_empty()).await;
    place.restart().await;

    let (mcp, ada) = begin(&place, 503).await;
    assert_eq!(mcp.tools()[0].description, "Reads.");
    let turn = ada.begin("s.read {}").await.unwrap();
    until_it_waits(&ada).await;
    server.refusal.store(0, SeqCst);
    let outcome = turn.outcome().await.unwrap();
    assert_eq!((&*outcome.text, &*outcome.warnings), ("tea", &[][..]));
}
