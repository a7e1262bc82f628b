//! Replicas that can read their database, and cannot write it.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use tempfile::tempdir;
use tokio::task::JoinSet;
use umbel::App;
use umbel::database::Database;
use umbel::database::sqlx::Executor;
use umbel::http::axum::{Router, routing::get};
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use super::SECRET;
use super::program::Counter;
use crate::fixture::{self, PATIENCE, SHORT_LEASE};

/// Returns whether each of 60 keys takes a write through a replica.
async fn serves_all_keys(app: &App) -> bool {
    let mut calls = JoinSet::new();
    for key in 0..60 {
        let counter = app.get::<Counter>(key.to_string());
        calls.spawn(async move { counter.add(1).within(Duration::from_secs(4)).await.is_ok() });
    }
    !calls.join_all().await.contains(&false)
}

async fn readyz(app: &App) -> (u16, String) {
    let url = format!("http://{}/readyz", app.http_addresses()[0]);
    let response = reqwest::get(url).await.unwrap();
    (response.status().as_u16(), response.text().await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_on_a_standby_gives_way_and_is_unready_also_if_it_runs_no_durable_actors() {
    let Some(mut primary) = Server::start() else { return };
    let (standby, folder) = (primary.start_standby(), tempdir().unwrap());
    // This link stands for a name or a pooler that a switchover has left behind.
    let path = folder.path().join("path");
    symlink(primary.directory(), &path).unwrap();
    let direct = primary.url("postgres").to_string();
    let linked = direct.replace(primary.directory().to_str().unwrap(), path.to_str().unwrap());
    let linked = format!("{linked}&application_name=linked");
    let replica = |url: &str| {
        let cluster = format!("cluster = {{ secret = '{SECRET}', lease = '{SHORT_LEASE}' }}");
        let app =
            fixture::app("shop", folder.path(), &format!("database.url = '{url}'\n{cluster}"));
        app.routes(Router::new().route("/", get(async || "shop")))
    };
    // The first replica leads, and gets all shards.
    let holder = replica(&linked).durable::<Counter>().start().await.unwrap();
    let healthy = replica(&direct).durable::<Counter>().start().await.unwrap();
    let caller = replica(&linked).start().await.unwrap();
    for app in [&healthy, &holder, &caller] {
        until(PATIENCE, "the replica is ready", async || readyz(app).await.0 == 200).await;
    }

    fs::remove_file(&path).unwrap();
    symlink(standby.directory(), &path).unwrap();
    let admin = Database::open(&direct).await.unwrap();
    let disconnect =
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'linked'";
    for app in [&holder, &caller] {
        until(PATIENCE, "the replica gives way", async || {
            admin.pool().execute(disconnect).await.unwrap();
            let (status, parts) = readyz(app).await;
            status == 503 && parts.contains("gives way") && parts.contains(r#""database":"ready""#)
        })
        .await;
    }
    until(PATIENCE, "the other replica serves", async || serves_all_keys(&healthy).await).await;
    until(PATIENCE, "it is ready", async || readyz(&healthy).await.0 == 200).await;
    assert_eq!(readyz(&holder).await.0, 503);
}
