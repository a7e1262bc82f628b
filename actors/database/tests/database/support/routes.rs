//! Runs cases on one PostgreSQL server: directly, and behind PgBouncer in transaction mode.
//!
//! The cases use statements without parameters, which the driver does not prepare. Old versions of
//! PgBouncer pass no others.

use std::time::Duration;

use tokio::runtime::Builder;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use umbel_database::sqlx::{AssertSqlSafe, Executor, Row};
use umbel_database::{Database, DatabaseOptions};
use umbel_testkit::postgres::{IGNORED, PgBouncer, Server};
use url::Url;

/// A time that no step of a passing test reaches.
const LONG: Duration = Duration::from_secs(180);

pub(crate) struct Routes {
    admin: Database,
    bouncer: Option<PgBouncer>,
    server: Server,
    made: u32,
    cases: Vec<(String, JoinHandle<Result<(), Elapsed>>)>,
}

impl Routes {
    /// Starts the server, with defaults that are unfit for a store.
    pub(crate) async fn start() -> Option<Self> {
        let server = Server::start()?;
        let admin = open(server.url("postgres").as_str(), |_| {}).await;
        for setting in [
            "ALTER ROLE umbel SET default_transaction_isolation = 'repeatable read'",
            "ALTER ROLE umbel SET synchronous_commit = off",
        ] {
            admin.pool().execute(setting).await.unwrap();
        }
        let bouncer = PgBouncer::start(&server.url("postgres"), IGNORED);
        Some(Self { admin, bouncer, server, made: 0, cases: Vec::new() })
    }

    /// Starts a case on each route, with the URL of a new database that has the table `paid`. Each
    /// has a single thread and a clock of its own.
    pub(crate) async fn run<F>(&mut self, case: impl Fn(String) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let bouncer = self.bouncer.as_ref().map(|it| Url::parse(&it.url).unwrap());
        for (route, url) in [("direct", Some(self.server.url(""))), ("PgBouncer", bouncer)] {
            let Some(mut url) = url else { continue };
            self.made += 1;
            let name = format!("case_{}", self.made);
            let create = AssertSqlSafe(format!("CREATE DATABASE {name}"));
            self.admin.pool().execute(create).await.unwrap();
            url.set_path(&name);
            let database = open(url.as_str(), |_| {}).await;
            database.pool().execute("CREATE TABLE paid (id BIGINT PRIMARY KEY)").await.unwrap();
            database.close().await.unwrap();
            let (name, case) = (std::any::type_name_of_val(&case), case(url.into()));
            let running = spawn_blocking(|| {
                let runtime = Builder::new_current_thread().enable_all().build().unwrap();
                runtime.block_on(async { timeout(LONG, case).await })
            });
            self.cases.push((format!("{route}: {name}"), running));
        }
    }

    /// Waits for all cases.
    pub(crate) async fn end(mut self) {
        let mut failed = Vec::new();
        for (name, running) in self.cases.drain(..) {
            if !matches!(running.await, Ok(Ok(()))) {
                failed.push(name);
            }
        }
        assert!(failed.is_empty(), "these cases failed or hung: {failed:#?}");
    }
}

/// Opens a database whose timeouts are long, unless `change` sets them.
pub(crate) async fn open(url: &str, change: impl FnOnce(&mut DatabaseOptions)) -> Database {
    let mut options = DatabaseOptions::new(url.parse().unwrap());
    (options.open_within, options.acquire_within, options.close_within) = (LONG, LONG, LONG);
    (options.operation_within, options.health_within) = (LONG, LONG);
    change(&mut options);
    Database::open_with(options).await.unwrap()
}

/// Returns the number of rows in the table `paid`.
pub(crate) async fn paid(database: &Database) -> i64 {
    database.pool().fetch_one("SELECT COUNT(*) FROM paid").await.unwrap().get(0)
}
