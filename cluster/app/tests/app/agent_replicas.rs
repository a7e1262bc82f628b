//! Agents on replicas without disks, which are replaced one by one.
#![cfg(target_os = "linux")]

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use tempfile::{TempDir, tempdir};
use tokio::sync::watch;
use umbel::App;
use umbel::agents::trail::Query;
use umbel::agents::{Agent, Answer, Budget, End, ModelRequest, Prompt, Script};
use umbel::mcp::McpServer;
use umbel::services::ServiceHost;
use umbel_testkit::agents::{Pay, Shop, lenient, needed, until};
use umbel_testkit::postgres::Server;

use crate::agent_tools::options;
use crate::fixture::{self, stop};
use crate::trails::{SECRET, settings};

const AGENTS: u64 = 6;

/// Returns a model that pays, notes that in a file and asks the MCP server, round by round, until the test ends that.
fn clerk(is_done: watch::Receiver<bool>) -> Script {
    Script::new().delay(Duration::from_millis(100)).then(move |request: &ModelRequest| {
        let key: u64 = request.messages.iter().find_map(|it| it.text().parse().ok()).unwrap();
        let steps = request
            .messages
            .iter()
            .filter(|it| matches!(it, umbel::agents::ChatMessage::Tool { .. }))
            .count() as u64;
        let (round, cents) = (steps / 3, key + AGENTS * (steps / 3));
        Ok(match steps % 3 {
            0 if *is_done.borrow() => Answer::text(round.to_string()),
            0 => Answer::call("pay", json!({ "cents": cents })),
            1 => {
                Answer::call("run", json!({ "command": format!("touch paid-{cents}; sleep 0.3") }))
            }
            _ => Answer::call("all.echo", json!({ "message": cents.to_string() })),
        })
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn while_three_replicas_are_replaced_each_payment_runs_once_and_no_file_or_record_is_lost() {
    let (Some(server), Some(program)) = (Server::start(), needed("TEST_MCP_EVERYTHING")) else {
        return;
    };
    let (shop, is_done) = (Shop::default(), watch::Sender::new(false));
    let start = async || {
        let (folder, shop, model) = (tempdir().unwrap(), shop.clone(), clerk(is_done.subscribe()));
        let app = fixture::app("shop", folder.path(), &settings(&server, SECRET))
            .service(ServiceHost::new("shop", move || shop.clone()))
            .sandboxes_for_agents(options(None), &["small"])
            .mcp("pins.toml", [McpServer::command("all", &program, ["stdio"])])
            .agents(move |agents| {
                let desk = Agent::new("desk").tool::<Pay>("shop").tools("run").tools("all.echo");
                agents.model(model.clone()).policy(lenient()).agent(desk.budget(Budget::UNLIMITED))
            });
        (app.start().await.unwrap(), folder)
    };
    let mut replicas: Vec<(App, TempDir)> = vec![start().await, start().await, start().await];
    let prompt = |key: u64| Prompt::new(key.to_string()).id("all");
    for key in 0..AGENTS {
        replicas[0]
            .0
            .agent("desk", &key.to_string())
            .unwrap()
            .begin(prompt(key))
            .await
            .unwrap()
            .detach();
    }
    for _ in 0..3 {
        let before = shop.paid.lock().len();
        until(async || shop.paid.lock().len() >= before + 2 * AGENTS as usize).await;
        replicas.push(start().await);
        let (old, _folder) = replicas.remove(0);
        let report = old.shutdown(Duration::from_secs(25)).await;
        assert!(report.is_clean(), "{report}");
    }
    // Each agent runs a command after the last replacement.
    let before = shop.paid.lock().len();
    until(async || {
        (0..AGENTS).all(|key| shop.paid.lock()[before..].iter().any(|it| it % AGENTS == key))
    })
    .await;
    is_done.send_replace(true);

    let app = &replicas[0].0;
    let mut expected = Vec::new();
    for key in 0..AGENTS {
        let outcome = app.agent("desk", &key.to_string()).unwrap().ask(prompt(key)).await.unwrap();
        assert_eq!((&outcome.end, &*outcome.warnings), (&End::Answered, &[][..]));
        expected.extend((0..outcome.text.parse().unwrap()).map(|round: u64| key + AGENTS * round));
    }
    expected.sort_unstable();
    let mut paid = shop.paid.lock().clone();
    paid.sort_unstable();
    assert_eq!(paid, expected);

    let saved = "SELECT count(*) FROM agent_session WHERE agent LIKE '~files/%'";
    let saved: i64 =
        umbel::database::sqlx::query_scalar(saved).fetch_one(app.database().pool()).await.unwrap();
    let mut files = Vec::new();
    for sandboxes in replicas.iter().map(|it| it.0.sandboxes("shop").unwrap()) {
        for view in sandboxes.list() {
            let entries = sandboxes.get(&view.id).unwrap().list(".").await.unwrap();
            files.extend(
                entries.iter().filter_map(|it| it.path.rsplit_once("paid-")?.1.parse::<u64>().ok()),
            );
        }
    }
    files.sort_unstable();
    assert_eq!((saved, files), (0, expected.clone()));

    let trails =
        Vec::from_iter(replicas.iter().map(|it| it.0.agents("shop").unwrap().trail().clone()));
    join_all(trails.iter().map(|it| it.sync())).await.into_iter().for_each(Result::unwrap);
    let results =
        Query { action: Some("result".into()), resource: Some("pay".into()), ..Query::default() };
    assert_eq!(trails[2].reader().find(&results).await.unwrap().len(), expected.len());
    println!("{} payments; {}", expected.len(), trails[2].verify().await.unwrap());
    join_all(replicas.iter().map(|it| stop(&it.0))).await;
}
