//! Tests of a server behind PgBouncer, which lends a connection to each client for one transaction
//! at a time.

use std::time::Duration;

use umbel_database::sqlx::{self, Executor};
use umbel_database::{Database, DatabaseOptions, Migration};
use umbel_testkit::postgres::{IGNORED, PgBouncer, Server};

use crate::support::log_of;
use crate::support::routes::open;

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_by_pgbouncer_names_the_setting_that_it_needs() {
    let Some(server) = Server::start() else { return };
    Database::open(server.url("postgres").as_str()).await.unwrap().close().await.unwrap();
    {
        let Some(bouncer) = PgBouncer::start(&server.url("postgres"), "") else { return };
        let why = Database::open(&bouncer.url).await.map(drop).unwrap_err().to_string();
        assert!(why.contains("ignore_startup_parameters = extra_float_digits"), "{why}");
    }
    let Some(bouncer) = PgBouncer::start(&server.url("postgres"), IGNORED) else { return };
    let mut options = DatabaseOptions::new(bouncer.url.parse().unwrap());
    options.statement_within = Some(Duration::from_secs(1));
    let why = Database::open_with(options).await.map(drop).unwrap_err().to_string();
    assert!(why.contains("ALTER ROLE") && !why.contains("ignore_startup"), "{why}");
}

const ITEM: &[Migration] = &[
    Migration::new(1, "items", "CREATE TABLE item (number BIGINT NOT NULL)"),
    Migration::new(2, "one", "INSERT INTO item VALUES (1)"),
];

/// Several clients share a connection here. A named statement, or one outside of a transaction, may
/// clash with that of another client.
#[tokio::test(flavor = "multi_thread")]
async fn migrations_and_unnamed_statements_in_transactions_work_on_shared_connections() {
    let Some(server) = Server::start() else { return };
    Database::open(server.url("postgres").as_str()).await.unwrap().close().await.unwrap();
    let Some(bouncer) = PgBouncer::start(&server.url("postgres"), IGNORED) else { return };
    let mut clients = tokio::task::JoinSet::new();
    for client in 0..6_i64 {
        let url = bouncer.url.clone();
        clients.spawn(async move {
            let database = Database::open(&url).await.unwrap();
            let ran = database.migrate("catalog", ITEM).await.unwrap().ran.len();
            // Different for each client, so that running the statement of another client is
            // noticed.
            let sql = format!("SELECT CAST($1 + {client} AS BIGINT)");
            for number in 0..50_i64 {
                let mut transaction = database.begin().await.unwrap();
                let sum = sqlx::query_scalar::<_, i64>(sqlx::AssertSqlSafe(sql.clone()));
                let sum = sum.bind(number).persistent(false).fetch_one(&mut *transaction).await;
                assert_eq!(sum.unwrap(), number + client);
                transaction.commit().await.unwrap();
            }
            database.close().await.unwrap();
            ran
        });
    }
    assert_eq!(clients.join_all().await.into_iter().sum::<usize>(), ITEM.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pooler_that_does_not_track_prepared_statements_causes_a_warning_and_keeps_none() {
    const WARNING: &str = "does not track the statements that clients prepare";
    let Some(server) = Server::start() else { return };
    let direct =
        log_of(async { drop(Database::open(server.url("postgres").as_str()).await.unwrap()) })
            .await;
    assert!(!direct.contains(WARNING), "{direct}");
    let settings = format!("{IGNORED}\ndefault_pool_size = 1");
    let Some(bouncer) = PgBouncer::start(&server.url("postgres"), &settings) else { return };
    let log = log_of(async {
        let database = Database::open(&bouncer.url).await.unwrap();
        let left =
            database.pool().fetch_all("SELECT name FROM pg_prepared_statements").await.unwrap();
        assert_eq!(left.len(), 0);
    })
    .await;
    let version = std::process::Command::new("pgbouncer").arg("--version").output().unwrap().stdout;
    let minor: u32 =
        String::from_utf8(version).unwrap().split('.').nth(1).unwrap().parse().unwrap();
    assert_eq!(log.contains(WARNING), minor < 24, "{log}");
}

#[tokio::test]
async fn statements_are_logged_only_without_a_pooler() {
    let Some(server) = Server::start() else { return };
    let direct = open(server.url("postgres").as_str(), |_| {}).await;
    let Some(bouncer) = PgBouncer::start(&server.url("postgres"), IGNORED) else { return };
    let pooled = open(&bouncer.url, |_| {}).await;
    let log = log_of(async {
        direct.pool().execute("SELECT 'no secret'").await.unwrap();
        pooled.pool().execute("SELECT 'IBAN'").await.unwrap();
        pooled.pool().execute("SELECT 'IBAN', pg_sleep(1.1)::text").await.unwrap();
        let why = pooled.pool().execute("SELECT 'IBAN', 1 / 0").await.unwrap_err();
        tracing::warn!(?why, "{why}");
    });
    let log = log.await;
    assert!(log.contains("no secret") && !log.contains("IBAN"), "{log}");
}

#[tokio::test]
async fn a_database_does_not_open_in_another_schema_than_that_of_its_url() {
    let Some(server) = Server::start() else { return };
    let direct = server.url("postgres");
    let admin = open(direct.as_str(), |_| {}).await;
    for sql in [
        "CREATE SCHEMA one",
        "CREATE DATABASE own",
        "ALTER DATABASE own SET search_path = one, public",
    ] {
        admin.pool().execute(sql).await.unwrap();
    }
    let own = open(&format!("{}&options=-csearch_path%3Dpublic", server.url("own")), |_| {}).await;
    own.pool().execute("CREATE SCHEMA one").await.unwrap();
    let Some(bouncer) = PgBouncer::start(&direct, &format!("{IGNORED},options")) else { return };
    let opened = async |url: &str, options: &str| {
        let mut url = url::Url::parse(url).unwrap();
        url.query_pairs_mut().append_pair("options", options);
        Database::open(url.as_str()).await.map(drop)
    };
    for options in [
        "-c search_path=one",
        "-csearch_path=one,public",
        "--Search-Path=ONE",
        r#"-c search_path=public  -c work_mem=1MB -c search_path="$user",\ "one""#,
    ] {
        opened(direct.as_str(), options).await.unwrap();
        opened(&bouncer.url.replace("/postgres?", "/own?"), options).await.unwrap();
        let why = opened(&bouncer.url, options).await.unwrap_err().to_string();
        assert!(why.contains("public") && why.contains("ALTER ROLE"), "{why}");
    }
    opened(&bouncer.url, "-c search_path=missing,public").await.unwrap_err();
    let log = log_of(async {
        opened(&bouncer.url, "-c search_path=public -c lock_timeout=5").await.unwrap();
    });
    let log = log.await;
    assert!(log.contains("may ignore the setting `lock_timeout`"), "{log}");
    let why = opened(direct.as_str(), r#"-c search_path="Not,""yet",public"#).await.unwrap_err();
    assert!(why.to_string().contains("schema `Not,\"yet`, which is missing"), "{why}");
}
