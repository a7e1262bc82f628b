//! A running world.

mod durable;
mod faults;
mod idle;
mod operator;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use futures_util::FutureExt;
use umbel_actors::__private::simulation::{Simulator, simulate};

use self::operator::Operator;
use crate::ambient::{Breach, Runtimes, take_breaches};
use crate::assertions::{Panic, take_conditions, with_panics};
use crate::bug::Bug;
use crate::chance::Chance;
use crate::disk::TimedSyncs;
use crate::episode::Episode;
use crate::fleet::Fleet;
use crate::host::Host;
use crate::invariants::WAITS_END;
use crate::judge::Judge;
use crate::kernel::Kernel;
use crate::logs;
use crate::machine::{Machine, Program, panicked};
use crate::network::Network;
use crate::outcome::Outcome;
use crate::plan::{AnyFault, Plan};
use crate::postgres::Backends;
use crate::progress::Progress;
use crate::seen::Seen;
use crate::shared::Shared;
use crate::sqlite;
use crate::standing::Standing;
use crate::store::{Databases, Server};
use crate::turns::{Observer, Scheduler};
use crate::world::{Workload, World};

/// Interval between two checks of the invariants.
const LOOK: Duration = Duration::from_millis(100);

/// Time after which a program that did not start is started again, as a process manager does.
const STARTS_AGAIN: Duration = Duration::from_secs(1);

/// Time for which everything must stay healthy.
const STAYS: Duration = Duration::from_secs(1);

/// A running world.
pub(crate) struct Run<'a> {
    world: &'a World,
    runtimes: &'a mut Runtimes,
    progress: Progress,
    shared: Arc<Shared>,
    now: Duration,
    faults_end: Duration,
    /// The machines under faults, followed by the machines of the clients.
    machines: Vec<Machine>,
    plan: Plan,
    operator: Operator,
    /// The machines that will be started again, by time.
    restarts: BTreeSet<(Duration, usize)>,
    /// The downtime of machines whose nodes are leaving.
    leaving: BTreeMap<usize, Duration>,
    /// The machine whose program failed to start last, and the reason.
    failure: Option<(usize, String)>,
    done: Arc<parking_lot::Mutex<Vec<Result<(), String>>>>,
    judge: Judge,
}

impl<'a> Run<'a> {
    pub(crate) fn new(
        world: &'a World,
        runtimes: &'a mut Runtimes,
        progress: Progress,
        postgres: Option<Backends>,
    ) -> Self {
        let plan = world.all_planned();
        let machines = world.programs.len() + world.clients.len() + world.outside.len();
        let network = Network::new(machines, world.seed, world.keep_lines).bug(world.bug);
        let mut store = Server::new(world.seed, &plan, world.bug);
        store.databases = Databases::new(world.files_have_faults(), postgres);
        let shared = Shared::new(network, store, world);
        shared.plan().clone_from(&plan);
        *shared.fleet() = Fleet::new(world.programs.len(), world.clients.len(), &world.spares);
        shared.fleet().is_checked = world.is_checked;
        shared.fleet().is_searched = world.processes.is_some();
        shared.fleet().is_alone = world.is_alone;
        if let Some(migrated) = &world.migrated {
            shared.directories().share(&migrated.files());
        }
        shared.fleet().has_control_threads =
            plan.faults().any(|(_, it)| it.is_busy()) && world.bug != Some(Bug::NoControlThread);
        shared.fleet().names.extend(world.outside.iter().map(|(name, _)| name.clone()));
        let seed = |machine: usize| Chance::of(world.seed, &[machine as u64]).next();
        let done = Arc::default();
        let clients = world.clients.iter().map(|work| client(work.clone(), &done));
        let outside = world.outside.iter().map(|(_, program)| program.clone());
        let programs: Vec<_> =
            world.programs.iter().cloned().chain(clients).chain(outside).collect();
        let has_kernel = !world.is_strict;
        if has_kernel {
            Kernel::prepare(runtimes.builder());
            sqlite::add_hooks();
        }
        let machine = |(number, program): (usize, Program)| {
            Machine::new(number, seed(number), shared.clone(), program, has_kernel)
        };
        let machines: Vec<_> = programs.into_iter().enumerate().map(machine).collect();
        machines.iter().for_each(|it| it.clock().jump(-(world.earlier_by.as_millis() as i64)));
        let mut judge = Judge::new((world.own_invariants)(), world.limits).checking(&world.checks);
        if world.checks_network {
            judge.check_network();
        }
        if world.is_strict {
            judge = judge.checking_tasks();
        }
        shared.turns().scheduler = Scheduler::new(world.seed, world.programs.len());
        shared.turns().history.has_texts = world.tells_story;
        *shared.oracle().lock() = Episode::new(machines.len() - world.outside.len());
        Self {
            world,
            runtimes,
            progress,
            shared: shared.clone(),
            now: Duration::ZERO,
            faults_end: world.lasts,
            machines,
            plan,
            operator: Operator::default(),
            restarts: BTreeSet::new(),
            leaving: BTreeMap::new(),
            failure: None,
            done,
            judge,
        }
    }

    /// Runs the world, and observes its turns and its log if anything needs them.
    pub(crate) fn finish(self) -> (Outcome, Seen) {
        let turns: Rc<dyn Simulator> = Rc::new(Observer(self.shared.clone()));
        let schedules = self.plan.faults().any(|(_, it)| matches!(it, AnyFault::Process(_)));
        if !(schedules || self.world.is_checked || self.world.is_strict) {
            self.shared.fleet().timed_syncs =
                TimedSyncs::before_crashes(&self.plan, self.world.step);
        }
        let has_calls = self.world.tells_story || self.world.is_checked || schedules;
        self.shared.turns().history.has_calls = has_calls;
        if self.world.tells_story {
            logs::record(Observer(self.shared.clone()), || simulate(&turns, || self.run()))
        } else if has_calls || !self.world.is_strict {
            simulate(&turns, || self.run())
        } else {
            self.run()
        }
    }

    /// Runs the world: first with faults, then without. Then everything must become healthy in
    /// time.
    fn run(mut self) -> (Outcome, Seen) {
        (0..self.machines.len()).for_each(|machine| self.start(machine));
        let plan = self.plan.clone();
        let mut plan = plan.0.iter().peekable();
        while (self.now < self.faults_end || self.operator.is_busy())
            && self.judge.violations().is_empty()
        {
            self.shared.network().set_now(self.now);
            while let Some(planned) = plan.next_if(|planned| planned.at() <= self.now) {
                self.befall(&planned.fault);
            }
            self.operate();
            self.step();
        }
        let is_starting =
            self.machines[..self.world.programs.len()].iter().all(|it| it.node().is_none());
        self.shared.turns().history.faults_end = self.now;
        self.heal();
        let healed_at = self.now;
        let deadline = healed_at + self.world.settles_within;
        let mut well_since = None;
        while self.judge.violations().is_empty() {
            self.step();
            if !self.now.as_millis().is_multiple_of(LOOK.as_millis()) {
                continue;
            }
            match self.unsettled() {
                None => well_since = well_since.or(Some(self.now)),
                Some(why) if self.now >= deadline => self.report("settles", why),
                Some(_) => well_since = None,
            }
            if well_since.is_some_and(|since| self.now >= since + STAYS) {
                self.outlast_mail();
                self.outlast_feeds();
                self.judge.settle_world(self.now, &self.standings(), &self.shared);
                self.outlast_waits();
                break;
            }
        }
        self.end(well_since.map(|at| at - healed_at), is_starting)
    }

    /// Starts the program of a machine, unless the machine is spare or removed.
    fn start(&mut self, machine: usize) {
        if self.shared.fleet().in_service.contains(&machine) || self.outside(machine).is_some() {
            self.machines[machine].start(self.runtimes);
        }
    }

    /// Returns the name of a machine, if it is outside the cluster.
    fn outside(&self, machine: usize) -> Option<&'a str> {
        let index = machine.checked_sub(self.machines.len() - self.world.outside.len())?;
        Some(&self.world.outside[index].0)
    }

    /// Runs on until each hook that now waits to send a message has stopped waiting.
    fn outlast_waits(&mut self) {
        let (mut waits, within) = (self.shared.audits().waits(), self.world.settles_within);
        let deadline = self.now + within;
        while let Some(wait) = waits.first().filter(|_| self.judge.violations().is_empty()) {
            if self.now >= deadline {
                return self.report(WAITS_END, format!("{wait} has not ended within {within:?}"));
            }
            self.step();
            waits = &waits & &self.shared.audits().waits();
        }
    }

    fn end(mut self, settled_after: Option<Duration>, was_starting: bool) -> (Outcome, Seen) {
        let mut history = std::mem::take(&mut self.shared.turns().history);
        if self.shared.store().claimants.is_empty() {
            history.forget_commits();
        }
        let failed_start = self.failure.take().map(|(_, why)| why);
        let starts_late = was_starting && history.begins_late() && self.world.draws_faults();
        let conditions = take_conditions();
        let mut seen = Seen {
            coverage: history.coverage(),
            conditions,
            overdue: history.overdue.take(),
            refused: history.refused.take(),
            unrepeatable: history.unrepeatable.take(),
            server_error: history.server_error.take(),
            failed_start,
            starts_late,
            perfetto: self.world.draws_trace.then(|| history.to_chrome_trace(self.now).to_string()),
            ..Seen::default()
        };
        self.note_use_of_store(&mut seen);
        self.forget_spared_faults();
        // A process whose machine ends reports nothing more.
        let processes: Vec<_> = self.machines.iter_mut().flat_map(Machine::destroy).collect();
        self.shared.drop_oracles();
        if processes.into_iter().map(|it| it.end_threads()).sum::<usize>() > 0 {
            let why = "a thread did not end with its process: it stays blocked, also for later seeds if a static has it";
            seen.refused.get_or_insert(why.into());
        }
        drop(std::mem::take(&mut *self.shared.directories()));
        let mut network = self.shared.network();
        let trace = network.trace();
        let mut outcome = Outcome {
            scenario: self.world.name.clone(),
            seed: self.world.seed,
            ok: self.judge.violations().is_empty(),
            trace: format!("{:016x}", trace.hash()),
            events: trace.events(),
            sim_seconds: self.now.as_secs_f64(),
            settled_after_seconds: settled_after.map(|after| after.as_secs_f64()),
            violations: self.judge.into_violations(),
            replay: self.world.replay_line(&self.plan),
            faults: self.plan.basic(),
            plan: Some(self.plan.clone()),
            lines: trace.take_lines(),
        };
        if let Some((first, refused)) = outcome.violations.first_mut().zip(seen.refused.as_ref()) {
            first.what += &format!(" ({refused})");
        }
        if self.world.tells_story {
            history.tell(&mut outcome.lines);
        }
        (outcome, seen)
    }

    /// Runs the next step that has work: each machine in turn, then the invariants.
    fn step(&mut self) {
        if !self.world.is_strict {
            self.skip_idle_steps();
        }
        self.shared.network().set_now(self.now);
        while let Some((at, machine)) = self.restarts.first().copied()
            && at <= self.now
        {
            self.restarts.pop_first();
            self.start(machine);
        }
        let skipped = std::mem::take(&mut self.shared.fleet().skipped);
        if !skipped.is_zero() {
            self.machines.iter().for_each(|it| it.clock().jump(skipped.as_millis() as i64));
        }
        self.shared.turns().now = self.now;
        let woken = self.shared.turns().scheduler.woken(self.now);
        woken.into_iter().for_each(Waker::wake);
        self.advance_store();
        let (now, end) = (self.now, self.now + self.world.step);
        for number in 0..self.machines.len() {
            self.progress.begins(self.now, number);
            let commits = self.shared.store().databases.commits();
            if self.on(number, |it| it.work(now, end)) {
                self.on(number, Machine::exit);
                let down = self.leaving.remove(&number).unwrap_or_default();
                self.restarts.insert((end + down, number));
            }
            if let Some(why) = self.machines[number].take_failure() {
                let why = self.shared.directories().hide(&why);
                if let Some(name) = self.outside(number) {
                    self.report("workload", format!("the service {name} has ended: {why}"));
                }
                let why = format!("the program on machine {number} did not start: {why}");
                self.shared.network().note(format_args!("m{number} {why}"));
                self.failure = Some((number, why));
                self.on(number, Machine::exit);
                self.restarts.insert((end + STARTS_AGAIN, number));
            }
            self.judge_commits_since(commits);
            self.interrupt();
        }
        self.now = end;
        for breach in take_breaches() {
            // Reading the wall clock may only serve a log. If anything depends on it, a perturbed
            // run differs.
            if let Breach::Thread { .. } = breach {
                self.report("one-thread", breach.to_string());
            }
        }
        let failed = self.done.lock().iter().find_map(|done| done.as_ref().err().cloned());
        if let Some(why) = failed {
            self.report("workload", format!("a client has failed: {why}"));
        }
        let records = self.shared.take_records();
        self.judge.hear(self.now, &records);
        self.hear_ledger();
        if self.now.as_millis().is_multiple_of(LOOK.as_millis()) {
            let nodes = self.standings();
            if self.world.checks_network {
                self.update_episode(&nodes);
            }
            self.look_at_mail(&nodes);
            self.hear_ledger();
            self.judge.look_at_world(self.now, &nodes, &self.shared);
        }
    }

    /// Runs code of a machine's process, and reports its panics.
    fn on<R>(&mut self, number: usize, work: impl FnOnce(&mut Machine) -> R) -> R {
        self.shared.turns().machine = Some(number);
        let work = || work(&mut self.machines[number]);
        let (result, panics) =
            if self.world.is_checked { with_panics(work) } else { (work(), Vec::new()) };
        self.shared.turns().machine = None;
        let is_allowed =
            |panic: &Panic| self.world.allowed_panics.iter().any(|it| panic.text.contains(it));
        if let Some(panic) = panics.into_iter().find(|it| !is_allowed(it)) {
            self.report("no-panic", format!("machine {number} {panic}"));
        }
        result
    }

    fn update_episode(&self, nodes: &[Standing]) {
        let episode = self.shared.oracle::<Episode>();
        let mut episode = episode.lock();
        let is_calm = self.shared.network().obstacles().is_calm;
        episode.look(self.now, nodes, is_calm);
        for (number, machine) in self.machines.iter().enumerate() {
            let Some(node) = machine.node() else { continue };
            episode.configured(&node.config().peers);
            // A program can end its node without a fault.
            if node.system().is_stopping() || !self.shared.network().listens(number) {
                episode.ended(number);
            }
        }
    }

    fn report(&mut self, invariant: &str, what: String) {
        self.judge.report(self.now, invariant, what);
    }

    fn standings(&self) -> Vec<Standing> {
        self.machines.iter().filter_map(Machine::standing).collect()
    }

    /// Returns what is not as it must be at the end.
    fn unsettled(&self) -> Option<String> {
        let failure = self.failure.as_ref().filter(|(it, _)| self.machines[*it].node().is_none());
        if let left @ 1.. = self.world.clients.len().saturating_sub(self.done.lock().len()) {
            let mut what = match left {
                1 => "a client is not done".to_owned(),
                _ => format!("{left} clients are not done"),
            };
            what.extend(failure.iter().flat_map(|(_, why)| ["; ", why]));
            return Some(what);
        }
        let nodes = self.standings();
        let (up, all) = (nodes.len(), self.shared.fleet().in_service.len());
        if up < all {
            let why = failure.map_or("the others have not started yet", |(_, why)| why);
            return Some(format!("{up} of {all} nodes are up; {why}"));
        }
        crate::invariants::disagreement(&nodes)
    }
}

/// Returns a program that starts a node and runs a client's workload with it.
fn client(work: Workload, done: &Arc<parking_lot::Mutex<Vec<Result<(), String>>>>) -> Program {
    let done = done.clone();
    Arc::new(move |host: Host| {
        let (work, done) = (work.clone(), done.clone());
        async move {
            let node = host.node().role("client").start().await.map_err(|why| why.to_string())?;
            let work = work(host, node.clone());
            tokio::spawn(async move {
                let ended = AssertUnwindSafe(work).catch_unwind().await;
                done.lock().push(ended.unwrap_or_else(|panic| Err(panicked(panic))));
            });
            Ok(node)
        }
        .boxed()
    })
}
