//! The data that a server returns, and the settings with which it is started.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::{Json, Router, routing::get, routing::post};
use parking_lot::Mutex;
use serde_json::{Value, json};
use umbel_agents::{Attachment, BoxFuture, Permit, Tool, ToolOutput, ToolResult, ToolSource};
use umbel_connectors::mcp::{Mcp, McpServer, Pins};
use umbel_testkit::agents::*;
use umbel_testkit::http;

use crate::servers::{connect, tool};

/// Returns a server whose tool returns its own arguments as the result, and which has `pages` pages of resources.
async fn mirror(pages: u32) -> McpServer {
    let respond = move |Json(request): Json<Value>| async move {
        let result = match request["method"].as_str().unwrap() {
            "initialize" => json!({
                "protocolVersion": "2025-06-18",
                "capabilities": { "tools": {}, "resources": {} },
                "serverInfo": { "name": "test", "version": "1" },
                "instructions": "Read\u{200b} first.",
            }),
            "tools/list" => json!({ "tools": [tool("Reads.")] }),
            "tools/call" => request["params"]["arguments"].clone(),
            "resources/templates/list" => {
                json!({ "resourceTemplates": [{ "uriTemplate": "shop://{order}", "name": "order" }] })
            }
            "resources/list" => {
                let page = request["params"]["cursor"].as_str().map_or(1, |it| it.parse().unwrap());
                let resources = json!([{ "uri": format!("shop://{page}"), "name": "page" }]);
                let next = (page < pages).then(|| (page + 1).to_string());
                json!({ "resources": resources, "nextCursor": next })
            }
            _ => return StatusCode::ACCEPTED.into_response(),
        };
        Json(json!({ "jsonrpc": "2.0", "id": request["id"], "result": result })).into_response()
    };
    McpServer::url("s", &http::serve(Router::new().route("/", post(respond))).await)
}

fn from_json(server: Value) -> Vec<McpServer> {
    McpServer::from_json(&json!({ "mcpServers": { "s": server } }).to_string()).unwrap()
}

#[tokio::test]
async fn structured_content_reaches_the_model_unless_it_repeats_the_text() {
    let place = Place::new().await;
    let (_, ada) = connect(&place, [mirror(1).await]).await;
    for (texts, structured, expected) in [
        (&["1 order"][..], json!({ "orders": [4711] }), "1 order\n{\"orders\":[4711]}"),
        (&["3"], json!({ "count": 3 }), "3\n{\"count\":3}"),
        (&[], json!({ "result": [] }), r#"{"result":[]}"#),
        (&[r#"{ "count": 3 }"#], json!({ "count": 3 }), r#"{ "count": 3 }"#),
        (&["tea"], json!({ "result": "tea" }), "tea"),
        (&["1", "2"], json!({ "result": [1, 2] }), "1\n2"),
    ] {
        let content = Vec::from_iter(texts.iter().map(|it| json!({ "type": "text", "text": it })));
        let result = json!({ "content": content, "structuredContent": structured });
        assert_eq!(say(&ada, format!("s.read {result}")).await, expected);
    }
}

#[tokio::test]
async fn a_listing_has_the_templates_and_all_resources_or_a_cursor_for_the_rest() {
    for (pages, length) in [(3, 4), (64, 65), (70, 66)] {
        let place = Place::new().await;
        let (_, ada) = connect(&place, [mirror(pages).await]).await;
        let list = async |arguments: Value| -> Vec<Value> {
            serde_json::from_str(&say(&ada, format!("s.@resources {arguments}")).await).unwrap()
        };
        let (listed, first) = (list(json!({})).await, pages.min(64) as usize);
        assert_eq!(listed.len(), length);
        assert_eq!(listed[first - 1]["uri"], format!("shop://{first}"));
        assert_eq!(listed[first]["uriTemplate"], "shop://{order}");
        if pages > 64 {
            let rest = list(json!({ "cursor": listed[65]["cursor"] })).await;
            assert_eq!((rest.len(), &rest[5]["uri"]), (6, &json!("shop://70")));
        }
    }
}

#[tokio::test]
async fn a_child_runs_in_its_cwd_and_inherits_the_home_but_no_other_variables() {
    let place = Place::new().await;
    std::fs::write(place.path("tools"), json!([tool("Reads.")]).to_string()).unwrap();
    let script = concat!("NAMED=$HOME\n", include_str!("server.sh"));
    let server =
        json!({ "command": "sh", "args": ["-c", script, "sh", "tools"], "cwd": place.path("") });
    let (mcp, ada) = connect(&place, from_json(server)).await;
    assert_eq!(mcp.problems(), [""; 0]);
    let home = std::env::var("HOME").unwrap_or_default();
    assert_eq!(say(&ada, "s.read {}").await, format!("tea{home}"));
}

#[tokio::test]
async fn a_server_with_the_former_transport_is_reported_in_plain_words() {
    let url = http::serve(Router::new().route("/sse", get(""))).await + "/sse";
    for (server, reason) in [
        (json!({ "type": "sse", "url": url }), "use its URL for streamable HTTP"),
        (json!({ "url": url }), "405"),
    ] {
        let place = Place::new().await;
        let problems = connect(&place, from_json(server)).await.0.problems().concat();
        has(&problems, reason);
        assert!(!problems.contains("::"), "{problems}");
    }
}

#[tokio::test]
async fn images_audio_and_embedded_files_become_attachments() {
    let result = json!({ "content": [
        { "type": "image", "mimeType": "image/png", "data": "AQ==" },
        { "type": "audio", "mimeType": "audio/wav", "data": "Ag==" },
        { "type": "resource", "resource": { "uri": "shop://bill", "blob": "Aw==" } },
        { "type": "image", "mimeType": "image/gif", "data": "?" },
        { "type": "resource_link", "uri": "shop://7", "name": "order seven" },
    ] });
    let (text, files) = seen(mirror(1).await, "s.read", result).await;
    let expected = [
        Attachment::new("image/png", [1]),
        Attachment::new("audio/wav", [2]),
        Attachment::new("application/octet-stream", [3]).named("shop://bill"),
    ];
    assert_eq!(files, expected);
    has(&text, "image/gif is left out");
    has(&text, "order seven");
}

/// A source that keeps the last output of another.
struct Spy(Mcp, Arc<Mutex<ToolOutput>>);

impl ToolSource for Spy {
    fn tools(&self) -> Vec<Arc<Tool>> {
        self.0.tools()
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async { self.0.call(permit).await.inspect(|it| *self.1.lock() = it.clone()) })
    }
}

/// Calls a tool by an agent, and returns the text and the attachments of its output.
async fn seen(server: McpServer, tool: &str, arguments: Value) -> (String, Vec<Attachment>) {
    let (place, output) = (Place::new().await, Arc::<Mutex<ToolOutput>>::default());
    let pins = Pins::open(place.path("pins.toml")).unwrap();
    let spy = Spy(Mcp::start(&place.system, pins, [server]).await.unwrap(), output.clone());
    let (_, ada) = start(place.builder(obedient()).tools(spy), desk().tools("*")).await;
    say(&ada, format!("{tool} {arguments}")).await;
    let output = output.lock();
    (output.text().into(), output.attachments().into())
}

#[tokio::test]
async fn the_program_reads_the_instructions_of_a_server_without_invisible_characters() {
    let place = Place::new().await;
    let (mcp, _) = connect(&place, [mirror(1).await]).await;
    assert_eq!((mcp.instructions("s"), mcp.instructions("t")), (Some("Read first.".into()), None));
}

#[tokio::test]
async fn the_official_server_of_files_writes_in_its_cwd_and_returns_each_content_once() {
    let (Some(program), place) = (needed("TEST_MCP_FILESYSTEM"), Place::new().await) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let server = McpServer::command("files", &program, ["."]).cwd(folder.path());
    let (_, ada) = connect(&place, [server.clone()]).await;
    say(&ada, r#"files.write_file {"path": "tea.txt", "content": "green"}"#).await;
    assert_eq!(contents(&folder.path().join("tea.txt")), b"green");
    assert_eq!(say(&ada, r#"files.read_text_file {"path": "tea.txt"}"#).await, "green");
    has(say(&ada, r#"files.read_text_file {"path": "none.txt"}"#).await, "failed: ENOENT");

    std::fs::write(folder.path().join("cup.png"), b"\x89PNG").unwrap();
    let (text, files) = seen(server, "files.read_media_file", json!({ "path": "cup.png" })).await;
    assert_eq!(text, "[a file of the type image/png]");
    assert_eq!(files, [Attachment::new("image/png", b"\x89PNG")]);
}

#[tokio::test]
async fn a_variable_in_the_json_of_a_server_is_replaced_unless_it_is_not_set() {
    let (place, home) = (Place::new().await, std::env::var("HOME").unwrap());
    std::fs::write(place.path("tools"), json!([tool("Reads.")]).to_string()).unwrap();
    let arguments = ["-c", include_str!("server.sh"), "sh", "tools"];
    let env = json!({ "NAMED": "-${HOME}-${UMBEL_UNSET}-$HOME-${" });
    let server = json!({ "command": "sh", "args": arguments, "env": env, "cwd": place.path("") });
    let (_mcp, ada) = connect(&place, from_json(server)).await;
    assert_eq!(say(&ada, "s.read {}").await, format!("tea-{home}-${{UMBEL_UNSET}}-$HOME-${{"));
}
