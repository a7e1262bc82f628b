//! Child processes. An order is a line of words, and its answer is a line of JSON.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The first argument of this program as a child.
pub(crate) const CHILD: &str = "child";

/// A child, which is killed when this is dropped.
pub(crate) struct Process {
    /// Maximum time for an answer. Without it, a lost message would hang the run.
    pub(crate) deadline: Duration,
    name: String,
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    /// Starts this program as a child. The nodes of one folder trust each other.
    pub(crate) fn start(folder: &Path, arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(CHILD).args(arguments).current_dir(folder);
        command.env("UMBEL_STATE_DIR", folder.join("state"));
        command.env("UMBEL_RUN_DIR", folder.join("run"));
        // A killed node does not remove its temporary files.
        command.env("TMPDIR", folder);
        Self::spawn(arguments.join(" "), &mut command)
    }

    /// Starts any program that takes orders.
    pub(crate) fn spawn(name: String, command: &mut Command) -> Result<Self> {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("cannot start `{name}`"))?;
        let input = ChildStdin::from_std(child.stdin.take().expect("it is piped"))?;
        let output = ChildStdout::from_std(child.stdout.take().expect("it is piped"))?;
        let output = BufReader::new(output).lines();
        Ok(Self { deadline: Duration::from_secs(120), name, child, input, output })
    }

    /// Sends an order, and waits for its answer.
    pub(crate) async fn order<T: DeserializeOwned>(&mut self, order: &str) -> Result<T> {
        self.send(order).await?;
        self.answer().await.with_context(|| format!("the order `{order}` has failed"))
    }

    /// Sends an order, so that several processes can work at once.
    pub(crate) async fn send(&mut self, order: &str) -> Result<()> {
        let sent = self.input.write_all(format!("{order}\n").as_bytes()).await;
        sent.with_context(|| format!("`{}` has ended", self.name))
    }

    /// Waits for the next answer. Cancelling this loses none.
    pub(crate) async fn answer<T: DeserializeOwned>(&mut self) -> Result<T> {
        let name = &self.name;
        let line = timeout(self.deadline, self.output.next_line()).await;
        let line = line.with_context(|| format!("`{name}` does not answer"))??;
        let line = line.with_context(|| format!("`{name}` has ended"))?;
        serde_json::from_str(&line).with_context(|| format!("`{name}` has answered: {line}"))
    }

    /// Returns the resident memory of the process.
    pub(crate) fn resident_bytes(&self) -> Result<f64> {
        resident_bytes(&self.child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the resident memory of a child.
pub(crate) fn resident_bytes(child: &Child) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()))?;
    let size = status.lines().find_map(|it| it.strip_prefix("VmRSS:")?.strip_suffix("kB"));
    Ok(size.context("the process has ended")?.trim().parse::<f64>()? * 1024.0)
}

/// Returns the orders for this child. The child exits with its input, so it never outlives its parent.
pub(crate) fn orders() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let _ = sender.blocking_send(line);
        }
        std::process::exit(0)
    });
    receiver
}

/// Sends an answer to the parent.
pub(crate) fn answer(value: impl Serialize) {
    println!("{}", serde_json::to_string(&value).expect("an answer is plain data"));
}
