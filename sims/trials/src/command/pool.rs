//! Threads that run seeds. Results are returned in the order of the seeds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use umbel_actors::supervision::__private::contained;
use umbel_sims::{Outcome, Violation};
use umbel_trials::{Options, Scenario};

use crate::command::interrupt::{Interrupt, Received};
use crate::command::time::now;

/// The interval of seeds that are run twice in each scenario, starting with the first one.
const TWICE: u64 = 50;

/// Maximum number of seeds per thread by which a thread may be ahead of the slowest one. Their
/// results are kept in memory.
const AHEAD_MAX: u64 = 64;

/// A seed of a scenario.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Job {
    /// The index of the scenario.
    pub(crate) index: usize,
    pub(crate) scenario: Scenario,
    pub(crate) seed: u64,
    /// True if the seed is run twice to compare the runs.
    pub(crate) twice: bool,
}

/// The result of a job.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) job: Job,
    pub(crate) outcome: Outcome,
    pub(crate) wall: Duration,
}

/// All seeds of all scenarios. The scenarios take turns, so that all have run equally many seeds
/// when the time expires.
#[derive(Clone, Debug)]
pub(crate) struct Jobs {
    scenarios: Vec<Scenario>,
    from: u64,
    /// The number of remaining seeds, including the current one.
    left: u64,
    begun: u64,
    index: usize,
}

impl Jobs {
    /// Creates the jobs for `count` seeds, or fewer at the end of the range.
    pub(crate) fn new(scenarios: Vec<Scenario>, from: u64, count: u64) -> Self {
        let left = if scenarios.is_empty() { 0 } else { count.min(u64::MAX - from) };
        Self { scenarios, from, left, begun: 0, index: 0 }
    }

    /// Returns the number of jobs.
    pub(crate) fn how_many(&self) -> u64 {
        self.left.saturating_mul(self.scenarios.len() as u64)
    }
}

impl Iterator for Jobs {
    type Item = Job;

    fn next(&mut self) -> Option<Job> {
        if self.left == 0 {
            return None;
        }
        let (index, seed) = (self.index, self.from + self.begun);
        let twice = self.begun.is_multiple_of(TWICE);
        self.index += 1;
        if self.index == self.scenarios.len() {
            (self.index, self.begun, self.left) = (0, self.begun + 1, self.left - 1);
        }
        Some(Job { index, scenario: self.scenarios[index], seed, twice })
    }
}

/// Threads that run jobs.
pub(crate) struct Pool {
    shared: Arc<Shared>,
    coming: Receiver<(u64, Done)>,
    /// Results that are waiting for earlier ones.
    early: BTreeMap<u64, Done>,
}

struct Shared {
    state: Mutex<State>,
    caught_up: Condvar,
    until: Option<Instant>,
    ahead_max: u64,
}

struct State {
    jobs: Jobs,
    taken: u64,
    given: u64,
    is_over: bool,
}

impl Pool {
    /// Starts the threads. None of them starts a job after `until`.
    pub(crate) fn start(
        jobs: Jobs,
        threads: usize,
        until: Option<Instant>,
    ) -> std::io::Result<Self> {
        let ahead_max = AHEAD_MAX * threads as u64;
        let state = Mutex::new(State { jobs, taken: 0, given: 0, is_over: false });
        let shared = Arc::new(Shared { state, caught_up: Condvar::new(), until, ahead_max });
        let (done, coming) = channel();
        for number in 0..threads {
            let (shared, done) = (shared.clone(), done.clone());
            let thread = std::thread::Builder::new().name(format!("worker-{number}"));
            // Futures are deep in debug builds, and a scenario may run on this thread.
            thread.stack_size(16 << 20).spawn(move || shared.work(&done))?;
        }
        Ok(Self { shared, coming, early: BTreeMap::new() })
    }

    /// Returns the next result, in order.
    pub(crate) fn next(&mut self, interrupt: &Interrupt) -> Received<Done> {
        loop {
            let given = self.shared.state.lock().given;
            if let Some(done) = self.early.remove(&given) {
                self.shared.state.lock().given += 1;
                self.shared.caught_up.notify_all();
                return Received::This(done);
            }
            match interrupt.wait_for(&self.coming) {
                Received::This((number, done)) => drop(self.early.insert(number, done)),
                Received::End => return Received::End,
                Received::Interrupted => return Received::Interrupted,
            }
        }
    }
}

/// No further job starts. Running ones end by themselves.
impl Drop for Pool {
    fn drop(&mut self) {
        self.shared.state.lock().is_over = true;
        self.shared.caught_up.notify_all();
    }
}

impl Shared {
    fn work(&self, done: &Sender<(u64, Done)>) {
        while let Some((number, job)) = self.take() {
            let began = now();
            let outcome = run(&job);
            let wall = now() - began;
            if done.send((number, Done { job, outcome, wall })).is_err() {
                return;
            }
        }
    }

    fn take(&self) -> Option<(u64, Job)> {
        let mut state = self.state.lock();
        while !state.is_over && state.taken - state.given >= self.ahead_max {
            self.caught_up.wait(&mut state);
        }
        if state.is_over || self.until.is_some_and(|until| now() >= until) {
            return None;
        }
        let job = state.jobs.next()?;
        let number = state.taken;
        state.taken += 1;
        Some((number, job))
    }
}

fn run(job: &Job) -> Outcome {
    let Job { scenario, seed, .. } = *job;
    caught(&scenario, seed, || {
        let options = Options::default();
        if job.twice {
            scenario.run_twice(seed, &options)
        } else {
            scenario.run_once(seed, &options)
        }
    })
}

/// The invariant that a panic violates.
const DOES_NOT_PANIC: &str = "does-not-panic";

/// Returns whether a run has panicked. It then has neither faults nor events.
pub(crate) fn has_panicked(outcome: &Outcome) -> bool {
    outcome.violations.first().is_some_and(|first| first.invariant == DOES_NOT_PANIC)
}

/// Returns the outcome of a run. A panic becomes a violation.
pub(crate) fn caught(scenario: &Scenario, seed: u64, run: impl FnOnce() -> Outcome) -> Outcome {
    contained::run(run).unwrap_or_else(|what| Outcome {
        scenario: scenario.name.to_owned(),
        seed,
        ok: false,
        trace: String::new(),
        events: 0,
        sim_seconds: 0.0,
        settled_after_seconds: None,
        violations: vec![Violation { invariant: DOES_NOT_PANIC.to_owned(), at_seconds: 0.0, what }],
        faults: Vec::new(),
        plan: None,
        lines: Vec::new(),
        replay: None,
    })
}

#[cfg(test)]
mod tests {
    use umbel_trials::scenarios;

    use super::*;

    fn drawn(jobs: Jobs) -> Vec<(usize, u64, bool)> {
        jobs.map(|job| (job.index, job.seed, job.twice)).collect()
    }

    #[test]
    fn scenarios_take_turns_and_one_seed_of_fifty_is_run_twice() {
        let two: Vec<_> = scenarios().into_iter().take(2).collect();
        let jobs = Jobs::new(two, 7, 51);
        assert_eq!(jobs.how_many(), 102);
        let jobs = drawn(jobs);
        assert_eq!(jobs[..3], [(0, 7, true), (1, 7, true), (0, 8, false)]);
        assert_eq!((jobs[100], jobs.len()), ((0, 57, true), 102));
    }

    #[test]
    fn the_jobs_end_at_the_last_seed() {
        let one: Vec<_> = scenarios().into_iter().take(1).collect();
        assert_eq!(drawn(Jobs::new(one, u64::MAX - 2, u64::MAX)).len(), 2);
        assert_eq!(Jobs::new(scenarios(), 0, u64::MAX).how_many(), u64::MAX);
    }

    #[test]
    fn a_panic_in_a_run_is_a_violation() {
        let scenario = scenarios()[0];
        let outcome = caught(&scenario, 3, || panic!("on {}", "purpose"));
        assert!(
            !outcome.ok && has_panicked(&outcome) && outcome.violations[0].what == "on purpose"
        );
    }
}
