//! Sandboxes and MCP servers as parts of an application, and as the tools of its agents.
#![cfg(target_os = "linux")]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use futures_util::future::join_all;
use serde_json::json;
use tempfile::tempdir;
use umbel::App;
use umbel::agents::{Agent, Outcome, Sealing, ToolSource};
use umbel::app::{AppBuilder, Register};
use umbel::database::sqlx;
use umbel::mcp::McpServer;
use umbel::modules::Dependents;
use umbel::sandboxes::{SandboxesOptions, State, Template};
use umbel_testkit::agents::{has, lenient, obedient, say, until};

use crate::fixture::{self, stop};

/// Enough agents for some to live on each node.
const AGENTS: usize = 8;

/// A server whose tool answers with the id of its process.
const SERVER: &str = r#"
while read -r line; do
    id=$(echo "$line" | sed -nE 's/.*"id":([0-9]+).*/\1/p')
    case $line in
    *'"initialize"'*) result='{"protocolVersion":"2025-06-18","capabilities":{"tools":{}},"serverInfo":{"name":"s","version":"1"}}' ;;
    *tools/list*) result='{"tools":[{"name":"pid","inputSchema":{"type":"object"}}]}' ;;
    *tools/call*) result='{"content":[{"type":"text","text":"'$$'"}]}' ;;
    *) continue ;;
    esac
    echo '{"jsonrpc":"2.0","id":'$id',"result":'$result'}'
done"#;

pub(crate) fn options(state: Option<&Path>) -> SandboxesOptions {
    let mut options = SandboxesOptions::from_env().unwrap();
    options.state_directory = state.map(Into::into);
    options
        .templates
        .insert("small".into(), Template::from_toml("resources.memory_gb = 0.25").unwrap());
    options
}

/// Returns an application whose agents are registered before their tools.
pub(crate) fn analysts(folder: &Path, settings: &str, state: Option<&Path>) -> AppBuilder {
    let app = fixture::app("shop", folder, settings).agents(|agents| {
        let sealing = Sealing::new("0123456789abcdef0123456789abcdef").unwrap();
        agents
            .model(obedient())
            .policy(lenient())
            .sealed(sealing)
            .agent(Agent::new("analyst").tools("run"))
    });
    app.sandboxes_for_agents(options(state), &["small"])
}

pub(crate) async fn run(app: &App, key: usize, command: &str) -> Outcome {
    let prompt = format!("run {}", json!({ "command": command }));
    app.agent("analyst", &key.to_string()).unwrap().ask(prompt).await.unwrap()
}

/// Lets each agent add a word to its file, and asserts the whole content.
async fn append_all(app: &App, word: &str, content: &str) {
    let command = format!("printf {word} >> notes; cat notes");
    for outcome in join_all((0..AGENTS).map(|key| run(app, key, &command))).await {
        has(&outcome.text, &format!("\"{content}\""));
        assert_eq!(outcome.warnings, [""; 0]);
    }
}

async fn until_agents_live_on(app: &App) {
    until(async || {
        for key in 0..AGENTS {
            app.agent("analyst", &key.to_string()).unwrap().status().await.unwrap();
        }
        app.agents("shop").unwrap().health().active > 0
    })
    .await;
}

/// Returns the names of the journals, except for the anchors of trails.
async fn journals(app: &App) -> Vec<String> {
    let names =
        sqlx::query_scalar("SELECT agent FROM agent_session WHERE agent NOT LIKE '~trail/%'");
    names.fetch_all(app.database().pool()).await.unwrap()
}

fn sandboxes(app: &App) -> usize {
    app.sandboxes("shop").unwrap().list().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_outlast_a_move_and_a_leave_and_forget_removes_them_everywhere() {
    let folder = tempdir().unwrap();
    let start = async || analysts(folder.path(), "", None).start().await.unwrap();
    let first = start().await;
    append_all(&first, "a", "a").await;
    run(&first, 0, "head -c 5000000 /dev/urandom > large; sha256sum large > sum; chmod 0 sum")
        .await;
    let second = start().await;
    until_agents_live_on(&second).await;
    append_all(&second, "b", "ab").await;
    assert_eq!((sandboxes(&first), sandboxes(&second)), (AGENTS, 0));

    stop(&first).await;
    has(
        run(&second, 0, "stat -c '[%a]' sum; chmod 400 sum; sha256sum -c sum").await.text,
        "[0]\\nlarge: OK",
    );
    // The files of this agent are only in the database.
    second.agent("analyst", "1").unwrap().forget().await.unwrap();
    has(run(&second, 1, "printf ab >> notes; cat notes").await.text, "\"ab\"");
    append_all(&second, "c", "abc").await;

    let third = start().await;
    until_agents_live_on(&third).await;
    for key in 0..AGENTS {
        third.agent("analyst", &key.to_string()).unwrap().forget().await.unwrap();
    }
    assert_eq!((sandboxes(&second), sandboxes(&third), journals(&third).await), (0, 0, Vec::new()));
    tokio::join!(stop(&second), stop(&third));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_node_saves_the_files_unless_it_has_a_state_directory() {
    for is_kept in [false, true] {
        let folder = tempdir().unwrap();
        let state = is_kept.then(|| folder.path().join("state"));
        for content in ["x", "xx"] {
            let settings = format!("cluster.lease = '{}'", fixture::SHORT_LEASE);
            let app = analysts(folder.path(), &settings, state.as_deref()).start().await.unwrap();
            assert_eq!(sandboxes(&app), usize::from(is_kept && content == "xx"));
            has(run(&app, 0, "printf x >> notes; cat notes").await.text, &format!("\"{content}\""));
            stop(&app).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_is_told_once_to_the_model_and_the_caller() {
    let folder = tempdir().unwrap();
    let app = analysts(folder.path(), "app.mode = 'production'", None).start().await.unwrap();
    assert_eq!(run(&app, 0, "touch notes").await.warnings, [""; 0]);
    let all = app.sandboxes("shop").unwrap();
    all.get(&all.list()[0].id).unwrap().terminate().await.unwrap();
    // The loss is still told after a command that has no result.
    let agent = app.agent("analyst", "0").unwrap();
    let cancelled = agent.begin(r#"run {"command": "touch begun; sleep 50"}"#).await.unwrap();
    until(async || all.list().iter().any(|it| it.status == State::Running)).await;
    let new = all.list().into_iter().find(|it| it.status == State::Running).unwrap();
    let new = all.get(&new.id).unwrap();
    until(async || new.run(["ls"]).await.unwrap().stdout.contains("begun")).await;
    agent.cancel().await.unwrap();
    cancelled.outcome().await.unwrap();
    let outcome = run(&app, 0, "ls notes").await;
    assert!(
        outcome.text.starts_with(r#"{"warning":"the earlier files of the sandbox are lost"#),
        "{outcome:?}"
    );
    has(&outcome.warnings[0], "the earlier files of the sandbox are lost");
    assert_eq!(run(&app, 0, "true").await.warnings, [""; 0]);
    stop(&app).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_returns_removes_the_sandbox_of_an_agent_that_was_forgotten_meanwhile() {
    let folder = tempdir().unwrap();
    let (state, settings) =
        (folder.path().join("state"), format!("cluster.lease = '{}'", fixture::SHORT_LEASE));
    let start = async |state| analysts(folder.path(), &settings, state).start().await.unwrap();
    let away = start(Some(&*state)).await;
    for key in [0, 1] {
        run(&away, key, "touch notes").await;
    }
    stop(&away).await;
    let other = start(None).await;
    other.agent("analyst", "0").unwrap().forget().await.unwrap();
    let back = start(Some(&*state)).await;
    until(async || sandboxes(&back) == 1).await;
    has(run(&other, 1, "ls").await.text, "notes");
    tokio::join!(stop(&back), stop(&other));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_keeps_the_sandboxes_and_can_add_a_template_but_change_no_other_option() {
    let (folder, version) = (tempdir().unwrap(), Arc::new(AtomicU32::new(0)));
    let current = version.clone();
    let app =
        fixture::app("shop", folder.path(), "app.mode = 'production'").register(move |module| {
            let mut options = options(None);
            match current.load(SeqCst) {
                1 => _ = options.templates.insert("other".into(), Template::default()),
                2 => options.sandboxes_max = 5,
                _ => {}
            }
            module.sandboxes_for_agents(options, &["small"]).agents(|agents| {
                agents.model(obedient()).policy(lenient()).agent(Agent::new("analyst").tools("run"))
            });
            Ok(())
        });
    let app = app.start().await.unwrap();
    run(&app, 0, "touch notes").await;
    version.store(1, SeqCst);
    app.runtime().reload("shop").await.unwrap();
    assert!(app.sandboxes("shop").unwrap().templates().get("other").is_ok());
    version.store(2, SeqCst);
    has(app.runtime().reload("shop").await.unwrap_err(), "cannot change `sandboxes_max`");
    has(run(&app, 0, "ls").await.text, "notes");
    app.runtime().unload("shop", Dependents::Refuse).await.unwrap();
    assert!(app.sandboxes("shop").is_none());
    stop(&app).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_keeps_an_mcp_server_unless_it_has_changed() {
    let (folder, version) = (tempdir().unwrap(), Arc::new(AtomicU32::new(0)));
    let current = version.clone();
    let app =
        fixture::app("shop", folder.path(), "app.mode = 'production'").register(move |module| {
            let server = McpServer::command("s", "sh", ["-c", SERVER])
                .env("VERSION", current.load(SeqCst).to_string());
            module.mcp("pins.toml", [server]).agents(|agents| {
                agents.model(obedient()).policy(lenient()).agent(Agent::new("desk").tools("s.*"))
            });
            Ok(())
        });
    let app = app.start().await.unwrap();
    let ada = app.agent("desk", "ada").unwrap();
    let has_ended =
        |pid: &str| std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty();
    let first = say(&ada, "s.pid {}").await;
    assert!(!has_ended(&first) && app.mcp("shop").unwrap().problems().is_empty());
    app.runtime().reload("shop").await.unwrap();
    assert_eq!(say(&ada, "s.pid {}").await, first);

    version.store(1, SeqCst);
    app.runtime().reload("shop").await.unwrap();
    let second = say(&ada, "s.pid {}").await;
    until(async || has_ended(&first)).await;
    assert!(!has_ended(&second));
    app.runtime().unload("shop", Dependents::Refuse).await.unwrap();
    until(async || has_ended(&second)).await;
    stop(&app).await;
}
