//! The turns of a run, and what has happened to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::__private::simulation::{About, Called};

/// Time after the end of a turn in which its commit or its answer is usually still in transit.
pub(super) const IN_TRANSIT: Duration = Duration::from_millis(5);

/// The turns of a run. It is no part of the trace, so its texts may differ between equal runs.
#[derive(Default)]
pub(crate) struct History {
    /// True if turns are recorded.
    pub(crate) has_calls: bool,
    /// True if arguments, answers, errors and logs are recorded.
    pub(crate) has_texts: bool,
    /// The number of a turn is its position.
    pub(super) calls: Vec<Call>,
    /// The position of the latest attempt at each durable turn.
    stored: BTreeMap<u64, usize>,
    /// The errors of callers, each with the number of the next turn and with its method.
    pub(super) failures: Vec<((usize, &'static str), Event)>,
    pub(super) logs: Vec<Event>,
    /// The statements of PostgreSQL with their errors, and those of SQLite that write or fail.
    pub(super) statements: Vec<Event>,
    /// The requests and answers on sockets.
    pub(super) http: Vec<Event>,
    /// The answers on sockets that were delayed or lost.
    pub(super) unanswered: Vec<Event>,
    /// The times at which an answer on a socket was delayed or lost, or a turn was repeated on purpose.
    pub(super) causes_of_repeats: Vec<Duration>,
    /// The first call to the operating system that the world could not serve.
    pub(crate) refused: Option<String>,
    /// The text about the first statement that depends on real time.
    pub(crate) unrepeatable: Option<String>,
    /// The first request of a client that has got the status 500, and was repeated.
    pub(crate) server_error: Option<String>,
    /// The text about the last process that has ignored SIGTERM.
    pub(crate) overdue: Option<String>,
    /// The faults that have struck, with their times.
    pub(crate) faults: Vec<(Duration, String)>,
    pub(crate) faults_end: Duration,
    /// The time of the first answer on a socket that has followed a fault.
    answer_after_fault: Option<Duration>,
}

/// One turn.
#[derive(Default)]
pub(super) struct Call {
    pub(super) number: usize,
    pub(super) about: About,
    pub(super) machine: usize,
    /// `None` for a message by hand.
    pub(super) method: Option<Called>,
    pub(super) arguments: Option<String>,
    pub(super) answer: Option<String>,
    pub(super) began: Duration,
    pub(super) ended: Option<Duration>,
    pub(super) stalled: Duration,
    pub(super) has_run: bool,
    /// True if a crash, a panic or a cancellation has ended it.
    pub(super) is_cut: bool,
    pub(super) is_committed: bool,
    /// True if its process was killed, paused or reset before it had answered.
    pub(super) was_interrupted: bool,
}

/// A text from a machine.
pub(super) struct Event {
    pub(super) at: Duration,
    pub(super) machine: usize,
    pub(super) text: String,
}

/// The parts of a program that runs have exercised.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Coverage {
    /// All methods of the interfaces of which any has run.
    pub(crate) known: BTreeSet<String>,
    pub(crate) ran: BTreeSet<String>,
    pub(crate) interrupted: BTreeSet<String>,
    /// The number of runs in which no turn ran and no server answered between the first fault and the end of all.
    pub(crate) idle_runs: u64,
}

impl Coverage {
    pub(crate) fn add(&mut self, other: Self) {
        self.known.extend(other.known);
        self.ran.extend(other.ran);
        self.interrupted.extend(other.interrupted);
        self.idle_runs += other.idle_runs;
    }
}

impl Call {
    /// Ends the turn early, unless it has ended.
    pub(super) fn cut(&mut self, now: Duration) {
        self.is_cut |= self.ended.is_none();
        self.ended.get_or_insert(now);
    }

    pub(super) fn lasts_until(&self, time: Duration) -> bool {
        self.ended.is_none_or(|ended| ended + IN_TRANSIT >= time)
    }
}

impl History {
    pub(super) fn begin(&mut self, about: About, machine: usize, began: Duration) -> u64 {
        let number = self.calls.len();
        self.stored.extend(about.stored.map(|turn| (turn, number)));
        self.calls.push(Call { number, about, machine, began, ..Call::default() });
        number as u64
    }

    pub(super) fn call(&mut self, turn: u64) -> Option<&mut Call> {
        self.calls.get_mut(turn as usize)
    }

    /// Returns the methods of the durable turns in a commit, and notes if that is written.
    pub(super) fn commit(&mut self, turns: &[u64], is_written: bool) -> Vec<&'static str> {
        let method = |turn| {
            let call = &mut self.calls[*self.stored.get(turn)?];
            call.is_committed |= is_written;
            Some(call.about.message)
        };
        turns.iter().filter_map(method).collect()
    }

    /// Notes that a server answers a request.
    pub(super) fn answers(&mut self, now: Duration) {
        if !self.faults.is_empty() {
            self.answer_after_fault.get_or_insert(now);
        }
    }

    /// Forgets which turns are durable, because the world does not see each of their commits.
    pub(crate) fn forget_commits(&mut self) {
        self.calls.iter_mut().for_each(|it| it.about.stored = None);
    }

    /// Notes that a fault has struck the process of a machine.
    pub(crate) fn interrupt(&mut self, machine: usize, now: Duration, is_fatal: bool) {
        for call in self.calls.iter_mut().filter(|it| it.machine == machine && it.lasts_until(now))
        {
            call.was_interrupted = true;
            if is_fatal {
                call.cut(now);
            }
        }
    }

    /// Returns whether the first turn came after the faults.
    pub(crate) fn begins_late(&self) -> bool {
        self.calls.first().is_some_and(|it| it.began >= self.faults_end)
    }

    pub(crate) fn coverage(&self) -> Coverage {
        let mut coverage = Coverage::default();
        for call in &self.calls {
            let Some(method) = call.method else { continue };
            if coverage.ran.insert(call.about.message.into()) {
                coverage.known.extend(method.methods.iter().map(ToString::to_string));
            }
            coverage.interrupted.extend(call.was_interrupted.then(|| call.about.message.into()));
        }
        let is_met = |(at, _): &(Duration, String)| {
            self.calls.iter().any(|it| it.began < self.faults_end && it.lasts_until(*at))
        };
        let has_work = self.faults.first().is_some_and(is_met)
            || self.answer_after_fault.is_some_and(|it| it < self.faults_end);
        Coverage { idle_runs: u64::from(!has_work), ..coverage }
    }
}
