//! The database of a test.

use std::io::{Seek, Write};
use std::path::PathBuf;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::Command;
use umbel::database::sqlx::{AssertSqlSafe, Executor, Row};
use umbel::database::{Database, DatabaseOptions, Transaction};
use umbel::durable::store::Deployment;
use umbel::durable::{MemoryStore, SqlStore, Store};
use umbel_testkit::postgres::{IGNORED, PgBouncer, Server, binaries};
use url::Url;

/// A time that no passing test reaches.
pub(crate) const LONG: Duration = Duration::from_secs(300);

static DATABASES: AtomicU32 = AtomicU32::new(0);

pub(crate) struct Site {
    /// The URL for stores.
    pub(crate) url: String,
    /// The URL of the same database without a pooler.
    direct: String,
    /// The connections of the test's own SQL.
    pub(crate) admin: Database,
    model: Option<MemoryStore>,
    _bouncer: Option<PgBouncer>,
    host: Host,
}

enum Host {
    Memory,
    Directory(TempDir),
    /// A server that keeps running, and the name of the database.
    Shared(Url, String),
    Own(#[expect(dead_code, reason = "its drop stops the server")] Server),
}

impl Site {
    pub(crate) async fn model() -> Option<Self> {
        let site = Self::new("sqlite::memory:".into(), Host::Memory).await;
        Some(Self { model: Some(MemoryStore::new()), ..site })
    }

    /// Returns a site where each store has its own database in memory.
    pub(crate) async fn memory() -> Option<Self> {
        Some(Self::new("sqlite::memory:".into(), Host::Memory).await)
    }

    pub(crate) async fn sqlite() -> Option<Self> {
        let directory = TempDir::new().unwrap();
        let url = format!("sqlite:{}/site.db", directory.path().display());
        Some(Self::new(url, Host::Directory(directory)).await)
    }

    /// Creates a database on the server at `TEST_POSTGRES_URL`, or else starts a server.
    pub(crate) async fn postgres() -> Option<Self> {
        let Ok(shared) = std::env::var("TEST_POSTGRES_URL") else {
            let server = Server::start()?;
            return Some(Self::new(server.url("postgres").into(), Host::Own(server)).await);
        };
        let shared: Url = shared.parse().unwrap();
        let number = DATABASES.fetch_add(1, Ordering::Relaxed);
        let name = format!("umbel_durable_{}_{number}", std::process::id());
        administer(&shared, format!("CREATE DATABASE {name}")).await;
        let mut url = shared.clone();
        url.set_path(&name);
        Some(Self::new(url.into(), Host::Shared(shared, name)).await)
    }

    pub(crate) async fn pgbouncer() -> Option<Self> {
        let site = Self::postgres().await?;
        let Some(bouncer) = PgBouncer::start(&site.direct.parse().unwrap(), IGNORED) else {
            site.end().await;
            return None;
        };
        Some(Self { url: bouncer.url.clone(), _bouncer: Some(bouncer), ..site })
    }

    /// Returns PostgreSQL with defaults that are unfit for a store.
    pub(crate) async fn unfit_postgres() -> Option<Self> {
        let site = Self::postgres().await?;
        site.set("default_transaction_isolation = serializable").await;
        site.set("synchronous_commit = off").await;
        Some(site)
    }

    async fn new(url: String, host: Host) -> Self {
        let admin = database(&url).await;
        Self { direct: url.clone(), url, admin, model: None, _bouncer: None, host }
    }

    pub(crate) async fn end(self) {
        if let Host::Shared(server, name) = &self.host {
            administer(server, format!("DROP DATABASE {name} WITH (FORCE)")).await;
        }
    }

    /// Opens a store with connections of its own, as a further process would.
    pub(crate) async fn open(&self) -> SqlStore {
        SqlStore::new(database(&self.url).await).await.unwrap()
    }

    /// Opens a store that uses its connections as it does for actors.
    pub(crate) async fn attached(&self) -> SqlStore {
        let store = self.open().await;
        store.attach(Deployment::Alone).unwrap();
        store
    }

    /// Opens a store, or returns the model.
    pub(crate) async fn store(&self) -> Arc<dyn Store> {
        match &self.model {
            Some(model) => Arc::new(model.clone()),
            None => Arc::new(self.open().await),
        }
    }

    /// Returns the path of a file beside SQLite's, or `None` on PostgreSQL.
    pub(crate) fn file(&self, name: &str) -> Option<PathBuf> {
        let Host::Directory(directory) = &self.host else { return None };
        Some(directory.path().join(name))
    }

    pub(crate) async fn execute(&self, sql: &str) {
        self.admin.pool().execute(AssertSqlSafe(sql)).await.unwrap();
    }

    /// Returns the result of a query of one number.
    pub(crate) async fn number(&self, sql: &str) -> i64 {
        self.admin.pool().fetch_one(AssertSqlSafe(sql)).await.unwrap().get(0)
    }

    /// Waits until a query returns a number.
    pub(crate) async fn until(&self, sql: &str, number: i64) {
        let holds = async || self.number(sql).await == number;
        umbel_testkit::until(Duration::from_secs(600), sql, holds).await;
    }

    /// Changes a setting of PostgreSQL for later connections.
    pub(crate) async fn set(&self, setting: &str) {
        let name = self.direct.parse::<Url>().unwrap().path()[1..].to_owned();
        self.execute(&format!("ALTER DATABASE {name} SET {setting}")).await;
    }

    /// Begins a transaction that stops each commit of PostgreSQL after it has changed its stamps.
    pub(crate) async fn block_states(&self) -> Transaction {
        let mut transaction = self.admin.begin().await.unwrap();
        transaction.execute("LOCK TABLE umbel_state IN EXCLUSIVE MODE").await.unwrap();
        transaction
    }

    /// Waits until this number of PostgreSQL's sessions wait for a lock.
    pub(crate) async fn until_blocked(&self, sessions: i64) {
        let blocked = "SELECT count(*) FROM pg_stat_activity
            WHERE datname = current_database() AND wait_event_type = 'Lock'";
        self.until(blocked, sessions).await;
    }

    /// Waits until no transaction locks rows. PostgreSQL reports an error before it rolls the transaction back.
    pub(crate) async fn until_unlocked(&self) {
        let writers = "SELECT count(*) FROM pg_stat_activity
            WHERE datname = current_database() AND backend_xid IS NOT NULL";
        if matches!(self.host, Host::Shared(..) | Host::Own(_)) {
            self.until(writers, 0).await;
        }
    }

    /// Returns a dump of PostgreSQL that replaces the tables.
    pub(crate) async fn dump(&self) -> String {
        self.client("pg_dump", &["--clean", "--if-exists"], "").await.unwrap()
    }

    /// Loads a dump of PostgreSQL in one transaction.
    pub(crate) async fn load(&self, dump: &str) {
        let arguments = ["-Xq", "--single-transaction", "--set=ON_ERROR_STOP=1", "--file=-"];
        while let Err(why) = self.client("psql", &arguments, dump).await {
            // A holder that keeps running locks the tables in another order.
            assert!(why.contains("deadlock detected"), "{why}");
        }
    }

    /// Runs a client of PostgreSQL on the database, and returns its output or its errors.
    async fn client(
        &self,
        program: &str,
        arguments: &[&str],
        input: &str,
    ) -> Result<String, String> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(input.as_bytes()).unwrap();
        file.rewind().unwrap();
        let mut command = Command::new(binaries().unwrap_or_default().join(program));
        command.args(["--dbname", &self.direct]).args(arguments).stdin(file);
        let Output { status, stdout, stderr } = command.output().await.unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if status.success() { Ok(text(stdout)) } else { Err(text(stderr)) }
    }
}

/// Opens a database whose timeouts a slow machine does not reach.
pub(crate) async fn database(url: &str) -> Database {
    Database::open_with(options(url)).await.unwrap()
}

pub(crate) fn options(url: &str) -> DatabaseOptions {
    let mut options = DatabaseOptions::new(url.parse().unwrap());
    (options.open_within, options.acquire_within) = (LONG, LONG);
    (options.operation_within, options.busy_within) = (LONG, LONG);
    options
}

async fn administer(server: &Url, sql: String) {
    let database = database(server.as_str()).await;
    database.pool().execute(AssertSqlSafe(sql)).await.unwrap();
    drop(database.close().await);
}
