//! The check by which a node learns that it cannot write.

use umbel::database::sqlx::{AssertSqlSafe, Executor};
use umbel::durable::{SqlStore, Store};
use umbel_testkit::postgres::Server;

use crate::site::Site;

on!(sqlite, postgres, pgbouncer: the_check_of_a_working_store_passes_and_leaves_no_row);
async fn the_check_of_a_working_store_passes_and_leaves_no_row(site: &Site) {
    site.attached().await.check_writable().await.unwrap();
    assert_eq!(site.number("SELECT count(*) FROM umbel_shard").await, 0);
}

#[tokio::test]
async fn the_check_names_a_read_only_setting_and_each_missing_right() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let owner = SqlStore::open(&url).await.unwrap();
    let execute =
        async |sql: &str| owner.database().pool().execute(AssertSqlSafe(sql)).await.unwrap();
    let grant = "GRANT ALL ON ALL TABLES IN SCHEMA public TO clerk;
        GRANT ALL ON ALL FUNCTIONS IN SCHEMA public TO clerk; GRANT USAGE ON SCHEMA public TO clerk";
    execute(&format!("CREATE ROLE clerk LOGIN; {grant}")).await;
    let url = url.replace("user=umbel", "user=clerk");
    let clerk = SqlStore::open(&url).await.unwrap();
    for (right, named) in [
        ("UPDATE ON umbel_shard", "UPDATE on umbel_shard"),
        ("INSERT ON umbel_state", "INSERT on umbel_state"),
        ("DELETE ON umbel_mail", "DELETE on umbel_mail"),
        ("INSERT ON umbel_receipt", "INSERT on umbel_receipt"),
        ("INSERT ON umbel_event", "INSERT on umbel_event"),
        ("EXECUTE ON FUNCTION umbel_claim_2", "EXECUTE on umbel_claim_2"),
        ("USAGE ON SCHEMA public", "umbel_shard"),
    ] {
        execute(&format!("REVOKE {right} FROM clerk, PUBLIC")).await;
        let why = clerk.check_writable().await.expect_err(right).to_string();
        assert!(why.contains(named), "{why}");
        execute(grant).await;
        clerk.check_writable().await.unwrap();
    }
    execute("ALTER ROLE clerk SET default_transaction_read_only = on").await;
    let why = SqlStore::open(&url).await.unwrap().check_writable().await.unwrap_err().to_string();
    assert!(why.contains("default_transaction_read_only"), "{why}");
    owner.check_writable().await.unwrap();
}
