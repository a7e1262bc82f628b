//! The end of a node whose work outlasts the deadline.
#![cfg(target_os = "linux")]

use std::time::Duration;

use tempfile::tempdir;
use tokio::sync::watch;
use umbel::App;
use umbel::modules::Dependents;
use umbel::services::ServiceHost;
use umbel_testkit::agents::{Pay, Shop, has, until};

use crate::agent_tools::{analysts, run};
use crate::fixture::{self, stop};

const DEADLINE: Duration = Duration::from_secs(40);

fn host(shop: &Shop) -> ServiceHost<Shop> {
    let shop = shop.clone();
    ServiceHost::new("till", move || shop.clone())
}

/// Begins a payment, and waits until the shop has it.
async fn begin_payment(app: &App, shop: &Shop) {
    let services = app.runtime().services().clone();
    tokio::spawn(async move { services.call("till", Pay { cents: 1 }).await });
    until(async || !shop.paid.lock().is_empty()).await;
}

/// Waits until a sandbox has the file `begun`.
async fn until_a_command_has_begun(app: &App) {
    let (all, mut files) = (app.sandboxes("shop").unwrap(), String::new());
    until(async || {
        for view in all.list() {
            files += &all.get(&view.id).unwrap().run(["ls"]).await.unwrap().stdout;
        }
        files.contains("begun")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_call_and_a_late_command_cost_no_sandbox_its_files() {
    let (folder, shop) = (tempdir().unwrap(), Shop::default());
    let first = analysts(folder.path(), "", None).service(host(&shop)).start().await.unwrap();
    for key in [0, 1] {
        run(&first, key, "echo kept > notes").await;
    }
    let _receipts = shop.receipts.lock().await;
    begin_payment(&first, &shop).await;
    let second = analysts(folder.path(), "", None).start().await.unwrap();
    let leave = async {
        until_a_command_has_begun(&first).await;
        first.shutdown(DEADLINE).await
    };
    let (_, report) = tokio::join!(run(&second, 1, "touch begun; sleep 59"), leave);
    has(&report, "commands that were killed: 1");
    for key in [0, 1] {
        has(run(&second, key, "cat notes").await.text, "kept");
    }
    stop(&second).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_of_a_cancelled_turn_costs_its_sandbox_no_file() {
    let folder = tempdir().unwrap();
    let first = analysts(folder.path(), "", None).start().await.unwrap();
    run(&first, 0, "echo kept > notes").await;
    let agent = first.agent("analyst", "0").unwrap();
    let turn = agent.begin(r#"run {"command": "touch begun; sleep 59"}"#).await.unwrap();
    until_a_command_has_begun(&first).await;
    agent.cancel().await.unwrap();
    turn.outcome().await.unwrap();
    let second = analysts(folder.path(), "", None).start().await.unwrap();
    has(first.shutdown(DEADLINE).await, "commands that were killed: 1");
    has(run(&second, 0, "cat notes").await.text, "kept");
    stop(&second).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unload_of_the_only_node_keeps_the_files() {
    let folder = tempdir().unwrap();
    let app = analysts(folder.path(), "", None).start().await.unwrap();
    run(&app, 0, "echo kept > notes").await;
    app.runtime().unload("shop", Dependents::Refuse).await.unwrap();
    app.runtime().load_known("shop").await.unwrap();
    has(run(&app, 0, "cat notes").await.text, "kept");
    stop(&app).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_nodes_stop_calling_a_service_when_the_shutdown_of_its_node_begins() {
    let (folder, shops) = (tempdir().unwrap(), [Shop::default(), Shop::default()]);
    let is_released = watch::Sender::new(false);
    let start = async |shop: &Shop| {
        let is_released = is_released.clone();
        let app = fixture::app("shop", folder.path(), "").service(host(shop));
        let app = app.register(move |module| {
            let is_released = is_released.clone();
            module.task("late", move |_| {
                let mut is_released = is_released.subscribe();
                async move { Ok(is_released.wait_for(|it| *it).await.map(drop)?) }
            });
            Ok(())
        });
        app.start().await.unwrap()
    };
    let (leaving, staying) = (start(&shops[0]).await, start(&shops[1]).await);
    let calls_leaving_node = async || {
        let before = shops[0].paid.lock().len();
        for cents in 0..50 {
            staying.runtime().services().call("till", Pay { cents }).await.unwrap();
        }
        shops[0].paid.lock().len() > before
    };
    until(calls_leaving_node).await;
    let switch = async {
        until(async || !calls_leaving_node().await).await;
        is_released.send_replace(true);
    };
    let (report, ()) = tokio::join!(leaving.shutdown(Duration::from_secs(3600)), switch);
    assert!(report.is_clean(), "{report}");
    stop(&staying).await;
}
