//! The state that a world shares with its processes.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::bug::Bug;
use crate::directories::Directories;
use crate::fleet::Fleet;
use crate::invariants::Audits;
use crate::network::{Network, Place};
use crate::plan::Plan;
use crate::record::{Record, Recorded};
use crate::store::Server;
use crate::turns::Turns;
use crate::world::World;

/// The state that a world shares with its processes. One thread runs at a time, so no lock is ever
/// contended.
pub(crate) struct Shared {
    bug: Option<Bug>,
    mutant: Option<Arc<dyn Any + Send + Sync>>,
    network: Mutex<Network>,
    store: Mutex<Server>,
    records: Mutex<Vec<Recorded>>,
    oracles: Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>,
    faults_over: AtomicBool,
    audits: Audits,
    fleet: Mutex<Fleet>,
    turns: Mutex<Turns>,
    directories: Mutex<Directories>,
    plan: Mutex<Plan>,
}

impl Shared {
    pub(crate) fn new(network: Network, store: Server, world: &World) -> Arc<Self> {
        Arc::new(Self {
            bug: world.bug,
            mutant: world.mutant.clone(),
            network: Mutex::new(network),
            store: Mutex::new(store),
            records: Mutex::default(),
            oracles: Mutex::default(),
            faults_over: AtomicBool::new(false),
            audits: Audits::default(),
            fleet: Mutex::default(),
            turns: Mutex::default(),
            directories: Mutex::default(),
            plan: Mutex::default(),
        })
    }

    pub(crate) fn bug(&self) -> Option<Bug> {
        self.bug
    }

    pub(crate) fn mutant(&self) -> Option<&(dyn Any + Send + Sync)> {
        self.mutant.as_deref()
    }

    pub(crate) fn network(&self) -> MutexGuard<'_, Network> {
        self.network.lock()
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Server> {
        self.store.lock()
    }

    pub(crate) fn fleet(&self) -> MutexGuard<'_, Fleet> {
        self.fleet.lock()
    }

    pub(crate) fn turns(&self) -> MutexGuard<'_, Turns> {
        self.turns.lock()
    }

    pub(crate) fn directories(&self) -> MutexGuard<'_, Directories> {
        self.directories.lock()
    }

    /// Returns all faults of the run.
    pub(crate) fn plan(&self) -> MutexGuard<'_, Plan> {
        self.plan.lock()
    }

    pub(crate) fn audits(&self) -> &Audits {
        &self.audits
    }

    pub(crate) fn now(&self) -> Duration {
        self.network().now()
    }

    /// Waits until the world has made its next step, before which an interruption strikes.
    pub(crate) async fn next_step(&self) {
        let now = self.now();
        while self.now() == now {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Records an event. Events of ended processes are ignored.
    pub(crate) fn record(&self, place: Place, record: Record) {
        let mut network = self.network();
        if network.runs(place) {
            match &record {
                Record::Program(event) => {
                    network.note(format_args!("m{} {event:?}", place.machine))
                }
                event => network.note(format_args!("m{} {event:?}", place.machine)),
            }
            let at = network.now();
            drop(network);
            let Place { machine, life: process } = place;
            self.records.lock().push(Recorded { at, machine, process, record });
        }
    }

    pub(crate) fn take_records(&self) -> Vec<Recorded> {
        std::mem::take(&mut *self.records.lock())
    }

    pub(crate) fn oracle<T: Default + Send + 'static>(&self) -> Arc<Mutex<T>> {
        let mut oracles = self.oracles.lock();
        let oracle = oracles
            .entry(TypeId::of::<T>())
            .or_insert_with(|| Arc::new(Mutex::new(T::default())))
            .clone();
        oracle.downcast().expect("an oracle is kept under its own type")
    }

    /// Drops the oracles at the end of a run. They may hold a [`Host`](crate::Host), and so this.
    pub(crate) fn drop_oracles(&self) {
        let oracles = std::mem::take(&mut *self.oracles.lock());
        drop(oracles);
    }

    pub(crate) fn faults_over(&self) -> bool {
        self.faults_over.load(Ordering::Relaxed)
    }

    pub(crate) fn end_faults(&self) {
        self.faults_over.store(true, Ordering::Relaxed);
    }
}
