//! A program's access to its simulated machine.

mod trials;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use umbel_actors::storage::Storage;
use umbel_actors::{Buggify, Clock, ShutdownReport, System};
use umbel_cluster::__private::Simulation;
use umbel_cluster::protocol::{Identity, NodeName};
use umbel_cluster::{Node, NodeBuilder, NodeConfig};

pub use self::trials::TrialHost;
use crate::disk::SimStorage;
use crate::fleet::{LEASES_KEPT, LEAVES_CLEAN};
use crate::machine::MachineClock;
use crate::network::{Place, Port, SimTransport};
use crate::shared::Shared;
use crate::store::SimStore;

/// Interval of the check whether the faults have ended.
const LOOK: Duration = Duration::from_millis(50);

const SKIP_MAX: Duration = Duration::from_secs(3_653 * 24 * 60 * 60);

/// The machine of a program, in one incarnation of its process.
///
/// An application that takes a [`NodeBuilder`] can be tested unchanged: pass it [`Host::node`].
#[derive(Clone)]
pub struct Host {
    shared: Arc<Shared>,
    place: Place,
    clock: MachineClock,
    storage: SimStorage,
    control: Option<Handle>,
}

impl Host {
    pub(crate) fn new(
        shared: Arc<Shared>,
        place: Place,
        clock: MachineClock,
        storage: SimStorage,
        control: Option<Handle>,
    ) -> Self {
        Self { shared, place, clock, storage, control }
    }

    /// Returns the machine's number, from 0.
    #[must_use]
    pub fn number(&self) -> usize {
        self.place.machine
    }

    /// Returns the incarnation of the process, from 1.
    #[must_use]
    pub fn life(&self) -> u32 {
        self.place.life
    }

    /// Returns the node's name.
    #[must_use]
    pub fn name(&self) -> NodeName {
        format!("n{}", self.place.machine).parse().expect("a letter and a number are a name")
    }

    /// Returns a builder for a node on this machine. It uses the simulated network and the
    /// machine's clock, has a seed of its own, and joins the other nodes. Rare cases happen in it:
    /// see [`Buggify`]. One node in four replaces its connections every two seconds, unless its
    /// configuration is changed.
    ///
    /// # Panics
    /// Panics outside the world's runtimes.
    pub fn node(&self) -> NodeBuilder {
        let identity = Identity::new("sim".parse().expect("letters are a name"), self.name());
        let seed = self.seed();
        let system = System::builder(self.name().as_str()).clock(self.clock.clone()).seed(seed);
        let system = system.buggify(Points(self.shared.clone(), self.place));
        let system = system.audit(self.shared.audits().open(self.place.machine));
        let mut config = NodeConfig::default();
        if seed.is_multiple_of(4) {
            // Connections are replaced all the time.
            config.link_age_max = Duration::from_secs(2);
        }
        let transport = SimTransport::new(self.shared.clone(), self.place, identity);
        let seeds = self.shared.fleet().seeds();
        Node::builder()
            .config(config)
            .transport(transport.on(self.clone()))
            .system(system.start())
            .listen(address(self.place.machine))
            .join(seeds.into_iter().filter(|seed| *seed != self.place.machine).map(address))
    }

    /// Returns a random number of the world, which differs between incarnations of the process.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.shared.network().draw(self.place, 0)
    }

    /// Returns the machine's wall clock.
    #[must_use]
    pub fn clock(&self) -> impl Clock + use<> {
        self.clock.clone()
    }

    /// Returns the machine's disk for this incarnation of the process. Synced data survives crashes
    /// of the machine.
    #[must_use]
    pub fn storage(&self) -> Arc<dyn Storage> {
        Arc::new(self.storage.clone())
    }

    /// Returns a real directory of this machine, for files and SQLite. It is empty at the start of a run, outlives
    /// crashes, and is removed after the run. Unlike [`Host::storage`], it never fails or loses a write.
    ///
    /// # Panics
    /// Panics if the directory for temporary files is not writable.
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.shared.directories().of(Some(self.number()))
    }

    /// Returns such a [directory](Host::directory) that all machines share. A file of SQLite in it takes the place
    /// of a cluster's database server.
    ///
    /// # Panics
    /// Panics if the directory for temporary files is not writable.
    #[must_use]
    pub fn shared_directory(&self) -> PathBuf {
        self.shared.directories().of(None)
    }

    /// Moves the wall clocks of all machines forward, by at most ten years. That takes one millisecond.
    ///
    /// Reminders of durable actors become due, and `SystemTime` follows. `Instant` and the timers of tokio do not
    /// move, so leases and links stay.
    ///
    /// # Panics
    /// Panics if the time is longer.
    pub async fn skip(&self, time: Duration) {
        assert!(time <= SKIP_MAX, "cannot skip {time:?}: the limit is ten years");
        self.note(format_args!("skips {time:?}"));
        self.shared.fleet().skipped += time;
        self.shared.next_step().await;
    }

    /// Returns the database for durable actors. All machines share it, and it outlives them. It has the
    /// faults of [`World::store_faults`](crate::World::store_faults).
    #[must_use]
    pub fn store(&self) -> SimStore {
        SimStore::new(self.shared.clone(), self.place, self.clock.clone())
    }

    /// Returns an object that the whole world shares and no fault affects, for knowledge of the
    /// test that no node has. Each run has its own.
    #[must_use]
    pub fn oracle<T: Default + Send + 'static>(&self) -> Arc<Mutex<T>> {
        self.shared.oracle()
    }

    /// Adds a line to the trace. A failed run prints the last ones.
    pub fn note(&self, what: impl fmt::Display) {
        self.shared.network().note(format_args!("m{} {what}", self.place.machine));
    }

    /// Returns the world's time, which no fault affects.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.shared.now()
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Opens a port for all machines, without a socket.
    pub(crate) fn listen(&self, port: u16) -> Port {
        Port::open(self.shared.clone(), self.place, format!("{}:{port}", ip_of(self.number())))
    }

    /// Returns whether the faults have ended.
    #[must_use]
    pub fn faults_are_over(&self) -> bool {
        self.shared.faults_over()
    }

    /// Waits until the faults have ended.
    pub async fn wait_for_end_of_faults(&self) {
        while !self.faults_are_over() {
            tokio::time::sleep(LOOK).await;
        }
    }
}

impl Simulation for Host {
    fn voters(&self) -> Vec<String> {
        self.shared.fleet().voters.iter().map(|machine| format!("n{machine}")).collect()
    }

    fn storage(&self) -> Option<Arc<dyn Storage>> {
        (self.number() < self.shared.fleet().clients_from).then(|| Host::storage(self))
    }

    fn control_runtime(&self) -> Option<Handle> {
        self.control.clone()
    }

    fn left(&self, report: &ShutdownReport) {
        let mut fleet = self.shared.fleet();
        if !report.is_clean() && fleet.signals.get(&self.number()).is_some_and(|it| *it.borrow()) {
            fleet.harmed(LEAVES_CLEAN, format!("{} has left: {report}", self.name()));
        }
    }

    fn lease_lost(&self) {
        self.shared.fleet().harmed(LEASES_KEPT, format!("{} has lost its lease", self.name()));
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("name", &self.name()).field("life", &self.life()).finish()
    }
}

/// Decides which rare cases happen at which points of the code, from the world's seed.
struct Points(Arc<Shared>, Place);

impl Buggify for Points {
    fn strikes(&self, point: &'static str) -> bool {
        let strikes = self.0.network().strikes(self.1, point);
        if strikes && point == "durable.turn.twice" {
            self.0.turns().repeats(self.1.machine);
        }
        strikes
    }
}

/// Returns the address at which a machine's node listens.
pub fn address(machine: usize) -> String {
    format!("{}:7400", ip_of(machine))
}

pub(crate) fn ip_of(machine: usize) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, machine as u8).into()
}
