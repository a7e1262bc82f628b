//! The rows that agents have stored in each released format keep opening.
#![cfg(target_os = "linux")]

use tempfile::tempdir;
use umbel::agents::Agent;
use umbel::agents::trail::TrailError;
use umbel::app::AppBuilder;
use umbel::database::sqlx::{self, Executor};
use umbel_testkit::agents::{has, lenient, obedient};
use umbel_testkit::postgres::Server;

use crate::agent_tools::options;
use crate::fixture::{self, stop};
use crate::trails::{SECRET, settings};

fn analysts(app: AppBuilder) -> AppBuilder {
    app.sandboxes_for_agents(options(None), &["small"]).agents(|agents| {
        agents.model(obedient()).policy(lenient()).agent(Agent::new("analyst").tools("run"))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_trail_and_the_saved_files_of_version_1_open() {
    let (Some(server), folder) = (Server::start(), tempdir().unwrap()) else { return };
    let settings = settings(&server, SECRET);
    let start = async || analysts(fixture::app("shop", folder.path(), &settings)).start().await;
    let creator = start().await.unwrap();
    stop(&creator).await;
    let pool = sqlx::AnyPool::connect(server.url("postgres").as_str()).await.unwrap();
    pool.execute("DELETE FROM agent_trail; DELETE FROM agent_trail_key").await.unwrap();
    pool.execute(include_str!("agent_formats/replicas-1.sql")).await.unwrap();

    let app = start().await.unwrap();
    assert!(app.agents("shop").unwrap().trail().verify().await.unwrap().records >= 4);
    let read = r#"run {"command": "stat -c '[%a]' notes; chmod 400 notes; cat notes"}"#;
    let outcome = app.agent("analyst", "ada").unwrap().ask(read).await.unwrap();
    has(&outcome.text, "[200]\\ntea");
    assert_eq!(outcome.warnings, [""; 0]);
    stop(&app).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_anchor_of_version_1_opens() {
    let folder = tempdir().unwrap();
    let app = analysts(fixture::app("shop", folder.path(), "app.mode = 'production'"));
    let app = app.start().await.unwrap();
    let trail = app.agents("shop").unwrap().trail().clone();
    trail.anchor().await.unwrap();
    sqlx::query("UPDATE agent_record SET record = $1 WHERE agent LIKE '~trail/%'")
        .bind(include_str!("agent_formats/anchor-1.txt").trim_end())
        .execute(app.database().pool())
        .await
        .unwrap();
    assert!(matches!(trail.verify().await, Err(TrailError::Replaced { records: 9, .. })));
    stop(&app).await;
}
