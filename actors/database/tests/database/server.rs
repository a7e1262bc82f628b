//! Tests of a PostgreSQL server that stops or hangs. Each test has its own server.

use std::time::Duration;

use umbel_database::sqlx::{self, Executor};
use umbel_database::{
    AcquireError, Database, DatabaseOptions, HealthError, MigrateError, Migration, OpenError,
};
use umbel_testkit::postgres::Server;
use url::Url;

use crate::support::access::{Authority, with};

fn options(url: &Url) -> DatabaseOptions {
    let mut options = DatabaseOptions::new(url.as_str().parse().unwrap());
    options.acquire_within = Duration::from_secs(2);
    options.health_within = Duration::from_secs(2);
    options
}

/// Waits until the database is healthy.
async fn until_healthy(database: &Database) {
    let is_healthy = async || database.health().await.is_ok();
    umbel_testkit::until(Duration::from_secs(60), "the database is healthy", is_healthy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_follows_a_server_that_stops_and_restarts() {
    let Some(mut server) = Server::start() else { return };
    let database = Database::open_with(options(&server.url("postgres"))).await.unwrap();
    database.pool().execute("CREATE TABLE kept (a BIGINT)").await.unwrap();
    let mut cut = database.begin().await.unwrap();
    cut.execute("INSERT INTO kept VALUES (1)").await.unwrap();
    for _ in 0..2 {
        until_healthy(&database).await;
        server.stop();
        let health = database.health().await.expect_err("the server is stopped");
        let text = health.to_string();
        assert!(text.contains("database"), "{text}");
        let why = database.begin().await.expect_err("the server is stopped");
        let away = matches!(why, AcquireError::Unreachable(_) | AcquireError::NoAnswer { .. });
        assert!(away, "{why:?}");
        let list = [Migration::new(1, "a", "SELECT 1")];
        let why = database.migrate("catalog", &list).await.unwrap_err();
        assert!(matches!(why, MigrateError::Acquire { .. }), "{why:?}");
        server.start_process();
        until_healthy(&database).await;
    }
    assert!(cut.commit().await.is_err(), "its connection was closed");
    let count = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM kept");
    assert_eq!(
        count.fetch_one(database.pool()).await.unwrap(),
        0,
        "the transaction was rolled back"
    );
    database.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_waits_for_a_server_that_starts_but_not_for_one_that_refuses() {
    let Some(mut server) = Server::start() else { return };
    let url = server.url("postgres");
    server.stop();
    let mut impatient = options(&url);
    impatient.open_within = Duration::from_secs(1);
    let why = Database::open_with(impatient).await.unwrap_err();
    assert!(matches!(&why, OpenError::NoAnswer { why: Some(_), .. }), "{why:?}");
    assert!(why.to_string().contains("could not be reached within 1s"), "{why}");
    let mut patient = options(&url);
    patient.open_within = Duration::from_secs(60);
    let opening = tokio::spawn(Database::open_with(patient));
    server.start_process();
    opening.await.unwrap().unwrap().close().await.unwrap();
    // With two consecutive dots, the name is invalid, so no DNS server is asked for it.
    let mut unknown = DatabaseOptions::new("postgres://not..there/shop".parse().unwrap());
    unknown.open_within = Duration::from_secs(1);
    let why = Database::open_with(unknown).await.unwrap_err();
    assert!(matches!(&why, OpenError::NoAnswer { why: Some(_), .. }), "{why:?}");
    let why = Database::open(server.url("nowhere").as_str()).await.unwrap_err();
    assert!(matches!(&why, OpenError::Refused { .. }), "{why:?}");
    assert!(why.to_string().contains("\"nowhere\" does not exist"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_full_pool_a_ping_fails_only_if_the_server_hangs_or_stops() {
    let Some(mut server) = Server::start() else { return };
    let mut options = options(&server.url("postgres"));
    options.connections_max = 1;
    let database = Database::open_with(options).await.unwrap();
    let _held = database.acquire().await.unwrap();
    let responds = async || database.ping().await.is_ok();
    umbel_testkit::until(Duration::from_secs(60), "the database responds", responds).await;
    server.freeze();
    let silent = database.ping().await;
    server.thaw();
    assert!(matches!(silent, Err(HealthError::NoAnswer { .. })), "{silent:?}");
    server.stop();
    database.ping().await.expect_err("the server is stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_hangs_is_distinguished_from_an_exhausted_pool() {
    let Some(server) = Server::start() else { return };
    let database = Database::open_with(options(&server.url("postgres"))).await.unwrap();
    server.freeze();
    let why = database.health().await.expect_err("the server hangs");
    let silent = matches!(why, HealthError::Acquire(AcquireError::NoAnswer { .. }));
    assert!(silent, "{why:?}");
    let mut options = options(&server.url("postgres"));
    options.open_within = Duration::from_millis(200);
    let why = Database::open_with(options).await.unwrap_err();
    assert!(matches!(&why, OpenError::NoAnswer { why: None, .. }), "{why:?}");
    server.thaw();
    until_healthy(&database).await;
    database.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_statements_release_their_connections() {
    let Some(server) = Server::start() else { return };
    let mut options = DatabaseOptions::new(server.url("postgres").as_str().parse().unwrap());
    options.connections_max = 2;
    options.acquire_within = Duration::from_secs(30);
    let database = Database::open_with(options).await.unwrap();
    let endless = || async {
        let endless = database.pool().execute("SELECT pg_sleep(86400)");
        tokio::time::timeout(Duration::from_millis(500), endless).await
    };
    let (one, other) = tokio::join!(endless(), endless());
    assert!(one.is_err() && other.is_err(), "both futures were dropped");
    let running = "SELECT COUNT(*) FROM pg_stat_activity
         WHERE state = 'active' AND query = 'SELECT pg_sleep(86400)'";
    let ended = async {
        while sqlx::query_scalar::<_, i64>(running).fetch_one(database.pool()).await.unwrap() > 0 {}
    };
    tokio::time::timeout(Duration::from_secs(60), ended)
        .await
        .expect("the server cancels both statements");
    database.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_statement_timeout_applies_to_statements_but_not_to_migrations() {
    let Some(server) = Server::start() else { return };
    let mut options = DatabaseOptions::new(server.url("postgres").as_str().parse().unwrap());
    options.statement_within = Some(Duration::from_secs(1));
    let database = Database::open_with(options).await.unwrap();
    let why = database.pool().execute("SELECT pg_sleep(86400)").await.unwrap_err();
    assert!(why.to_string().contains("statement timeout"), "{why}");
    let slow = [Migration::new(1, "slow", "SELECT pg_sleep(1.2)")];
    assert_eq!(database.migrate("catalog", &slow).await.unwrap().ran, [1]);
    database.close().await.unwrap();
}

const ITEM: &[Migration] = &[Migration::new(1, "items", "CREATE TABLE item (name TEXT)")];

#[tokio::test(flavor = "multi_thread")]
async fn a_role_that_cannot_create_tables_can_use_a_migrated_schema() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres");
    let owner = Database::open(url.as_str()).await.unwrap();
    let clerk = with(&url, &[("user", "clerk")]);
    owner.pool().execute("CREATE ROLE clerk LOGIN").await.unwrap();
    let database = Database::open(&clerk).await.unwrap();
    assert_eq!(database.migrate("ordering", &[]).await.unwrap().version, None);
    let why = database.migrate("catalog", ITEM).await.unwrap_err();
    assert!(why.to_string().contains("permission denied for schema public"), "{why}");

    owner.migrate("catalog", ITEM).await.unwrap();
    assert_eq!(database.migrate("ordering", &[]).await.unwrap().version, None);
    let why = database.migrate("catalog", ITEM).await.unwrap_err();
    assert!(why.to_string().contains("permission denied for table umbel_migrations"), "{why}");
    owner.pool().execute("GRANT SELECT ON umbel_migrations TO clerk").await.unwrap();
    assert_eq!(database.migrate("catalog", ITEM).await.unwrap().version, Some(1));
    database.close().await.unwrap();
    owner.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_with_nothing_to_migrate_can_use_a_replica() {
    let Some(mut server) = Server::start() else { return };
    let url = server.url("postgres");
    let primary = Database::open(url.as_str()).await.unwrap();
    primary.migrate("catalog", ITEM).await.unwrap();
    primary.close().await.unwrap();
    server.become_a_replica();
    let replica = Database::open(url.as_str()).await.unwrap();
    assert_eq!(replica.migrate("catalog", ITEM).await.unwrap().version, Some(1));
    assert_eq!(replica.migrate("ordering", &[]).await.unwrap().version, None);
    let orders = [Migration::new(1, "orders", "CREATE TABLE placed (item TEXT)")];
    let why = replica.migrate("ordering", &orders).await.unwrap_err();
    assert!(why.to_string().contains("read-only transaction"), "{why}");
    replica.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_probes_an_idle_client_within_a_minute_unless_it_has_other_settings() {
    let Some(server) = Authority::new().server() else { return };
    let probes = "SELECT concat_ws(' ', current_setting('tcp_keepalives_idle'),
        current_setting('tcp_keepalives_interval'), current_setting('tcp_keepalives_count'))";
    for (options, wanted) in [("", "30 10 3"), ("-c tcp_keepalives_idle=99", "99 10 3")] {
        let url = with(&server.url_by_tcp("127.0.0.1"), &[("options", options)]);
        let database = Database::open(&url).await.unwrap();
        let found = sqlx::query_scalar::<_, String>(probes).fetch_one(database.pool()).await;
        assert_eq!(found.unwrap(), wanted);
        database.close().await.unwrap();
    }
}
