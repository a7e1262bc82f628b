//! The process of a node, from both sides: it reads orders, and writes events and logs.

use std::io::{self, Write};
use std::process::Stdio;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::Result;
use crate::event::{Host, now};

/// A part of the warning of a lost lease. Polling `has_lease` could miss a short loss. A trial that
/// cuts a node off fails if this text has changed.
pub(crate) const LEASE_LOST: &str = "lost its lease";
/// The pause between two checks of a condition.
pub(crate) const POLL: Duration = Duration::from_millis(200);

/// A running node. Dropping it kills the process.
pub(crate) struct Process {
    host: Host,
    child: Child,
    orders: ChildStdin,
}

impl Process {
    /// Starts a node. Tasks in `readers` pass on each line of its events and of its log.
    pub(crate) fn start(
        (host, command): (Host, &mut Command),
        readers: &mut JoinSet<()>,
        on_event: impl Fn(String) + Send + 'static,
        on_log: impl Fn(String) + Send + 'static,
    ) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn()?;
        readers.spawn(read(child.stdout.take().expect("it is piped"), on_event));
        readers.spawn(read(child.stderr.take().expect("it is piped"), on_log));
        Ok(Self { host, orders: child.stdin.take().expect("it is piped"), child })
    }

    pub(crate) async fn order(&mut self, order: impl Serialize) -> Result<()> {
        let line = serde_json::to_string(&order)? + "\n";
        Ok(self.orders.write_all(line.as_bytes()).await?)
    }

    pub(crate) async fn kill(mut self) -> Result<()> {
        Ok(self.child.kill().await?)
    }

    /// Waits for the end of a node that was ordered to leave.
    pub(crate) async fn left(mut self, limit: Duration) -> Result<()> {
        match timeout(limit, self.child.wait()).await {
            Ok(Ok(status)) if status.success() => Ok(()),
            ended => Err(format!("{} did not leave in order: {ended:?}", self.host).into()),
        }
    }

    /// Returns an error if the process has ended.
    pub(crate) fn check(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => Err(format!("{} ended by itself, with {status}", self.host).into()),
            None => Ok(()),
        }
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
