//! A platform that runs each replica in a new folder, with the files and variables that the README describes.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use umbel::models::ModelServer;
use umbel_testkit::until;

use super::PATIENCE;
use super::clerk::Clerk;

pub(super) const SECRET: &str = "0123456789abcdef0123456789abcdef";
pub(super) const TOKEN: &str = "customer-token";

/// Settings that shorten the trial. A replica waits for its long turns for a fixed share of its deadline.
pub(super) const SHORT_ENDS: &str = "app.shutdown_within = '15s'\nhttp.shutdown_delay = '1s'";

/// The file `desk.toml`.
const SETTINGS: &str = r#"
http.listen = "127.0.0.1:0"
cluster.listen = "127.0.0.1:0"

[modules.desk]
mcp = "mcp.json"
sandbox.resources.memory_gb = 0.25
"#;

/// The file `agents.toml`.
const AGENTS: &str = r#"
[agents.kinds.desk]
tools = ["run", "bank.pay", "archive.edit_file"]
tokens = 1000000000
calls = 100000
time = "1h"
"#;

/// The common settings of the replicas, and their logs. A failed test keeps those.
pub(super) struct Platform {
    database: String,
    settings: String,
    mcp_servers: Value,
    clerk: Clerk,
    balancer: Balancer,
    logs: TempDir,
    started: usize,
}

/// The URLs of the replicas that get requests.
#[derive(Clone, Default)]
pub(super) struct Balancer(Arc<Mutex<VecDeque<String>>>);

/// A process of `desk --serve`. Dropping it kills the process, and removes its disk.
pub(super) struct Replica {
    pub(super) number: usize,
    child: Child,
    url: String,
    log: PathBuf,
    /// A server for each replica shows where an agent runs.
    _model: ModelServer,
    _disk: TempDir,
}

impl Platform {
    pub(super) fn new(database: &str, deadlines: &str, mcp_servers: Value, clerk: Clerk) -> Self {
        let logs = TempDir::with_prefix("umbel-desk-").unwrap();
        let balancer = Balancer::default();
        let settings = format!("{deadlines}{SETTINGS}");
        Self { database: database.into(), settings, mcp_servers, clerk, balancer, logs, started: 0 }
    }

    pub(super) fn balancer(&self) -> Balancer {
        self.balancer.clone()
    }

    /// Starts replicas together, and waits until all are ready.
    pub(super) async fn add(&mut self, count: usize) -> Vec<Replica> {
        let mut replicas = Vec::new();
        for _ in 0..count {
            replicas.push(self.spawn().await);
        }
        for replica in &mut replicas {
            until(PATIENCE, "the replica is ready", async || {
                let (status, log) = (replica.child.try_wait().unwrap(), replica.log());
                assert_eq!(status, None, "{log}");
                let line = log.split_once("desk is ready at ").and_then(|it| it.1.split_once('\n'));
                line.inspect(|(url, _)| replica.url = url.to_string()).is_some()
            })
            .await;
            self.balancer.0.lock().push_back(replica.url.clone());
        }
        replicas
    }

    /// Sends SIGTERM to a replica, and no further requests.
    pub(super) fn terminate(&self, replica: &Replica) {
        self.balancer.0.lock().retain(|it| *it != replica.url);
        let id = Pid::from_raw(replica.child.id().unwrap().cast_signed()).unwrap();
        kill_process(id, Signal::TERM).unwrap();
    }

    async fn spawn(&mut self) -> Replica {
        self.started += 1;
        let (number, disk) = (self.started, tempfile::tempdir().unwrap());
        let mcp = json!({ "mcpServers": self.mcp_servers }).to_string();
        for (name, text) in
            [("desk.toml", &*self.settings), ("agents.toml", AGENTS), ("mcp.json", &mcp)]
        {
            fs::write(disk.path().join(name), text).unwrap();
        }
        let model = ModelServer::start(self.clerk.script(number)).await.unwrap();
        let log = self.logs.path().join(format!("{number}.log"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_desk"));
        command.args(["--serve", "--model-url", model.url(), "--model", "clerk"]);
        let inherited = ["PATH", "RUST_LOG", "UMBEL_ISOLATION"];
        command.env_clear().envs(std::env::vars().filter(|it| inherited.contains(&&*it.0)));
        command.envs(["HOME", "TMPDIR", "UMBEL_SANDBOX_DIR"].map(|name| (name, disk.path())));
        command.env("UMBEL_RUN_DIR", disk.path().join("run")).current_dir(&disk);
        command.envs([
            ("DATABASE_URL", &*self.database),
            ("UMBEL_RUNTIME_CLUSTER__SECRET", SECRET),
            ("UMBEL_RUNTIME_MODULES__DESK__TOKEN", TOKEN),
            ("UMBEL_RUNTIME_MODULES__DESK__STAFF_TOKEN", "staff-token"),
            ("UMBEL_AGENTS_CONFIG", "agents.toml"),
        ]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log).unwrap());
        let child = command.kill_on_drop(true).spawn().unwrap();
        Replica { number, child, url: String::new(), log, _model: model, _disk: disk }
    }
}

impl Drop for Platform {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.logs.disable_cleanup(true);
            println!("the logs are in {}", self.logs.path().display());
        }
    }
}

impl Balancer {
    /// Returns each URL in turn.
    pub(super) fn next(&self) -> String {
        let mut urls = self.0.lock();
        urls.rotate_left(1);
        urls[0].clone()
    }
}

impl Replica {
    /// Waits for the end of the process, and asserts that it is clean.
    pub(super) async fn exit(mut self) {
        let status = timeout(PATIENCE, self.child.wait()).await.unwrap().unwrap();
        let log = self.log();
        assert!(status.success(), "replica {}: {status}: {log}", self.number);
        for line in log.lines().filter(|it| it.contains(" WARN ") || it.contains(" ERROR ")) {
            println!("replica {}: {line}", self.number);
        }
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }
}
