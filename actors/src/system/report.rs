//! The outcome of a shutdown.

use std::fmt;

use crate::address::slot::SlotHead;
use crate::system::signal::Signal;

/// Maximum number of failed actors that a report names, and of killed children of actors.
const NAMES_MAX: usize = 1_000;

/// The outcome of a shutdown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShutdownReport {
    /// Number of actors and supervision trees directly under the system's root that stopped when
    /// asked. A tree counts as one.
    pub stopped: usize,
    /// Actors that did not stop in time and were killed. An actor is named by its address, a child
    /// of a tree by its path of names, joined by `/`.
    pub killed: Vec<String>,
    /// Number of actors that were killed without being asked to stop, because the deadline had
    /// passed.
    pub unasked: usize,
    /// The first 1,000 actors that failed during the shutdown, each with its address and the reason. It also
    /// lists other work that was cut off, such as requests, events and hooks.
    pub failed: Vec<String>,
    /// Number of accepted messages that were not handled. Each is in a
    /// [dead letter](crate::DeadLetter). A request that a stopped service refuses is not counted.
    pub lost_messages: u64,
    /// The first 1,000 actors whose [piped work](crate::simple::Context::pipe_to_self) was cancelled.
    pub cancelled: Vec<String>,
    /// The signal that started the shutdown, if any.
    pub signal: Option<Signal>,
}

/// The losses since a shutdown or a move has started.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) messages: u64,
    /// The name and the receiver of the first of those, for the log.
    pub(crate) first_message: Option<String>,
    failed: Vec<String>,
    killed: Vec<String>,
    cancelled: Vec<String>,
}

impl ShutdownReport {
    /// Returns whether every actor finished its messages and its piped work, and stopped without a failure or a kill.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.killed.is_empty()
            && self.unasked == 0
            && self.failed.is_empty()
            && self.lost_messages == 0
            && self.cancelled.is_empty()
    }

    /// Returns the numbers of the losses, for the log.
    pub(crate) fn summary(&self) -> String {
        let (killed, failed) = (self.killed.len() + self.unasked, self.failed.len());
        let (cancelled, lost) = (self.cancelled.len(), self.lost_messages);
        format!(
            "{killed} killed, {failed} failed, {lost} messages not handled, {cancelled} with cancelled work"
        )
    }
}

impl fmt::Display for ShutdownReport {
    /// Formats the report as a single line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} stopped", self.stopped)?;
        if !self.killed.is_empty() {
            write!(f, "; killed because they did not stop in time: {}", self.killed.join(", "))?;
        }
        if self.unasked > 0 {
            write!(f, "; {} killed before it was their turn", self.unasked)?;
        }
        if !self.failed.is_empty() {
            write!(f, "; failed: {}", self.failed.join(", "))?;
        }
        if self.lost_messages > 0 {
            write!(f, "; accepted messages that were not handled: {}", self.lost_messages)?;
        }
        if !self.cancelled.is_empty() {
            write!(f, "; piped work was cancelled: {}", self.cancelled.join(", "))?;
        }
        Ok(())
    }
}

impl Losses {
    pub(crate) fn add_messages(&mut self, count: u64, describe: impl FnOnce() -> String) {
        self.messages += count;
        self.first_message.get_or_insert_with(describe);
    }

    pub(crate) fn add_failed(&mut self, actor: &SlotHead, why: &str) {
        if self.failed.len() < NAMES_MAX {
            self.failed.push(format!("{actor} ({why})"));
        }
    }

    pub(crate) fn add_killed(&mut self, child: &SlotHead) {
        if self.killed.len() < NAMES_MAX {
            self.killed.push(child.to_string());
        }
    }

    pub(crate) fn add_cancelled(&mut self, actor: &SlotHead) {
        if self.cancelled.len() < NAMES_MAX {
            self.cancelled.push(actor.to_string());
        }
    }

    pub(crate) fn add_to(&self, report: &mut ShutdownReport) {
        report.cancelled.clone_from(&self.cancelled);
        report.lost_messages = self.messages;
        report.failed.clone_from(&self.failed);
        report.killed.extend_from_slice(&self.killed);
    }
}
