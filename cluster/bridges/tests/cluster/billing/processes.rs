//! The three processes of the billing, which restart after an abort.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use tempfile::TempDir;
use umbel_testkit::until;

use super::LIMIT;
use super::application::Version;
use super::node::{Order, Report, Settings};

const NAMES: [&str; 3] = ["a", "b", "c"];
const SIGABRT: i32 = 6;

/// The time between two checks of a condition. It leaves the processor to the nodes.
const POLL: Duration = Duration::from_millis(200);

pub(super) struct Processes {
    running: Vec<Process>,
    folder: TempDir,
    aborts: usize,
}

impl Processes {
    /// Starts all nodes with version 1.
    pub(super) async fn start(database: String, bank: PathBuf) -> Self {
        let mut nodes = Self { running: Vec::new(), folder: TempDir::new().unwrap(), aborts: 0 };
        for name in NAMES {
            let settings = Settings {
                name: name.into(),
                version: Version::One,
                seeds: Vec::new(),
                database: database.clone(),
                bank: bank.clone(),
            };
            nodes.add(settings).await;
        }
        nodes.until_all_are_ready().await;
        nodes
    }

    /// Replaces one process after the other.
    pub(super) async fn deploy(&mut self, version: Version) {
        for _ in NAMES {
            let mut old = self.running.remove(0);
            old.send(Order::Leave);
            self.until("a node has left", async || old.child.try_wait().unwrap().is_some()).await;
            assert!(old.child.wait().unwrap().success());
            self.add(Settings { version, ..old.settings.clone() }).await;
            self.until_all_are_ready().await;
        }
    }

    /// Sends an order to one node, and waits until it is done.
    pub(super) async fn order(&mut self, order: Order) {
        self.running[0].send(order);
        let output = self.running[0].output.clone();
        let is_done = async || reports(&output).contains(&Report::Done(order));
        self.until(&format!("the order {order:?} is done"), is_done).await;
    }

    /// Waits for no report, because the sender's own process may abort.
    pub(super) fn send_aborting_message(&mut self) {
        self.running[0].send(Order::Abort);
    }

    pub(super) fn aborts(&self) -> usize {
        self.aborts
    }

    pub(super) async fn until_all_are_ready(&mut self) {
        let outputs: Vec<_> = self.running.iter().map(|it| it.output.clone()).collect();
        let are_ready = async || outputs.iter().all(|it| reports(it).contains(&Report::Ready));
        self.until("all nodes are ready", are_ready).await;
    }

    /// Waits for a condition, and restarts each process that aborts meanwhile. Any other exit fails the test.
    pub(super) async fn until(&mut self, what: &str, mut holds: impl AsyncFnMut() -> bool) {
        until(LIMIT, what, async || {
            tokio::time::sleep(POLL).await;
            let has_exited = |it: &mut Process| it.child.try_wait().unwrap().is_some();
            let exited: Vec<_> = self.running.extract_if(.., has_exited).collect();
            for mut process in exited {
                let status = process.child.wait().unwrap();
                assert_eq!(status.signal(), Some(SIGABRT), "{}: {status}", process.settings.name);
                self.aborts += 1;
                self.add(process.settings.clone()).await;
            }
            holds().await
        })
        .await;
    }

    /// Starts a node that joins the others, and waits until it has an address.
    async fn add(&mut self, mut settings: Settings) {
        settings.seeds = self.running.iter().filter_map(Process::address).collect();
        let mut process = Process::start(self.folder.path(), settings);
        let listens_or_has_exited =
            async || process.address().is_some() || process.child.try_wait().unwrap().is_some();
        until(LIMIT, "a node listens", listens_or_has_exited).await;
        self.running.push(process);
    }
}

struct Process {
    child: Child,
    settings: Settings,
    /// The file with the reports of the node's latest process.
    output: PathBuf,
    /// The file with the log of all its processes.
    log: PathBuf,
}

impl Process {
    /// Runs the current test in a new process, in which it acts as a node.
    fn start(folder: &Path, settings: Settings) -> Self {
        let output = folder.join(&settings.name).with_extension("out");
        let log = output.with_extension("log");
        let child = Command::new(env::current_exe().unwrap())
            .args(["--exact", thread::current().name().unwrap(), "--nocapture"])
            .env(Settings::VARIABLE, serde_json::to_string(&settings).unwrap())
            .env("UMBEL_STATE_DIR", folder.join("state"))
            .env("UMBEL_RUN_DIR", folder.join("run"))
            .current_dir(folder)
            .stdin(Stdio::piped())
            .stdout(File::create(&output).unwrap())
            .stderr(File::options().create(true).append(true).open(&log).unwrap())
            .spawn()
            .unwrap();
        Self { child, settings, output, log }
    }

    fn address(&self) -> Option<String> {
        match reports(&self.output).first()? {
            Report::Listening(address) => Some(address.clone()),
            _ => None,
        }
    }

    fn send(&mut self, order: Order) {
        let input = self.child.stdin.as_mut().unwrap();
        writeln!(input, "{}", serde_json::to_string(&order).unwrap()).unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            println!("The log of node {}:\n{log}", self.settings.name);
        }
    }
}

fn reports(output: &Path) -> Vec<Report> {
    let text = fs::read_to_string(output).unwrap();
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}
