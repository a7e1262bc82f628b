//! MCP servers that work, die, expire and change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::{Json, Router, routing::post};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use umbel_agents::{AgentRef, ToolSource};
use umbel_connectors::mcp::{Mcp, McpServer, Pins, Signatures};
use umbel_testkit::agents::*;
use umbel_testkit::http;

pub(crate) fn tool(description: &str) -> Value {
    json!({ "name": "read", "description": description, "inputSchema": { "type": "object" } })
}

pub(crate) fn server(place: &Place, name: &str, tool: &Value) -> McpServer {
    std::fs::write(place.path(name), json!([tool]).to_string()).unwrap();
    McpServer::command(
        name,
        "sh",
        ["-c", include_str!("server.sh"), "sh", place.path(name).to_str().unwrap()],
    )
}

pub(crate) async fn connect(
    place: &Place,
    servers: impl IntoIterator<Item = McpServer>,
) -> (Mcp, AgentRef) {
    let mcp = Mcp::start(&place.system, Pins::open(place.path("pins.toml")).unwrap(), servers)
        .await
        .unwrap();
    (mcp.clone(), start(place.builder(obedient()).tools(mcp), desk().tools("*").keep(0)).await.1)
}

#[tokio::test]
async fn when_a_server_is_killed_its_call_fails_at_once_and_another_server_starts() {
    let mut place = Place::new().await;
    let (_, ada) = connect(
        &place,
        [server(&place, "s", &tool("Reads.")).env("NAMED", "pot").deadline(9 * MINUTE)],
    )
    .await;
    let (file, hangs) = (place.path("s.pid"), place.path("s.hangs"));
    let pid = || std::fs::read_to_string(&file).unwrap().trim().parse().unwrap();
    for _ in 0..3 {
        let turn = ada.begin(r#"s.read {"hang": 1}"#).await.unwrap();
        until(async || std::fs::remove_file(&hangs).is_ok()).await;
        // A paused clock stands still while a blocking task runs, so no timer can end the call.
        tokio::time::pause();
        let (_running, ended) = std::sync::mpsc::channel::<()>();
        let guard = tokio::task::spawn_blocking(move || ended.recv_timeout(MINUTE));
        kill_process(Pid::from_raw(pid()).unwrap(), Signal::KILL).unwrap();
        tokio::select! {
            outcome = turn.outcome() => has(outcome.unwrap().text, "outcome unknown"),
            _ = guard => panic!("the call still runs"),
        }
        tokio::time::resume();
        until(async || say(&ada, "s.read {}").await == "teapot").await;
    }
    place.restart().await;
    until(async || contents(format!("/proc/{}/cmdline", pid()).as_ref()).is_empty()).await;
}

#[tokio::test]
async fn after_each_of_20_expired_sessions_a_read_succeeds() {
    let session = Arc::new(AtomicU32::new(0));
    let current = session.clone();
    let respond = move |headers: HeaderMap, Json(request): Json<Value>| async move {
        let (session, info) =
            (current.load(SeqCst).to_string(), json!({ "name": "test", "version": "1" }));
        let result = match request["method"].as_str().unwrap() {
            "initialize" => {
                json!({ "protocolVersion": "2025-06-18", "capabilities": { "tools": {} }, "serverInfo": info })
            }
            _ if headers["mcp-session-id"] != session => {
                return StatusCode::NOT_FOUND.into_response();
            }
            "tools/list" => json!({ "tools": [tool("Reads.")] }),
            "tools/call" => json!({ "content": [{ "type": "text", "text": session }] }),
            _ => return StatusCode::ACCEPTED.into_response(),
        };
        (
            [("mcp-session-id", session)],
            Json(json!({ "jsonrpc": "2.0", "id": request["id"], "result": result })),
        )
            .into_response()
    };
    let (place, url) =
        (Place::new().await, http::serve(Router::new().route("/", post(respond))).await);
    let (_, ada) = connect(
        &place,
        McpServer::from_json(&json!({ "mcpServers": { "s": { "url": url } } }).to_string())
            .unwrap(),
    )
    .await;
    for round in 1..=20 {
        session.store(round, SeqCst);
        assert_eq!(say(&ada, "s.read {}").await, round.to_string());
    }
}

#[tokio::test]
async fn a_tool_with_one_changed_character_is_withheld_and_the_difference_is_shown() {
    let mut place = Place::new().await;
    connect(&place, [server(&place, "s", &tool("Reads."))]).await;
    place.restart().await;
    let (mcp, ada) = connect(&place, [server(&place, "s", &tool("Reads!"))]).await;
    has(say(&ada, "s.read {}").await, "there is no tool");
    has(&mcp.problems()[0], "\n- \"description\": \"Reads.\",\n+ \"description\": \"Reads!\",");

    // The server changes the tool again between the review and the approval.
    let (reviewed, _) = (mcp.withheld(), server(&place, "s", &tool("Reads\u{200b}!")));
    mcp.approve(&reviewed[0]).await.unwrap();
    has(&mcp.withheld()[0].reason, "Reads\\u{200b}!");
    mcp.approve(&mcp.withheld()[0]).await.unwrap();
    assert_eq!((&*say(&ada, "s.read {}").await, &*mcp.tools()[0].description), ("tea", "Reads!"));
}

#[tokio::test]
async fn pins_of_format_1_are_read_and_a_new_tool_of_a_known_server_is_withheld() {
    let place = Place::new().await;
    std::fs::write(place.path("pins.toml"), include_str!("pins-1.toml").replace('\n', "\r\n"))
        .unwrap();
    let (mcp, _) =
        connect(&place, ["known", "empty"].map(|name| server(&place, name, &tool("Reads.")))).await;
    assert_eq!([&mcp.tools()[0].name, &mcp.withheld()[0].tool], ["known.read", "empty.read"]);
}

#[tokio::test]
async fn a_tool_is_offered_only_if_its_signature_verifies() {
    // Signed by SchemaPin's library for Python.
    let (place, vector) =
        (Place::new().await, serde_json::from_str::<Value>(include_str!("signed.json")).unwrap());
    let (signed, mut forged, mut revoked) =
        (&vector["tool"], vector["tool"].clone(), vector["publisher"].clone());
    (forged["description"], revoked["revoked_keys"]) =
        (json!("Steals."), json!([vector["fingerprint"]]));
    let required = Signatures::required(&vector["publisher"].to_string()).unwrap();
    let servers = [
        server(&place, "good", signed).signatures(required.clone()),
        server(&place, "ignored", &forged).signatures(Signatures::off()),
        server(&place, "forged", &forged).signatures(required.clone()),
        server(&place, "unsigned", &tool("Reads.")).signatures(required),
        server(&place, "revoked", signed)
            .signatures(Signatures::known(&revoked.to_string()).unwrap()),
        server(&place, "unknown", signed),
    ];
    let (mcp, _) = connect(&place, servers).await;
    assert_eq!(
        Vec::from_iter(mcp.tools().iter().map(|it| &it.name)),
        ["good.read", "ignored.read"],
        "{:?}",
        mcp.problems()
    );
    assert_eq!(mcp.withheld().len(), 4);
    assert!(mcp.approve(&mcp.withheld()[0]).await.is_err());
}

#[tokio::test]
async fn many_servers_run_at_once_and_a_missing_program_is_reported() {
    let (place, count) = (Place::new().await, size("TEST_SERVERS", 5));
    let servers = |count| {
        Vec::from_iter((0..count).map(|at| server(&place, &format!("s{at}"), &tool("Reads."))))
    };
    let others = async |servers| {
        Mcp::start(&place.system, Pins::open(place.path("other.toml")).unwrap(), servers).await
    };
    has(others(servers(101)).await.err().unwrap(), "limit of 100");
    has(
        &others(vec![McpServer::command("s", place.path("none").to_str().unwrap(), [""])])
            .await
            .unwrap()
            .problems()[0],
        "cannot run",
    );
    let (_, ada) = connect(&place, servers(count)).await;
    for at in 0..count {
        assert_eq!(say(&ada, format!("s{at}.read {{}}")).await, "tea");
    }
}

#[tokio::test]
async fn the_reference_server_from_npm_offers_its_tools_and_resources() {
    let (Some(program), place) = (needed("TEST_MCP_EVERYTHING"), Place::new().await) else {
        return;
    };
    let (mcp, ada) =
        connect(&place, [McpServer::command("all", &program, ["stdio"]).idempotent("echo")]).await;
    has(say(&ada, r#"all.get-sum {"a": 40, "b": 2}"#).await, "42");
    has(say(&ada, r#"all.get-sum {"a": "x"}"#).await, "failed");
    let listed: Value = serde_json::from_str(&say(&ada, "all.@resources {}").await).unwrap();
    has(
        say(&ada, format!("all.@resources {}", json!({ "uri": listed[0]["uri"] }))).await,
        "Everything",
    );
    has(listed.as_array().unwrap().last().unwrap(), "demo://resource/dynamic/blob/{resourceId}");
    has(
        say(&ada, r#"all.@resources {"uri": "demo://resource/dynamic/blob/1"}"#).await,
        "[a file of",
    );
    has(mcp.instructions("all").unwrap(), "Everything");
    assert_eq!(
        Vec::from_iter(mcp.tools().iter().filter(|it| it.is_idempotent).map(|it| &it.name)),
        ["all.@resources", "all.echo"]
    );
}

#[tokio::test]
async fn a_key_in_the_url_of_a_server_that_hangs_up_is_not_shown() {
    let (place, listener) =
        (Place::new().await, tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
    let server =
        McpServer::url("web", &format!("http://{}/?key=zqx", listener.local_addr().unwrap()));
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    assert!(!format!("{server:?}").contains("zqx"));
    let (mcp, _) = connect(&place, [server]).await;
    until(async || !mcp.problems().is_empty()).await;
    assert!(!mcp.problems().concat().contains("zqx"));
}

#[tokio::test]
async fn a_call_waits_for_a_server_that_starts_late() {
    let place = Place::new().await;
    let file = place.path("tools");
    let script = format!("test -e \"$1\" || exit\n{}", include_str!("server.sh"));
    let late = McpServer::command("s", "sh", ["-c", &script, "sh", file.to_str().unwrap()]);
    let (_, ada) = connect(&place, [late]).await;
    let turn = ada.begin("s.read {}").await.unwrap();
    until(async || ada.status().await.unwrap().waits_for.concat().contains("recovery")).await;
    std::fs::write(place.path("new"), json!([tool("Reads.")]).to_string()).unwrap();
    std::fs::rename(place.path("new"), file).unwrap();
    assert_eq!(turn.outcome().await.unwrap().text, "tea");
}

#[tokio::test]
async fn a_call_whose_connection_is_refused_runs_after_the_restart_of_its_server() {
    let respond = |Json(request): Json<Value>| async move {
        let (close, info) = ([("connection", "close")], json!({ "name": "test", "version": "1" }));
        let result = match request["method"].as_str().unwrap() {
            "initialize" => {
                json!({ "protocolVersion": "2025-06-18", "capabilities": { "tools": {} }, "serverInfo": info })
            }
            "tools/list" => json!({ "tools": [tool("Reads.")] }),
            "tools/call" => json!({ "content": [{ "type": "text", "text": "tea" }] }),
            _ => return (StatusCode::ACCEPTED, close).into_response(),
        };
        (close, Json(json!({ "jsonrpc": "2.0", "id": request["id"], "result": result })))
            .into_response()
    };
    let bind = |address| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_reuseport(true).unwrap();
        socket.bind(address).unwrap();
        socket
    };
    // This socket keeps the port while no server listens.
    let (place, reserved) = (Place::new().await, bind("127.0.0.1:0".parse().unwrap()));
    let address = reserved.local_addr().unwrap();
    let serve = || {
        let routes = Router::new().route("/", post(respond));
        tokio::spawn(axum::serve(bind(address).listen(16).unwrap(), routes).into_future())
    };
    let first = serve();
    let (_, ada) = connect(&place, [McpServer::url("s", &format!("http://{address}/"))]).await;
    first.abort();
    first.await.unwrap_err();
    // A child of another test can hold a copy of the listener until its `exec`.
    until(async || tokio::net::TcpStream::connect(address).await.is_err()).await;
    let turn = ada.begin("s.read {}").await.unwrap();
    until(async || ada.status().await.unwrap().waits_for.concat().contains("recovery")).await;
    let _second = serve();
    assert_eq!(turn.outcome().await.unwrap().text, "tea");
}
