//! A machine of a run: its process, and its last known state.

use std::collections::VecDeque;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use umbel_cluster::protocol::NodeId;
use umbel_harness::Process;
use umbel_sims::Standing;

use super::bounds::{DROWSY_AFTER, LAST_LINES, TICK};
use super::events::Order;

/// A machine of a run: its process, if one is running, and its last known state. Times are counted
/// from the start of the run.
#[derive(Default)]
pub(super) struct Machine {
    process: Option<Process>,
    /// The number of that process in the run.
    number: u32,
    /// The incarnation of its node.
    node: Option<NodeId>,
    standing: Option<Standing>,
    heard_at: Duration,
    awake_since: Duration,
    pause: Option<Pause>,
    end: End,
    /// The time of the next start of a process.
    up_at: Option<Duration>,
    down_for: Duration,
    last: VecDeque<String>,
}

/// The way in which a process is kept from running.
#[derive(Clone, Copy, Debug)]
enum Pause {
    /// The process is stopped until the given time.
    Whole { until: Duration },
    /// The process is stopped most of the time, and runs for a moment in between.
    Turns { turn: Duration, next: Duration, is_stopped: bool, until: Duration },
}

/// The expected end of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum End {
    #[default]
    NotAsked,
    Killed,
    Leaves,
}

impl Machine {
    /// Creates a machine whose process is due to start.
    pub(super) fn new() -> Self {
        Self { up_at: Some(Duration::ZERO), ..Self::default() }
    }

    pub(super) fn start(&mut self, number: u32, process: Process, now: Duration) {
        let last = std::mem::take(&mut self.last);
        *self = Self { process: Some(process), number, awake_since: now, last, ..Self::default() };
    }

    /// Returns whether a process must be started now.
    pub(super) fn is_due(&self, now: Duration) -> bool {
        self.process.is_none() && self.up_at.is_some_and(|at| at <= now)
    }

    /// Returns whether the process of this number is running on the machine.
    pub(super) fn runs(&self, number: u32) -> bool {
        self.is_up() && self.number == number
    }

    pub(super) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Returns whether the node is about to end by itself.
    pub(super) fn is_leaving(&self) -> bool {
        self.end == End::Leaves
    }

    /// Returns the time of the last report of its state.
    pub(super) fn heard_at(&self) -> Duration {
        self.heard_at
    }

    // --- Known state
    // ------------------------------------------------------------------------------

    pub(super) fn is_node(&mut self, node: NodeId) {
        self.node = Some(node);
    }

    pub(super) fn stands(&mut self, standing: Standing, now: Duration) {
        // The node may have reported before it was stopped, or had no processor time although it
        // was not stopped.
        if self.pause.is_none() && now.saturating_sub(self.heard_at) > DROWSY_AFTER {
            self.awake_since = self.awake_since.max(now);
        }
        self.heard_at = now;
        self.standing = Some(standing);
    }

    /// Accounts for a time in which this process itself had no processor time. Late reports are not
    /// the node's fault.
    pub(super) fn overslept(&mut self, now: Duration) {
        self.awake_since = self.awake_since.max(now);
    }

    pub(super) fn standing(&self) -> Option<Standing> {
        let (awake_since, is_paused) = (self.awake_since, self.pause.is_some());
        self.standing.clone().map(|standing| Standing { awake_since, is_paused, ..standing })
    }

    /// Keeps a line for the report of a violation.
    pub(super) fn note(&mut self, line: String) {
        if self.last.len() >= LAST_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }

    pub(super) fn last_lines(&self) -> impl Iterator<Item = &str> {
        self.last.iter().map(String::as_str)
    }

    // --- Events
    // -----------------------------------------------------------------------------------

    /// Kills the process. Returns `false` if none is running that was not killed yet.
    pub(super) fn kill(&mut self, down_for: Duration) -> bool {
        let Some(process) = &mut self.process else { return false };
        if self.end == End::Killed {
            return false;
        }
        process.kill();
        (self.end, self.down_for, self.pause) = (End::Killed, down_for, None);
        true
    }

    /// Tells the node to leave. Returns `false` if it is not up yet or is already ending.
    pub(super) async fn leave(&mut self, down_for: Duration) -> bool {
        if self.standing.is_none() || self.end != End::NotAsked {
            return false;
        }
        self.order(&Order::Leave).await;
        (self.end, self.down_for) = (End::Leaves, down_for);
        true
    }

    pub(super) async fn order(&mut self, order: &Order) {
        if let Some(process) = &mut self.process {
            // An error means that the process has ended, which is about to be reported.
            let _ = process.order(order).await;
        }
    }

    /// Stops the process until the given time. Returns `false` if none is running.
    pub(super) fn pause(&mut self, until: Duration) -> bool {
        self.hold(Pause::Whole { until })
    }

    /// Lets the process run only for short moments. Returns `false` if none is running.
    pub(super) fn slow_down(&mut self, turn: Duration, now: Duration, until: Duration) -> bool {
        self.hold(Pause::Turns { turn, next: now + turn, is_stopped: true, until })
    }

    fn hold(&mut self, pause: Pause) -> bool {
        let Some(process) = &self.process else { return false };
        if self.end == End::Killed || self.pause.is_some() {
            return false;
        }
        process.pause();
        self.pause = Some(pause);
        true
    }

    /// Resumes the process if its pause has ended.
    pub(super) fn tick(&mut self, now: Duration) {
        let (Some(process), Some(pause)) = (&self.process, &mut self.pause) else { return };
        let (Pause::Whole { until } | Pause::Turns { until, .. }) = *pause;
        if until <= now {
            return self.go_on(now);
        }
        if let Pause::Turns { turn, next, is_stopped, .. } = pause
            && *next <= now
        {
            if *is_stopped {
                process.resume();
            } else {
                process.pause();
            }
            *next = now + if *is_stopped { TICK } else { *turn };
            *is_stopped = !*is_stopped;
        }
    }

    /// Ends the pause of the process.
    pub(super) fn go_on(&mut self, now: Duration) {
        if let (Some(process), Some(_)) = (&self.process, self.pause.take()) {
            process.resume();
            self.awake_since = now;
        }
    }

    /// Starts the process now, or as soon as its predecessor has ended.
    pub(super) fn heal(&mut self, now: Duration) {
        self.go_on(now);
        self.down_for = Duration::ZERO;
        self.up_at = self.up_at.map(|at| at.min(now));
    }

    /// Waits for the end of a process that has closed its output. Returns the incarnation of its
    /// node, the expected end, and the actual one.
    ///
    /// # Errors
    /// Returns an error if the system does not report the exit status.
    pub(super) async fn ended(
        &mut self,
        now: Duration,
    ) -> io::Result<(Option<NodeId>, End, Option<ExitStatus>)> {
        let status = match &mut self.process {
            Some(process) => Some(process.wait().await?),
            None => None,
        };
        (self.process, self.standing, self.pause) = (None, None, None);
        self.up_at = Some(now + self.down_for);
        Ok((self.node.take(), std::mem::take(&mut self.end), status))
    }

    /// Kills the process if it is running, and waits for its end.
    pub(super) async fn dismiss(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
            let _ = process.wait().await;
        }
    }
}
