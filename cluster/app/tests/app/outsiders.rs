//! An application that meets a cluster with another database.

use tempfile::tempdir;
use tokio::time::timeout;
use umbel::database::{Database, sqlx};
use umbel_testkit::postgres::Server;

use crate::deployments::certified;
use crate::fixture::{self, PATIENCE, stop};

#[tokio::test]
async fn a_running_application_that_is_refused_for_its_database_ends_with_that_reason() {
    let Some(server) = Server::start() else { return };
    let folder = tempdir().unwrap();
    let admin = Database::open(server.url("postgres").as_str()).await.unwrap();
    sqlx::query("CREATE DATABASE other").execute(admin.pool()).await.unwrap();
    let start = async |node, database| {
        let certificates = certified(folder.path(), node);
        let settings = format!("database.url = '{}'\n{certificates}", server.url(database));
        fixture::app("shop", folder.path(), &settings).start().await.unwrap()
    };
    let right = start("a", "postgres").await;
    let wrong = start("b", "other").await;
    sqlx::query("INSERT INTO umbel_member VALUES ($1, 'a', now() + INTERVAL '1 hour')")
        .bind(right.node().address().unwrap())
        .execute(wrong.database().pool())
        .await
        .unwrap();
    let why = timeout(PATIENCE, wrong.run()).await.unwrap().unwrap_err().to_string();
    assert!(why.contains("node a leads the cluster with another database"), "{why}");
    assert!(right.ownership().has_lease());
    stop(&right).await;
}
