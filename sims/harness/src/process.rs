//! The side of a trial: the process of one node.

use std::io;
use std::process::{ExitStatus, Stdio};

#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};

use crate::{Lines, json_line};

/// The process of a node. Dropping it kills the process.
pub struct Process {
    child: Child,
    /// Apart from the child, whose `wait` would close it. That would end the node at once.
    orders: ChildStdin,
}

impl Process {
    /// Starts a node, and returns it with its events and its log. The node blocks unless the caller reads both.
    ///
    /// Call it on a thread that lasts as long as the trial: Linux kills the node when that thread ends.
    pub fn start(
        command: &mut Command,
    ) -> io::Result<(Self, Lines<ChildStdout>, Lines<ChildStderr>)> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // Ctrl-C in a terminal reaches only the trial, which then ends its nodes.
        #[cfg(unix)]
        command.process_group(0);
        let mut child = command.kill_on_drop(true).spawn()?;
        let orders = child.stdin.take().expect("it is piped");
        let events = Lines::new(child.stdout.take().expect("it is piped"));
        let log = Lines::new(child.stderr.take().expect("it is piped"));
        Ok((Self { child, orders }, events, log))
    }

    /// Returns the process id, until the exit status is known.
    pub fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// Sends an order. It waits in the pipe while the process is paused.
    pub async fn order(&mut self, order: &impl Serialize) -> io::Result<()> {
        self.orders.write_all(&json_line(order)).await
    }

    /// Stops the process until [`resume`](Self::resume). Has an effect only on Unix.
    pub fn pause(&self) {
        #[cfg(unix)]
        send_signal(&self.child, Signal::STOP);
    }

    /// Lets a paused process run again.
    pub fn resume(&self) {
        #[cfg(unix)]
        send_signal(&self.child, Signal::CONT);
    }

    /// Kills the process, and does not wait for its end.
    pub fn kill(&mut self) {
        // An error means that the process has ended.
        let _ = self.child.start_kill();
    }

    /// Returns the exit status, if the process has ended.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Waits for the end of the process.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }
}

/// Sends a signal to a child, unless it has ended.
#[cfg(unix)]
pub fn send_signal(child: &Child, signal: Signal) {
    if let Some(id) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        let _ = kill_process(id, signal);
    }
}
