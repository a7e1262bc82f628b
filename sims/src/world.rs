//! A simulated world for tests of a clustered application.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use futures_util::FutureExt;
use umbel_cluster::Node;

use crate::admission::{NotAdmitted, admit};
use crate::ambient::{Ambient, Runtimes, in_force};
use crate::chance::Chance;
use crate::fault::{Faults, Planned};
use crate::fleet::{LEASES_KEPT, LEAVES_CLEAN};
use crate::host::Host;
use crate::invariants::{Check, Limits};
use crate::machine::Program;
use crate::mutant::Mutant;
use crate::network_fault::NetworkFault;
use crate::outcome::{Outcome, Violation};
use crate::plan::{Entry, Plan};
use crate::progress::Progress;
use crate::run::Run;
use crate::shrink;
use crate::snapshot::Snapshot;
use crate::store_fault::StoreFault;
use crate::twice::{self, Take};

/// Maximum number of machines in a world, including those of clients.
pub const MACHINES_MAX: usize = 64;

/// A simulated world for tests of a clustered application: machines, a network, clocks, disks, and
/// their faults. Everything follows from the seed.
///
/// ```
/// use umbel_sims::{Faults, World};
///
/// let outcome = World::new(7)
///     .nodes(3, |host| async move { host.node().start().await })
///     .faults(Faults::Random(2))
///     .run();
/// assert!(outcome.ok, "{outcome}");
/// ```
#[must_use = "nothing happens in a world until `run`"]
#[derive(Clone)]
pub struct World {
    pub(crate) name: String,
    pub(crate) seed: u64,
    pub(crate) programs: Vec<Program>,
    /// The machines that are off at the start.
    pub(crate) spares: BTreeSet<usize>,
    pub(crate) clients: Vec<Workload>,
    faults: Faults,
    network_faults: usize,
    store_faults: usize,
    /// The faults that replace all others.
    plan: Option<Plan>,
    /// The step of the world's clock, a divisor of 100 ms. A packet arrives in a later step than it was
    /// sent in, so within a step no machine depends on another. A longer step is a slower network.
    pub(crate) step: Duration,
    pub(crate) lasts: Duration,
    pub(crate) settles_within: Duration,
    pub(crate) checks: Vec<Check>,
    pub(crate) checks_network: bool,
    pub(crate) limits: Limits,
    pub(crate) mutant: Option<Mutant>,
    pub(crate) keep_lines: bool,
    pub(crate) replay: Option<String>,
}

/// The work of a client.
pub(crate) type Workload = Arc<
    dyn Fn(Host, Node) -> futures_util::future::BoxFuture<'static, Result<(), String>>
        + Send
        + Sync,
>;

impl World {
    /// Creates an empty world.
    pub fn new(seed: u64) -> Self {
        Self {
            name: "world".to_owned(),
            seed,
            programs: Vec::new(),
            spares: BTreeSet::new(),
            clients: Vec::new(),
            faults: Faults::Random(4),
            network_faults: 0,
            store_faults: 0,
            plan: None,
            step: Duration::from_millis(1),
            lasts: Duration::from_secs(10),
            settles_within: Duration::from_secs(40),
            checks: Vec::new(),
            checks_network: false,
            limits: Limits::default(),
            mutant: None,
            keep_lines: false,
            replay: None,
        }
    }

    /// Sets the name of the world in reports.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Adds machines that run `program`. It starts a node on the given machine and returns it. It
    /// is called again after each end of its process. All other nodes join through the first two
    /// machines that are neither spare nor removed.
    ///
    /// # Panics
    /// Panics if there would be more machines than [`MACHINES_MAX`].
    pub fn nodes<F, E>(
        mut self,
        count: usize,
        program: impl Fn(Host) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Node, E>> + Send + 'static,
        E: Display,
    {
        let program: Program = Arc::new(move |host| {
            program(host).map(|node| node.map_err(|why| why.to_string())).boxed()
        });
        self.has_room_for(count);
        self.programs.extend(std::iter::repeat_n(program, count));
        self
    }

    /// Adds machines as [`World::nodes`] does. They stay off until an
    /// [`Operation::Add`](crate::Operation::Add) starts them.
    ///
    /// # Panics
    /// Panics if there would be more machines than [`MACHINES_MAX`].
    pub fn spares<F, E>(
        self,
        count: usize,
        program: impl Fn(Host) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Node, E>> + Send + 'static,
        E: Display,
    {
        let first = self.programs.len();
        let mut world = self.nodes(count, program);
        world.spares.extend(first..first + count);
        world
    }

    fn has_room_for(&self, more: usize) {
        let machines = self.programs.len() + self.clients.len();
        let room = MACHINES_MAX - machines;
        assert!(more <= room, "a world has {MACHINES_MAX} machines at most, clients' too");
    }

    /// Adds a client: a node on a machine of its own, and the work that it does there. The only
    /// faults that affect it are partitions and cuts of a host, in which it is on the side that is
    /// not named. The run ends when all clients are done, and fails if one of them fails.
    ///
    /// # Panics
    /// Panics if there would be more machines than [`MACHINES_MAX`].
    pub fn workload<F, E>(mut self, work: impl Fn(Host, Node) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        self.has_room_for(1);
        self.clients.push(Arc::new(move |host, node| {
            work(host, node).map(|done| done.map_err(|why| why.to_string())).boxed()
        }));
        self
    }

    /// Sets the faults. Default: four, drawn from the seed. If a fault cannot occur in this world,
    /// nothing is run, and the outcome has the violation `faults`: see [`NotAdmitted`].
    pub fn faults(mut self, faults: Faults) -> Self {
        (self.faults, self.plan) = (faults, None);
        self
    }

    /// Sets the number of [`NetworkFault`]s that are drawn from the seed, in addition to
    /// [`World::faults`]. Default: none. A world with only one machine for nodes has none.
    pub fn network_faults(mut self, count: usize) -> Self {
        (self.network_faults, self.plan) = (count, None);
        self
    }

    /// Sets the number of [`StoreFault`]s that are drawn from the seed, in addition to
    /// [`World::faults`]. They affect [`Host::store`]. Default: none.
    pub fn store_faults(mut self, count: usize) -> Self {
        (self.store_faults, self.plan) = (count, None);
        self
    }

    /// Sets a list of faults of all kinds. It replaces [`World::faults`], [`World::network_faults`]
    /// and [`World::store_faults`], until one of them is called again.
    ///
    /// ```
    /// use umbel_sims::{NetworkFault, Plan, World};
    ///
    /// let world = World::new(7).nodes(3, |host| async move { host.node().start().await });
    /// let plan = Plan::new().at(3_000, NetworkFault::HostCut { node: 2, ms: 2_000 });
    /// let outcome = world.plan(plan).run();
    /// assert!(outcome.ok, "{outcome}");
    /// ```
    pub fn plan(mut self, plan: Plan) -> Self {
        self.plan = Some(plan);
        self
    }

    /// Sets the time in which faults occur. Default: 10 seconds of the world's time.
    pub fn lasts(mut self, time: Duration) -> Self {
        self.lasts = time;
        self
    }

    /// Sets the time after the faults within which everything must be healthy and all clients done.
    /// Default: 40 seconds.
    pub fn settles_within(mut self, time: Duration) -> Self {
        self.settles_within = time;
        self
    }

    /// Adds an invariant, which is checked ten times a second. An error is reported as a violation.
    pub fn invariant(
        mut self,
        name: impl Into<String>,
        holds: impl Fn(&Snapshot<'_>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.checks.push(Check::always(name.into(), holds));
        self
    }

    /// Adds a condition for the end of the run, when the faults have ended, all nodes agree, and
    /// all clients are done.
    pub fn finally(
        mut self,
        name: impl Into<String>,
        holds: impl Fn(&Snapshot<'_>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.checks.push(Check::finally(name.into(), holds));
        self
    }

    /// Adds two invariants about the nodes that the faults have spared.
    ///
    /// * `members-stay`: a node does not declare a peer down that it reaches, and a node that reaches
    ///   a majority keeps its incarnation. With the default timeouts, a single cut of 2 s causes
    ///   neither anywhere.
    /// * `links-carry`: if a lane passes no data, its link is closed within `silence_max` and two
    ///   pings.
    ///
    /// They are off by default, because they also judge the configuration of the nodes. For example,
    /// a `silence_max` below the delays of a healthy network violates the first one.
    pub fn check_network(mut self) -> Self {
        self.checks_network = true;
        self
    }

    /// Adds two invariants about planned [`Operation`](crate::Operation)s.
    ///
    /// * `leases-kept`: no node loses the lease of its ownership.
    /// * `leaves-clean`: the report of each node that leaves is clean. It has handed over all its
    ///   states, and its actors have handled all their messages.
    ///
    /// Both end with the first fault that is neither an operation nor a slow disk. They are off by
    /// default, because they also judge the plan. For example, no lease outlasts the only voter.
    pub fn check_operations(self) -> Self {
        [LEASES_KEPT, LEAVES_CLEAN].into_iter().fold(self, |world, name| {
            world.invariant(name, move |it| it.shared.map_or(Ok(()), |it| it.fleet().holds(name)))
        })
    }

    /// Sets the limits of what may accumulate at each node. Default: the limits of every node.
    pub(crate) fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Plants a bug, to see it caught. For tests of the simulator. Bugs in the application exist
    /// only in our own scenarios.
    #[doc(hidden)]
    pub fn mutant(mut self, mutant: Mutant) -> Self {
        self.mutant = Some(mutant);
        self
    }

    /// Keeps all events in [`Outcome::lines`], which costs memory.
    pub fn keep_lines(mut self) -> Self {
        self.keep_lines = true;
        self
    }

    /// Sets the command that replays a seed, for reports of failures. The seed and, in single
    /// quotes, the faults as JSON are appended. [`Plan`] parses them, and so does [`Faults`] if
    /// the world has no [`NetworkFault`] and no [`StoreFault`].
    pub fn replayed_by(mut self, command: impl Into<String>) -> Self {
        self.replay = Some(command.into());
        self
    }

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
    /// Panics if a check panics, if simulated code does not yield for a minute, and if simulation
    /// is not possible: see [`in_force`].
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
        self.take(Take::First)
    }

    /// Runs the world twice, without reducing a failure. In the second run, the operating system
    /// returns other times and random numbers. If the runs differ, something in them depends on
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
        twice::twice(self.keep_lines, |taking| {
            let mut world = self.clone();
            world.keep_lines = taking.keep_lines;
            world.take(taking.take)
        })
    }

    /// Checks whether the faults can occur in this world.
    ///
    /// # Errors
    /// Returns the first fault that cannot occur, and the reason.
    pub fn admits(&self) -> Result<(), NotAdmitted> {
        let listed = match (&self.plan, &self.faults) {
            (Some(plan), _) => plan.clone(),
            (None, Faults::Planned(faults)) => faults.clone().into(),
            (None, Faults::Random(1..)) if self.programs.is_empty() => {
                return Err(NotAdmitted::NoNodes);
            }
            // Drawn faults always fit.
            (None, Faults::Random(_)) => Plan::new(),
        };
        admit(&listed, self.programs.len(), self.lasts)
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
            lines: Vec::new(),
        }
    }

    fn take(&self, take: Take) -> Outcome {
        if let Err(why) = self.admits() {
            return self.refused(&why);
        }
        let world = self.clone();
        let mut runtimes = Runtimes::new().unwrap_or_else(|why| panic!("{why}"));
        let ambient = match take {
            Take::First => Ambient::new(self.seed),
            Take::Second => Ambient::perturbed(self.seed),
        };
        // Futures are deep in debug builds.
        let thread = std::thread::Builder::new().name(take.thread()).stack_size(16 << 20);
        let (progress, (end, ends)) = (Progress::default(), channel());
        let come = progress.clone();
        let run = thread.spawn(move || {
            let _end = end;
            ambient.enter(|| Run::new(&world, &mut runtimes, come).finish())
        });
        progress.wait(run.expect("the system has a thread to give"), &ends)
    }

    /// Returns the faults of a run of this world that have the type [`Fault`](crate::Fault).
    #[must_use]
    pub fn planned(&self) -> Vec<Planned> {
        self.all_planned().basic()
    }

    /// Returns all faults of a run of this world, in the order of their times.
    #[must_use]
    pub fn all_planned(&self) -> Plan {
        let mut plan = self.plan.clone().unwrap_or_else(|| self.draw());
        plan.0.sort_by_key(|entry| entry.at_ms);
        plan
    }

    fn draw(&self) -> Plan {
        // Each kind has its own random numbers, so that a run with given faults equals the run in
        // which they were drawn.
        let (mut chance, nodes) = (Chance::of(self.seed, &[u64::MAX]), self.programs.len());
        let mut plan = Plan::from(self.faults.plan(&mut chance, nodes, self.lasts));
        let mut chance = Chance::of(self.seed, &[u64::MAX - 1]);
        plan.0.extend((0..self.network_faults).take_while(|_| nodes > 1).map(|_| Entry {
            at_ms: chance.below(self.lasts.as_millis() as usize) as u64,
            fault: NetworkFault::draw(&mut chance, nodes).into(),
        }));
        let mut chance = Chance::of(self.seed, &[u64::MAX - 2]);
        plan.0.extend((0..self.store_faults).take_while(|_| nodes > 0).map(|_| Entry {
            at_ms: chance.below(self.lasts.as_millis() as usize) as u64,
            fault: StoreFault::draw(&mut chance, nodes).into(),
        }));
        plan
    }
}
