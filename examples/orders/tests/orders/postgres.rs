//! A database of PostgreSQL for one test.

use std::panic::{AssertUnwindSafe, resume_unwind};

use futures_util::FutureExt;
use umbel::database::Database;
use umbel::database::sqlx::{AssertSqlSafe, Executor};
use url::Url;

/// Runs `test` with the URL of an empty database. A process has one such database at a time.
pub(crate) async fn with_database(test: impl AsyncFnOnce(&str)) {
    let Ok(server) = std::env::var("TEST_POSTGRES_URL") else {
        return umbel_testkit::skip("postgres", "set TEST_POSTGRES_URL");
    };
    let name = format!("umbel_orders_{}", std::process::id());
    let mut url = Url::parse(&server).unwrap();
    url.set_path(&name);
    let server = Database::open(&server).await.unwrap();
    let administer = async |sql: String| server.pool().execute(AssertSqlSafe(sql)).await.unwrap();
    administer(format!("CREATE DATABASE {name}")).await;
    let outcome = AssertUnwindSafe(test(url.as_str())).catch_unwind().await;
    administer(format!("DROP DATABASE {name} WITH (FORCE)")).await;
    outcome.unwrap_or_else(|panic| resume_unwind(panic));
}
