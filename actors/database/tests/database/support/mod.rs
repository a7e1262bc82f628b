//! Databases for tests: a SQLite file, or a separate database on a PostgreSQL server.

pub(crate) mod access;
pub(crate) mod routes;

use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::TempDir;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Level};
use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_database::{Database, DatabaseOptions};
use umbel_testkit::postgres::Server;
use url::Url;

/// The source of databases for a test.
pub(crate) enum Fixture {
    Sqlite(TempDir, AtomicU32),
    Postgres { admin: Url, server: Option<Server>, made: AtomicU32 },
}

impl Fixture {
    pub(crate) fn sqlite() -> Self {
        Self::Sqlite(TempDir::new().unwrap(), AtomicU32::new(0))
    }

    /// Uses the server at `TEST_POSTGRES_URL`, whose user must be allowed to create databases.
    /// Without that variable, starts a server for the test. Returns `None`, with a notice, if
    /// PostgreSQL is not installed.
    pub(crate) fn postgres() -> Option<Self> {
        let made = AtomicU32::new(0);
        if let Ok(url) = std::env::var("TEST_POSTGRES_URL") {
            let admin = url.parse().expect("TEST_POSTGRES_URL is a URL");
            return Some(Self::Postgres { admin, server: None, made });
        }
        let server = Server::start()?;
        Some(Self::Postgres { admin: server.url("postgres"), server: Some(server), made })
    }

    /// Returns the URL of a new database.
    pub(crate) async fn url(&self) -> String {
        match self {
            Self::Sqlite(directory, made) => {
                let number = made.fetch_add(1, Ordering::Relaxed);
                format!("sqlite:{}/new/{number}.db", directory.path().display())
            }
            Self::Postgres { admin, made, .. } => {
                let number = made.fetch_add(1, Ordering::Relaxed);
                let name = format!("umbel_test_{}_{number}", std::process::id());
                self.administer(&format!("CREATE DATABASE {name}")).await;
                let mut url = admin.clone();
                url.set_path(&name);
                url.into()
            }
        }
    }

    pub(crate) async fn options(&self) -> DatabaseOptions {
        DatabaseOptions::new(self.url().await.parse().unwrap())
    }

    pub(crate) async fn open(&self) -> Database {
        Database::open_with(self.options().await).await.unwrap()
    }

    /// Drops the databases on a server that keeps running.
    pub(crate) async fn end(self) {
        if let Self::Postgres { made, server: None, .. } = &self {
            for number in 0..made.load(Ordering::Relaxed) {
                let name = format!("umbel_test_{}_{number}", std::process::id());
                self.administer(&format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await;
            }
        }
    }

    async fn administer(&self, sql: &str) {
        let Self::Postgres { admin, .. } = self else { return };
        let database = Database::open(admin.as_str()).await.unwrap();
        database.pool().execute(AssertSqlSafe(sql.to_owned())).await.unwrap();
        database.close().await.unwrap();
    }
}

/// Returns all that `work` logs, at any level.
pub(crate) async fn log_of(work: impl Future<Output = ()>) -> String {
    // With a single subscriber, the thread of another test could disable an event for all threads.
    let _second = Dispatch::new(NoSubscriber::new());
    let file = tempfile::NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_max_level(Level::TRACE);
    work.with_subscriber(log.with_writer(file.reopen().unwrap()).finish()).await;
    std::fs::read_to_string(file).unwrap()
}

/// This test program in a separate process that only runs the test `processes::child`.
pub(crate) struct Process {
    child: Child,
    pub(crate) output: std::io::Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub(crate) fn start(task: &str, url: &str) -> Self {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "processes::child", "--nocapture"])
            .env("UMBEL_TEST_TASK", task)
            .env("UMBEL_TEST_URL", url)
            .stdout(Stdio::piped())
            .spawn();
        let mut child = child.unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, output }
    }

    /// Reads the output up to a line that begins with `words`, and returns the rest of that line.
    pub(crate) fn wait_for(&mut self, words: &str) -> String {
        for line in self.output.by_ref() {
            if let Some(rest) = line.unwrap().strip_prefix(words) {
                return rest.trim().to_owned();
            }
        }
        panic!("the process ended without printing {words:?}");
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
    }

    /// Waits until the process ends, and returns whether it succeeded.
    pub(crate) fn wait(&mut self) -> bool {
        self.child.wait().unwrap().success()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the arguments of [`Process::start`], if this is such a process.
pub(crate) fn task() -> Option<(String, String)> {
    Some((std::env::var("UMBEL_TEST_TASK").ok()?, std::env::var("UMBEL_TEST_URL").ok()?))
}
