//! A process on a simulated machine.

use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use umbel_cluster::Node;

use super::executor::Executor;
use crate::chance::Chance;
use crate::fleet::LEAVES_CLEAN;
use crate::kernel::Kernel;
use crate::network::Place;
use crate::record::Record;
use crate::shared::Shared;

/// Time after which the tasks of a node that has left must be gone. They are aborted, and end at
/// their next turn.
const TASKS_GONE_WITHIN: Duration = Duration::from_millis(50);

/// Time for the last work of a program that has stopped its node after SIGTERM.
const EXITS_WITHIN: Duration = Duration::from_millis(500);

/// A process on the machine. It has its own runtimes, so nothing outlives it.
pub(super) struct Process {
    pub(super) place: Place,
    pub(super) application: Executor,
    /// The runtime of the node's control thread, in a world that has those.
    pub(super) control: Option<Executor>,
    /// The choice of the runtime that goes first in a step.
    pub(super) order: Chance,
    pub(super) kernel: Option<Arc<Kernel>>,
    /// The machine's time at the start of the process.
    pub(super) born: Duration,
    /// The world's time in which the application's runtime runs nothing.
    pub(super) busy: Option<Range<Duration>>,
    pub(super) node: Arc<Mutex<Started>>,
    pub(super) paused_until: Option<Duration>,
    pub(super) slow: Option<(Duration, Duration)>,
    pub(super) awake_since: Duration,
    pub(super) leaving: Leaving,
}

/// The progress of a node's start.
#[derive(Default)]
pub(super) enum Started {
    #[default]
    NotYet,
    Up(Node, AbortHandle),
    Failed(String),
}

#[derive(Default)]
pub(super) enum Leaving {
    #[default]
    No,
    /// Becomes `Some(true)` when the node has left, and `Some(false)` when its time is over.
    Begun(Arc<Mutex<Option<bool>>>),
    /// The program has ignored SIGTERM.
    Overdue,
    /// The node has left. Leftover tasks are counted from this time on.
    Done(Duration),
}

/// A process whose tasks were dropped, but which may still have threads.
pub(crate) struct DroppedProcess {
    kernel: Arc<Kernel>,
    /// The holds on the clocks of its runtimes. They stay until [`Self::end_threads`] has returned, so that the
    /// threads of the process take the queued work.
    _holds: [Option<Sender<()>>; 2],
}

impl DroppedProcess {
    /// Lets the threads end, after the run. Returns the number of those that did not.
    pub(crate) fn end_threads(self) -> usize {
        self.kernel.end_threads()
    }
}

impl Process {
    /// Drops the tasks. Returns the rest of the process if it may have threads.
    pub(super) fn destroy(self) -> Option<DroppedProcess> {
        let entered = self.kernel.as_ref().map(Kernel::enter);
        // Drop the node before the runtime, so that no task drops the last handle of the node.
        drop((self.node, self.application.runtime.enter()));
        let holds = [self.application.shut_down(), self.control.and_then(Executor::shut_down)];
        drop(entered);
        let kernel = self.kernel.inspect(|it| it.stop()).filter(|it| it.has_had_threads())?;
        Some(DroppedProcess { kernel, _holds: holds })
    }

    /// Returns the time for which the process has nothing to do, from a time of its machine on.
    pub(super) fn idle_for(&self, time: Duration) -> Duration {
        // With two runtimes, one can set a timer of the other, which would miss it.
        let needs_each_step = self.control.is_some()
            || self.busy.is_some()
            || self.paused_until.is_some()
            || self.slow.is_some()
            || !matches!(self.leaving, Leaving::No);
        if needs_each_step { Duration::ZERO } else { self.application.idle_for(time - self.born) }
    }

    /// Runs the process during a step of the world, which spans `times` of its machine.
    pub(super) fn run(&mut self, step: Range<Duration>, times: Range<Duration>) {
        if self.idle_for(times.start) >= step.end - step.start {
            return;
        }
        let _entered = self.kernel.as_ref().map(Kernel::enter);
        let (now, times) = (step.start, times.start - self.born..times.end - self.born);
        if self.busy.take_if(|busy| busy.end <= now).is_some() {
            self.awake_since = now;
        }
        let run = |executor: &mut Executor| executor.run(&times, step.end - now);
        let application = self.busy.is_none().then_some(&mut self.application);
        // Blocked code occupies the application, and pauses the whole process if it has held the control thread.
        let (busy, paused) = match &mut self.control {
            None => (None, application.map(run)),
            Some(control) if self.order.one_in(2) => (application.map(run), Some(run(control))),
            Some(control) => {
                let paused = run(control);
                (application.map(run), Some(paused))
            }
        };
        if let Some(time) = paused.filter(|it| !it.is_zero()) {
            self.paused_until = Some(now + time);
        }
        if let Some(time) = busy.filter(|it| !it.is_zero()) {
            self.busy = Some(now..now + time);
        }
    }

    pub(super) fn tasks(&self) -> usize {
        let executors = self.control.iter().chain([&self.application]);
        executors.map(|it| it.runtime.metrics().num_alive_tasks()).sum()
    }

    /// Makes the node leave. A program that waits for signals gets SIGTERM, and the time to do that itself.
    pub(super) fn leave(&mut self, node: Node, shared: Arc<Shared>, within: Duration) {
        shared.record(self.place, Record::Leaves { node: node.id() });
        let signals = shared.fleet().signals.get(&self.place.machine).cloned();
        let is_signalled = signals.is_some_and(|it| *it.borrow() || it.send(true).is_ok());
        let done = Arc::new(Mutex::new(None));
        self.leaving = Leaving::Begun(done.clone());
        self.application.runtime.spawn(async move {
            if is_signalled && tokio::time::timeout(within, node.system().stopped()).await.is_ok() {
                tokio::time::sleep(EXITS_WITHIN).await;
            } else if is_signalled {
                let why = format!(
                    "{} is killed {within:?} after SIGTERM, because its system has not stopped",
                    node.id()
                );
                shared.network().note(format_args!("{why}"));
                shared.fleet().harmed(LEAVES_CLEAN, why.clone());
                shared.turns().history.overdue = Some(why);
                *done.lock() = Some(false);
                return;
            } else {
                let report = node.leave(within).await;
                if !report.is_clean() {
                    shared
                        .fleet()
                        .harmed(LEAVES_CLEAN, format!("{} has left: {report}", node.id()));
                }
            }
            drop(node);
            *done.lock() = Some(true);
        });
    }

    /// Returns whether the process gets no time at the moment.
    pub(super) fn rests(&mut self, now: Duration, step: Duration) -> bool {
        if self.paused_until.is_some_and(|until| until > now) {
            return true;
        }
        if self.paused_until.take().is_some() {
            self.awake_since = now;
        }
        if self.slow.take_if(|(_, until)| *until <= now).is_some() {
            self.awake_since = now;
        }
        self.slow
            .is_some_and(|(turn, _)| now.as_millis() % turn.as_millis().max(1) >= step.as_millis())
    }

    /// Returns whether the node has left. Records what it leaves behind.
    pub(super) fn has_left(&mut self, shared: &Shared, now: Duration) -> bool {
        match &self.leaving {
            Leaving::No => false,
            Leaving::Begun(done) => {
                let done = *done.lock();
                if let Some(is_in_time) = done {
                    if let Started::Up(_, tap) = &*self.node.lock() {
                        tap.abort();
                    }
                    self.leaving = if is_in_time {
                        Leaving::Done(now + TASKS_GONE_WITHIN)
                    } else {
                        Leaving::Overdue
                    };
                }
                false
            }
            Leaving::Done(since) if now < *since => false,
            Leaving::Done(_) | Leaving::Overdue => {
                let tasks = self.tasks();
                if let Started::Up(node, _) = &*self.node.lock() {
                    shared.record(self.place, Record::Left { node: node.id(), tasks });
                }
                true
            }
        }
    }
}
