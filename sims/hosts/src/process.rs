//! The process of a node, from both sides: it reads orders, and writes events and logs.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::Stdio;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::Result;
use crate::event::{Host, now};
use crate::network::output;

/// A part of the warning of a lost lease. Polling `has_lease` could miss a short loss. A trial that
/// cuts a node off fails if this text has changed.
pub(crate) const LEASE_LOST: &str = "lost its lease";
/// The pause between two checks of a condition.
pub(crate) const POLL: Duration = Duration::from_millis(200);
const NO_PROCESS: &str = "the host has no process";

/// The running nodes of a trial. Dropping it kills them.
#[derive(Default)]
pub(crate) struct Processes {
    children: BTreeMap<Host, Child>,
    readers: JoinSet<()>,
}

impl Processes {
    /// Starts a node, and passes on each line of its events and of its log.
    pub(crate) fn start(
        &mut self,
        host: Host,
        command: &mut Command,
        on_event: impl Fn(String) + Send + 'static,
        on_log: impl Fn(String) + Send + 'static,
    ) -> Result<()> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn()?;
        self.readers.spawn(read(child.stdout.take().expect("it is piped"), on_event));
        self.readers.spawn(read(child.stderr.take().expect("it is piped"), on_log));
        self.children.insert(host, child);
        Ok(())
    }

    pub(crate) async fn order(&mut self, host: Host, order: impl Serialize) -> Result<()> {
        let line = serde_json::to_string(&order)? + "\n";
        let child = self.children.get_mut(&host).ok_or(NO_PROCESS)?;
        Ok(child.stdin.as_mut().expect("it is piped").write_all(line.as_bytes()).await?)
    }

    pub(crate) async fn kill(&mut self, host: Host) -> Result<()> {
        Ok(self.children.remove(&host).ok_or(NO_PROCESS)?.kill().await?)
    }

    /// Sends a signal, such as `STOP`.
    pub(crate) async fn signal(&self, host: Host, name: &str) -> Result<()> {
        let id = self.children.get(&host).and_then(Child::id).ok_or(NO_PROCESS)?;
        output(Command::new("sh").args(["-c", &format!("kill -s {name} {id}")])).await.map(drop)
    }

    /// Waits for the end of a node that was ordered to leave.
    pub(crate) async fn left(&mut self, host: Host, limit: Duration) -> Result<()> {
        let mut child = self.children.remove(&host).ok_or(NO_PROCESS)?;
        // `wait` would close the node's input, which ends it at once.
        let _orders = child.stdin.take();
        match timeout(limit, child.wait()).await {
            Ok(Ok(status)) if status.success() => Ok(()),
            ended => Err(format!("{host} did not leave in order: {ended:?}").into()),
        }
    }

    /// Returns an error if a process has ended.
    pub(crate) fn check(&mut self) -> Result<()> {
        for (host, child) in &mut self.children {
            if let Some(status) = child.try_wait()? {
                return Err(format!("{host} ended by itself, with {status}").into());
            }
        }
        Ok(())
    }

    /// Kills all nodes, and waits until all their lines are passed on.
    pub(crate) async fn end(mut self) {
        self.children.clear();
        self.readers.join_all().await;
    }
}

async fn read(pipe: impl AsyncRead + Unpin, add: impl Fn(String)) {
    let mut lines = BufReader::new(pipe).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        add(line);
    }
}

/// Sends the node's log to its trial, and passes the trial's orders to `obey`.
///
/// The orders are read on a thread of their own, so that a node that hangs still ends with its trial.
pub(crate) fn attach<O: DeserializeOwned>(obey: impl FnMut(O) + Send + 'static) {
    std::thread::spawn(move || {
        let lines = io::stdin().lines().map_while(Result::ok);
        lines.filter_map(|line| serde_json::from_str(&line).ok()).for_each(obey);
        std::process::exit(1);
    });
    let logs = tracing_subscriber::fmt().with_ansi(false).without_time().with_target(false);
    logs.with_writer(io::stderr).with_env_filter("warn,umbel=info,openraft=off").init();
}

/// Sends an event to the trial, with the time.
pub(crate) fn report(event: &impl Serialize) {
    let line = serde_json::to_string(&(now(), event)).expect("an event has a JSON form") + "\n";
    if io::stdout().write_all(line.as_bytes()).is_err() {
        // The trial has ended.
        std::process::exit(1);
    }
}

/// Measures how long the process waits for a processor, which is a fault that no trial has planned.
/// Reports each new maximum as `event`.
pub(crate) async fn watch_lag<E: Serialize>(event: fn(Duration) -> E) {
    let mut longest = Duration::ZERO;
    loop {
        let due = Instant::now() + POLL;
        sleep_until(due).await;
        if due.elapsed() > longest {
            longest = due.elapsed();
            report(&event(longest));
        }
    }
}
