//! A simulated machine: one process, clocks, power.

mod clock;
mod executor;
mod process;

use std::any::Any;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use umbel_actors::Clock;
use umbel_actors::supervision::__private::contained;
use umbel_cluster::Node;

pub(crate) use self::clock::MachineClock;
use self::executor::Executor;
use self::process::{DroppedProcess, Leaving, Process, Started};
use crate::ambient::{Runtimes, set_now, set_wall};
use crate::bug::Bug;
use crate::chance::Chance;
use crate::disk::{DISK_BYTES, Disk, FailedSync, Syncs};
use crate::host::Host;
use crate::kernel::Kernel;
use crate::network::Place;
use crate::record::{Record, Recorder};
use crate::shared::Shared;
use crate::standing::Standing;
use crate::tap::tap;

/// A program that runs on a machine. It receives the machine's [`Host`] and starts a node there.
pub(crate) type Program =
    Arc<dyn Fn(Host) -> BoxFuture<'static, Result<Node, String>> + Send + Sync>;

/// The purpose of the random number that decides what a power cut leaves on the disk.
const LOST: u64 = u64::MAX;

/// The purpose of the random number that seeds tokio.
const RUNTIME: u64 = u64::MAX - 1;

/// A simulated machine.
pub(crate) struct Machine {
    number: usize,
    shared: Arc<Shared>,
    clock: MachineClock,
    disk: Disk,
    disk_ails: Ailments,
    /// True if the next process finds an empty disk.
    gets_new_disk: bool,
    program: Program,
    /// True if its processes have threads and sockets.
    has_kernel: bool,
    lives: u32,
    drifts_until: Option<Duration>,
    process: Option<Process>,
    /// The killed processes whose destructors must not run yet.
    dead: Vec<Process>,
    /// The processes whose threads end after the run.
    dropped: Vec<DroppedProcess>,
}

impl Machine {
    pub(crate) fn new(
        number: usize,
        seed: u64,
        shared: Arc<Shared>,
        program: Program,
        has_kernel: bool,
    ) -> Self {
        let clock = MachineClock::new(seed);
        Self {
            number,
            shared,
            clock,
            disk: Disk::new(),
            disk_ails: Ailments::default(),
            gets_new_disk: false,
            program,
            has_kernel,
            lives: 0,
            drifts_until: None,
            process: None,
            dead: Vec::new(),
            dropped: Vec::new(),
        }
    }

    pub(crate) fn clock(&self) -> &MachineClock {
        &self.clock
    }

    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn node(&self) -> Option<Node> {
        match &*self.process.as_ref()?.node.lock() {
            Started::Up(node, _) => Some(node.clone()),
            Started::NotYet | Started::Failed(_) => None,
        }
    }

    /// Returns the reason why the node did not start, once.
    pub(crate) fn take_failure(&self) -> Option<String> {
        let mut started = self.process.as_ref()?.node.lock();
        match std::mem::take(&mut *started) {
            Started::Failed(why) => Some(why),
            other => {
                *started = other;
                None
            }
        }
    }

    pub(crate) fn standing(&self) -> Option<Standing> {
        let process = self.process.as_ref()?;
        let mut standing = Standing::of(&self.node()?, self.number);
        standing.tasks = Some(process.tasks());
        standing.awake_since = process.awake_since;
        standing.is_paused =
            process.paused_until.is_some() || process.slow.is_some() || process.busy.is_some();
        Some(standing)
    }

    // --- Events
    // -----------------------------------------------------------------------------------

    /// Starts a process, if none is running.
    pub(crate) fn start(&mut self, runtimes: &mut Runtimes) {
        if self.process.is_some() {
            return;
        }
        self.lives += 1;
        if std::mem::take(&mut self.gets_new_disk) {
            self.disk.erase();
            self.shared.directories().erase(self.number);
        }
        if self.shared.bug() == Some(Bug::StoppedClock) {
            self.clock.turn_back();
        }
        let place = Place { machine: self.number, life: self.lives };
        let now = self.shared.now();
        self.shared.network().process_started(place);
        set_now(self.clock.monotonic());
        set_wall(self.clock.now());
        let seed = self.shared.network().draw(place, RUNTIME);
        let builder = runtimes.seeded(seed).enable_time().start_paused(true);
        let mut build = || builder.build().expect("the process has file descriptors left");
        let runtime = build();
        let control = self.shared.fleet().has_control_threads.then(build);
        let kernel = self
            .has_kernel
            .then(|| Kernel::new(self.shared.clone(), place, runtime.handle().clone()));
        self.shared.fleet().signals.remove(&self.number);
        let storage = self.disk.storage().with_syncs(Syncs::new(self.shared.clone(), place));
        let handle = control.as_ref().map(|it| it.handle().clone());
        let host = Host::new(self.shared.clone(), place, self.clock.clone(), storage, handle);
        let node = Arc::new(Mutex::new(Started::NotYet));
        let (program, slot, shared) = (self.program.clone(), node.clone(), self.shared.clone());
        let bug = shared.bug();
        runtime.spawn(async move {
            let started = AssertUnwindSafe(async { program(host).await }).catch_unwind().await;
            let started = started.unwrap_or_else(|panic| Err(panicked(panic)));
            let started = match started {
                Ok(node) => {
                    let recorder = Recorder::new(move |record| shared.record(place, record));
                    recorder.record(Record::Started { node: node.id() });
                    let tap = tokio::spawn(tap(node.clone(), recorder, bug));
                    Started::Up(node, tap.abort_handle())
                }
                Err(why) => Started::Failed(why),
            };
            *slot.lock() = started;
        });
        self.process = Some(Process {
            place,
            application: Executor::new(runtime, kernel.clone()),
            control: control.map(|it| Executor::new(it, kernel.clone())),
            order: Chance::new(seed),
            kernel,
            born: self.clock.monotonic(),
            busy: None,
            node,
            paused_until: None,
            slow: None,
            awake_since: now,
            leaving: Leaving::No,
        });
    }

    /// Ends the process at once, and cuts the machine's power if `with_power` is set. None of its
    /// tasks runs again.
    pub(crate) fn kill(&mut self, with_power: bool) {
        // The destructors of a process with threads would let those go on with their work.
        if self
            .process
            .as_ref()
            .and_then(|it| it.kernel.as_ref())
            .is_some_and(|it| it.has_had_threads())
        {
            return self.kill_without_destructors(with_power);
        }
        let process = self.stop(with_power);
        self.dropped.extend(process.and_then(Process::destroy));
    }

    /// Ends the process as a return from `main` does, which drops its tasks. One that has ignored SIGTERM is killed.
    pub(crate) fn exit(&mut self) {
        if self.process.as_ref().is_some_and(|it| matches!(it.leaving, Leaving::Overdue)) {
            return self.kill_without_destructors(false);
        }
        let process = self.stop(false);
        self.dropped.extend(process.and_then(Process::destroy));
    }

    /// Kills the process, but leaves its destructors to [`Machine::destroy`].
    pub(crate) fn kill_without_destructors(&mut self, with_power: bool) {
        let process = self.stop(with_power);
        if let Some(kernel) = process.as_ref().and_then(|it| it.kernel.as_ref()) {
            kernel.stop();
        }
        self.dead.extend(process);
    }

    /// Drops all processes, at the end of a run. Returns those that may have threads.
    pub(crate) fn destroy(&mut self) -> Vec<DroppedProcess> {
        self.kill(true);
        self.dead.drain(..).filter_map(Process::destroy).chain(self.dropped.drain(..)).collect()
    }

    fn stop(&mut self, with_power: bool) -> Option<Process> {
        let Some(process) = self.process.take() else {
            if with_power {
                self.shared.network().power_lost(self.number);
                let place = Place { machine: self.number, life: self.lives };
                self.lose_unsynced(place);
            }
            return None;
        };
        let mut network = self.shared.network();
        network.process_ended(process.place, with_power);
        drop(network);
        if with_power {
            self.lose_unsynced(process.place);
        } else {
            self.disk.process_kill();
        }
        self.shared.audits().close(self.number);
        self.shared.store().data.feeds.close(self.number);
        Some(process)
    }

    /// Decides at random which unsynced data the disk keeps, loses or tears.
    fn lose_unsynced(&self, place: Place) {
        let seed = self.shared.network().draw(place, LOST);
        self.disk.power_loss(&mut StdRng::seed_from_u64(seed));
    }

    /// Replaces the program before the next start.
    pub(crate) fn install(&mut self, program: Program) {
        self.program = program;
    }

    /// Replaces the disk with an empty one before the next start.
    pub(crate) fn replace_disk(&mut self) {
        self.gets_new_disk = true;
    }

    /// Asks the node to leave. The process ends afterwards. Returns `false` if no node is up.
    pub(crate) fn leave(&mut self, within: Duration) -> bool {
        let Some(node) = self.node() else { return false };
        let Some(process) = &mut self.process else { return false };
        process.leave(node, self.shared.clone(), within);
        true
    }

    pub(crate) fn pause(&mut self, until: Duration) {
        if let Some(process) = &mut self.process {
            process.paused_until = process.paused_until.max(Some(until));
        }
    }

    /// Keeps the application busy. Returns the whole time for which it then runs nothing.
    pub(crate) fn occupy(&mut self, time: Range<Duration>) -> Duration {
        let Some(process) = &mut self.process else { return Duration::ZERO };
        let busy = process.busy.get_or_insert(time.clone());
        busy.end = busy.end.max(time.end);
        busy.end - busy.start
    }

    pub(crate) fn slow_down(&mut self, turn: Duration, until: Duration) {
        if let Some(process) = &mut self.process {
            process.slow = Some((turn, until));
        }
    }

    pub(crate) fn drift(&mut self, millionths: i64, until: Duration) {
        self.clock.drift(millionths);
        self.drifts_until = Some(until);
    }

    /// Makes the disk full until the given time.
    pub(crate) fn fill_disk(&mut self, until: Duration) {
        self.disk.full_at(self.disk.used_bytes());
        self.disk_ails.full = self.disk_ails.full.max(Some(until));
    }

    /// Makes the disk fail the given number of writes and syncs, until the given time at most.
    pub(crate) fn fail_disk(&mut self, writes: u32, syncs: u32, until: Duration) {
        self.disk.fail_writes(writes);
        self.disk.fail_syncs(syncs, FailedSync::Dropped);
        self.disk_ails.fails = self.disk_ails.fails.max(Some(until));
    }

    /// Delays disk operations by `extra` until the given time.
    pub(crate) fn slow_disk(&mut self, extra: Duration, until: Duration) {
        self.disk.slow(extra);
        self.disk_ails.slow = self.disk_ails.slow.max(Some(until));
    }

    /// Ends all faults that delay or stop the machine.
    pub(crate) fn heal(&mut self) {
        self.clock.drift(0);
        self.drifts_until = None;
        self.disk_ails = Ailments::default();
        self.disk.heal();
        if let Some(process) = &mut self.process {
            let held_up = process.paused_until.take().is_some()
                | process.slow.take().is_some()
                | process.busy.take().is_some();
            if held_up {
                process.awake_since = self.shared.now();
            }
        }
    }

    // --- Time
    // -------------------------------------------------------------------------------------

    /// Returns the time for which the machine has nothing to do from `now` on, unless it is woken.
    pub(crate) fn idle_for(&self, now: Duration) -> Duration {
        match &self.process {
            _ if self.drifts_until.is_some() => Duration::ZERO,
            Some(process) => process.idle_for(self.clock.monotonic_at(now)),
            None => Duration::MAX,
        }
    }

    /// Runs the process until `end`. Returns `true` if the process has ended by itself.
    pub(crate) fn work(&mut self, now: Duration, end: Duration) -> bool {
        self.clock.set_world(now);
        set_now(self.clock.monotonic());
        set_wall(self.clock.now());
        if self.drifts_until.take_if(|until| *until <= now).is_some() {
            self.clock.drift(0);
        }
        self.disk_ails.end(&self.disk, now);
        let Some(process) = &mut self.process else {
            // The kernel answers for a process that no longer exists.
            let woken = self.shared.network().deliver(self.number);
            drop(woken);
            return false;
        };
        if process.rests(now, end - now) {
            return false;
        }
        let woken = self.shared.network().deliver(self.number);
        woken.into_iter().for_each(Waker::wake);
        process.run(now..end, self.clock.monotonic()..self.clock.monotonic_at(end));
        process.has_left(&self.shared, end)
    }
}

/// The faults of a disk, with the times at which they end.
#[derive(Default)]
struct Ailments {
    full: Option<Duration>,
    fails: Option<Duration>,
    slow: Option<Duration>,
}

impl Ailments {
    /// Ends the faults that have expired.
    fn end(&mut self, disk: &Disk, now: Duration) {
        if self.full.take_if(|until| *until <= now).is_some() {
            disk.full_at(DISK_BYTES);
        }
        if self.fails.take_if(|until| *until <= now).is_some() {
            disk.fail_writes(0);
            disk.fail_syncs(0, FailedSync::Dropped);
        }
        if self.slow.take_if(|until| *until <= now).is_some() {
            disk.slow(Duration::ZERO);
        }
    }
}

/// Returns the text of a panic.
pub(crate) fn panicked(panic: Box<dyn Any + Send>) -> String {
    format!("it panicked: {}", contained::panic_text(panic))
}
