//! The ways to run a world.

use std::cell::Cell;
use std::sync::mpsc::channel;

use super::{Migrated, World};
use crate::admission::NotAdmitted;
use crate::ambient::{Ambient, Runtimes, in_force};
use crate::assertions::Collecting;
use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use crate::postgres::{Backends, Server};
use crate::progress::Progress;
use crate::run::Run;
use crate::seen::Seen;
use crate::shrink;
use crate::twice::{self, Take};

impl World {
    pub(crate) fn replay_line(&self, plan: &Plan) -> Option<String> {
        let seed = self.seed;
        match &self.replay {
            Some(command) => Some(format!("{command} {seed} '{plan}'")),
            // `Outcome::faults` has the whole plan.
            None if plan.basic().len() == plan.0.len() => None,
            None => Some(format!("the same World::new({seed}) with .plan(r#\"{plan}\"#.parse()?)")),
        }
    }

    /// Runs the world.
    ///
    /// If something fails, the run is repeated some dozens of times with fewer and milder faults.
    /// The outcome is that of the smallest run that still fails, with its faults and last events.
    ///
    /// # Panics
    /// Panics if a check panics, if simulated code does not yield for a minute, if [its
    /// PostgreSQL](World::postgres) cannot start, and if simulation is not possible: see [`in_force`].
    #[must_use]
    pub fn run(&self) -> Outcome {
        in_force().unwrap_or_else(|why| panic!("{why}"));
        let outcome = self.run_once();
        if outcome.ok || self.admits().is_err() { outcome } else { shrink::shrink(self, outcome) }
    }

    /// Runs the world on a thread of its own, without reducing a failure and without the check
    /// whether everything that simulated code reads comes from the simulation. Make that check
    /// once, with [`in_force`].
    ///
    /// # Panics
    /// Panics in the same cases as [`World::run`].
    #[must_use]
    pub fn run_once(&self) -> Outcome {
        self.take(Take::First).0
    }

    /// Runs the world twice, without reducing a failure. If the runs differ, something in them depends on
    /// more than the seed. The violation `same-every-time` names the first event that differs.
    ///
    /// ```
    /// use umbel_sims::{Faults, World};
    ///
    /// let world = World::new(7).nodes(2, |host| async move { host.node().start().await });
    /// let outcome = world.faults(Faults::none()).run_twice();
    /// assert!(outcome.ok, "{outcome}");
    /// ```
    ///
    /// # Panics
    /// Panics in the same cases as [`World::run`].
    #[must_use]
    pub fn run_twice(&self) -> Outcome {
        let unrepeatable = Cell::new(None);
        let mut outcome = twice::twice(self.keep_lines, |taking| {
            let mut world = self.clone();
            world.keep_lines = taking.keep_lines;
            let (outcome, seen) = world.take(taking.take);
            unrepeatable.set(seen.unrepeatable);
            outcome
        });
        if let Some(why) = unrepeatable.take().filter(|_| outcome.has_parted()) {
            outcome.violations[0].what += &format!("\n  {why}");
        }
        outcome
    }

    /// Returns the outcome of a run that is not possible.
    fn refused(&self, why: &NotAdmitted) -> Outcome {
        let violation =
            Violation { invariant: "faults".to_owned(), at_seconds: 0.0, what: why.to_string() };
        let plan = self.all_planned();
        Outcome {
            scenario: self.name.clone(),
            seed: self.seed,
            ok: false,
            trace: format!("{:016x}", 0),
            events: 0,
            sim_seconds: 0.0,
            settled_after_seconds: None,
            violations: vec![violation],
            replay: self.replay_line(&plan),
            faults: plan.basic(),
            plan: Some(plan),
            lines: Vec::new(),
        }
    }

    pub(crate) fn take(&self, take: Take) -> (Outcome, Seen) {
        if let Err(why) = self.admits() {
            return (self.refused(&why), Seen::default());
        }
        self.processes.as_ref().map_or_else(|| self.take_here(take), |it| it.take(self, take))
    }

    /// Runs the world in this process.
    pub(super) fn take_here(&self, take: Take) -> (Outcome, Seen) {
        let (_server, postgres) = self.start_postgres().unzip();
        self.take_with(take, postgres)
    }

    /// Starts the world's server, if it has one.
    pub(super) fn start_postgres(&self) -> Option<(Server, Backends)> {
        let data = self.migrated.as_ref().map(Migrated::postgres);
        let started = self.has_postgres.then(|| Server::start(self.seed, data.as_deref()))?;
        Some(started.unwrap_or_else(|why| panic!("cannot start PostgreSQL: {why}")))
    }

    pub(super) fn take_with(&self, take: Take, postgres: Option<Backends>) -> (Outcome, Seen) {
        let world = self.clone();
        let mut runtimes = Runtimes::new().unwrap_or_else(|why| panic!("{why}"));
        let ambient = match take {
            Take::Second if self.is_strict => Ambient::perturbed(self.seed),
            _ => Ambient::new(self.seed),
        };
        // Futures are deep in debug builds.
        let thread = std::thread::Builder::new().name(take.thread()).stack_size(16 << 20);
        let (progress, (end, ends)) = (Progress::default(), channel());
        let come = progress.clone();
        let run = thread.spawn(move || {
            let _end = end;
            let _collecting = Collecting::begin();
            ambient.enter(|| Run::new(&world, &mut runtimes, come, postgres).finish())
        });
        progress.wait(run.expect("the system has a thread to give"), &ends)
    }
}
