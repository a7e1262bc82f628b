//! Tests of a server behind PgBouncer, which lends a connection to each client for one transaction
//! at a time.

use std::time::Duration;

use umbel_database::sqlx;
use umbel_database::{Database, DatabaseOptions, Migration};
use umbel_testkit::postgres::{IGNORED, PgBouncer, Server};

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
    assert!(why.contains("extra_float_digits,options"), "{why}");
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
