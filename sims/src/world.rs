//! A simulated world for tests of a clustered application.

#[cfg(feature = "app")]
mod apps;
mod drawing;
mod migrated;
mod outside;
mod postgres;
mod processes;
mod running;
mod trials;

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use umbel_actors::System;
use umbel_cluster::Node;

use self::migrated::{Migrate, Migrated};
pub use self::postgres::on_postgres;
pub(crate) use self::processes::Call;
pub use self::processes::Processes;
pub use self::trials::{Outline, TrialWorld};
use crate::bug::Bug;
use crate::fault::Faults;
use crate::fleet::{LEASES_KEPT, LEAVES_CLEAN};
use crate::host::Host;
use crate::invariants::{Check, Invariant, Limits};
use crate::machine::Program;
use crate::plan::Plan;
use crate::snapshot::Snapshot;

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
    /// The new versions of the programs of the first machines.
    pub(crate) upgrades: Vec<Program>,
    /// The services outside the cluster, with their host names.
    pub(crate) outside: Vec<(String, Program)>,
    pub(crate) has_postgres: bool,
    faults: Faults,
    /// True if drawn faults have a schedule, a theme and interruptions.
    explores: bool,
    network_faults: usize,
    store_faults: usize,
    /// The faults that replace all others.
    plan: Option<Plan>,
    /// True if that plan repeats drawn faults, and the test has asked for none of the store.
    is_plan_drawn: bool,
    /// The number of the machines that run an application.
    apps: usize,
    /// The migrations of each application.
    migrations: Vec<Migrate>,
    /// The databases on which the run begins, unless they are empty.
    pub(crate) migrated: Option<Migrated>,
    /// The step of the world's clock, a divisor of 100 ms. A packet arrives in a later step than it was
    /// sent in, so within a step no machine depends on another. A longer step is a slower network.
    pub(crate) step: Duration,
    pub(crate) lasts: Duration,
    pub(crate) settles_within: Duration,
    pub(crate) checks: Vec<Check>,
    pub(crate) checks_network: bool,
    /// True for a scenario that demands timely answers under a steady load, so that stalls must not overload it.
    pub(crate) has_deadlines: bool,
    /// The longest stall of a turn that an explored scenario draws.
    pub(crate) stall_ms_max: u64,
    pub(crate) limits: Limits,
    /// Returns the invariants that judge the records of the programs.
    pub(crate) own_invariants: fn() -> Vec<Box<dyn Invariant>>,
    pub(crate) bug: Option<Bug>,
    /// The name of a planted bug, in a type that only the programs know.
    pub(crate) mutant: Option<Arc<dyn Any + Send + Sync>>,
    pub(crate) keep_lines: bool,
    pub(crate) replay: Option<String>,
    /// True if the lines include calls and logs.
    pub(crate) tells_story: bool,
    /// True if the run is drawn for Perfetto.
    pub(crate) draws_trace: bool,
    /// `Some` under [`search`](crate::search()).
    pub(crate) processes: Option<Arc<Processes>>,
    /// True if the real process has no thread that could hold a lock beside those of this run.
    pub(crate) is_alone: bool,
    /// The time by which all wall clocks are behind.
    pub(crate) earlier_by: Duration,
    /// True under [`check`](crate::check()) and `search`.
    pub(crate) is_checked: bool,
    pub(crate) is_strict: bool,
    /// True if killed processes run no destructors, whatever the plan says.
    pub(crate) skips_destructors: bool,
    pub(crate) seeds: Option<u64>,
    pub(crate) budget: Option<Duration>,
    pub(crate) allowed_panics: Vec<String>,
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
            upgrades: Vec::new(),
            outside: Vec::new(),
            has_postgres: false,
            faults: Faults::Random(4),
            network_faults: 0,
            store_faults: 0,
            plan: None,
            is_plan_drawn: false,
            apps: 0,
            migrations: Vec::new(),
            migrated: None,
            step: Duration::from_millis(1),
            lasts: Duration::from_secs(10),
            settles_within: Duration::from_secs(40),
            checks: Vec::new(),
            checks_network: false,
            has_deadlines: false,
            stall_ms_max: u64::MAX,
            limits: Limits::default(),
            own_invariants: Vec::new,
            bug: None,
            mutant: None,
            keep_lines: false,
            replay: None,
            explores: true,
            tells_story: false,
            draws_trace: false,
            processes: None,
            is_alone: false,
            earlier_by: Duration::ZERO,
            is_checked: false,
            is_strict: false,
            skips_destructors: false,
            seeds: None,
            budget: None,
            allowed_panics: Vec::new(),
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
        self.has_room_for(count);
        self.programs.extend(std::iter::repeat_n(boxed(program), count));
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

    /// Adds a machine for a program without a cluster. `start` gets a new system after each end of the
    /// process, starts the program's actors and tasks, and returns. After an error, the process restarts.
    ///
    /// # Panics
    /// Panics if there would be more machines than [`MACHINES_MAX`].
    pub fn system<F, E>(self, start: impl Fn(Host, System) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let start = Arc::new(start);
        self.nodes(1, move |host| {
            let start = start.clone();
            async move {
                let node = host.node().start().await.map_err(|why| why.to_string())?;
                start(host, node.system().clone())
                    .await
                    .map(|()| node)
                    .map_err(|why| why.to_string())
            }
        })
    }

    /// Sets the new version of the program, for all machines that were added so far and have none.
    ///
    /// Each seed replaces them one by one while the faults occur. Two seeds in three first replace some or all,
    /// and roll those back. A [plan](World::plan) lists its own [`Operation::upgrade`](crate::Operation::upgrade)s.
    ///
    /// # Panics
    /// Panics if there is no such machine.
    pub fn upgrade_to<F, E>(mut self, program: impl Fn(Host) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Node, E>> + Send + 'static,
        E: Display,
    {
        assert!(self.upgrades.len() < self.programs.len(), "call `upgrade_to` after `nodes`");
        self.upgrades.resize(self.programs.len(), boxed(program));
        self
    }

    fn has_room_for(&self, more: usize) {
        let machines = self.programs.len() + self.clients.len() + self.outside.len();
        let room = MACHINES_MAX - machines;
        assert!(more <= room, "a world has {MACHINES_MAX} machines at most, clients' too");
    }

    /// Adds a client: a node on a machine of its own, and the work that it does there. Its process
    /// is never ended or paused. In partitions and cuts of a host, it is on the side that is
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

    /// Sets the faults. By default, each seed *explores*: it draws a schedule, four faults of one theme, and
    /// interruptions. After any setting of faults, or [`World::replayed_by`], a world explores only under
    /// [`check`](crate::check()). There, `Faults::Random(0)` leaves just the schedule.
    ///
    /// If a fault cannot occur in this world,
    /// nothing is run, and the outcome has the violation `faults`: see [`NotAdmitted`](crate::NotAdmitted).
    pub fn faults(mut self, faults: Faults) -> Self {
        (self.faults, self.plan, self.explores) = (faults, None, false);
        self
    }

    /// Sets the number of [`NetworkFault`](crate::NetworkFault)s that are drawn from the seed, in addition to
    /// [`World::faults`]. Default: none. A world with only one machine for nodes has none.
    pub fn network_faults(mut self, count: usize) -> Self {
        (self.network_faults, self.plan, self.explores) = (count, None, false);
        self
    }

    /// Sets the number of [`StoreFault`](crate::StoreFault)s that are drawn from the seed, in addition to
    /// [`World::faults`]. They affect [`Host::store`], [`World::postgres`], and with the feature `app` each file of
    /// SQLite. Default: none.
    pub fn store_faults(mut self, count: usize) -> Self {
        (self.store_faults, self.plan, self.explores) = (count, None, false);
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
        (self.plan, self.is_plan_drawn) = (Some(plan), false);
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

    /// Adds an invariant, which is checked ten times a second and after each commit of the store.
    /// An error is reported as a violation.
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
    /// Both end with the first fault that is neither an operation nor a slow disk. They also
    /// outlast an application that is [busy](crate::ProcessFault::Busy) for less than 25 s. They are off by
    /// default, because they also judge the plan. For example, no lease outlasts the only voter.
    pub fn check_operations(self) -> Self {
        [LEASES_KEPT, LEAVES_CLEAN].into_iter().fold(self, |world, name| {
            world.invariant(name, move |it| it.shared.map_or(Ok(()), |it| it.fleet().holds(name)))
        })
    }

    /// Sets the number of seeds that [`check`](crate::check()) runs. Default: 100, or as many as
    /// [`search_for`](World::search_for) allows.
    pub fn seeds(mut self, count: u64) -> Self {
        self.seeds = Some(count);
        self
    }

    /// Sets the real time after which [`check`](crate::check()) begins no further seed. At least one seed runs.
    ///
    /// The running seeds, the check of determinism and the reduction of a failure take their time after that.
    pub fn search_for(mut self, time: Duration) -> Self {
        self.budget = Some(time);
        self
    }

    /// Lets [`check`](crate::check()) accept the panics whose message contains `text`, for a test of supervision.
    pub fn allow_panics(mut self, text: impl Into<String>) -> Self {
        self.allowed_panics.push(text.into());
        self
    }

    /// Applies the rules for Umbel's own code: it has no threads or sockets, no task outlives its node, and nothing depends on the time or
    /// the random numbers of the operating system.
    #[doc(hidden)]
    pub fn strict(mut self) -> Self {
        self.is_strict = true;
        self
    }

    /// Lets [`Faults::Random`] explore outside [`check`](crate::check()).
    fn exploring(mut self) -> Self {
        self.explores = true;
        self
    }

    pub(crate) fn checked(mut self) -> Self {
        self.checks.iter_mut().for_each(Check::catch_panics);
        Self { is_checked: true, skips_destructors: !self.draws_faults(), ..self.exploring() }
    }

    pub(crate) fn with_story(self) -> Self {
        Self { tells_story: true, ..self.keep_lines() }
    }

    /// Keeps all events in [`Outcome::lines`](crate::Outcome::lines), which costs memory.
    pub fn keep_lines(mut self) -> Self {
        self.keep_lines = true;
        self
    }

    /// Sets the command that replays a seed, for reports of failures. The seed and, in single
    /// quotes, the faults as JSON are appended. [`Plan`] parses them, and so does [`Faults`] if
    /// all of them have the type [`Fault`](crate::Fault).
    pub fn replayed_by(mut self, command: impl Into<String>) -> Self {
        (self.replay, self.explores) = (Some(command.into()), false);
        self
    }
}

fn boxed<F, E>(program: impl Fn(Host) -> F + Send + Sync + 'static) -> Program
where
    F: Future<Output = Result<Node, E>> + Send + 'static,
    E: Display,
{
    Arc::new(move |host| program(host).map(|node| node.map_err(|why| why.to_string())).boxed())
}
