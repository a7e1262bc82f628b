//! The stages before and after the stop of a system's actors, and the report of all of them.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::{ShutdownReport, System};
use crate::lifecycle::Grace;
use crate::system::signal::{Signal, Signals};
use crate::system::stages::{Deadline, Stage, Staged};

/// The time after the deadline in which a part can still report what it has cut off.
const REPORT_TAKES: Duration = Duration::from_millis(200);

/// The staged parts of a system, and the progress of their end.
#[derive(Default)]
pub(super) struct Stages {
    parts: Mutex<Vec<Weak<dyn Staged>>>,
    usual_deadline: OnceLock<Duration>,
    has_begun: AtomicBool,
    has_finished_work: AtomicBool,
    /// True if SIGHUP reloads something, and does not end the process.
    survives_hangup: AtomicBool,
    /// The number of [`Ending`]s.
    endings: watch::Sender<usize>,
    /// Shared by the [`Ending`]s that have not reached their last stages.
    unfinished: Mutex<Weak<()>>,
    grace: Mutex<Option<Grace>>,
    losses: Mutex<Vec<String>>,
    report: Mutex<ShutdownReport>,
}

/// A shutdown or a leave in progress. The last one to finish closes the databases.
#[derive(Debug)]
pub struct Ending {
    system: System,
    deadline: Deadline,
    begun: Instant,
    within: Duration,
    unfinished: Option<Arc<()>>,
}

impl Ending {
    /// Returns whether [`Self::finish_work`] has anything to do.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let stages = &self.system.inner.stages;
        !stages.has_finished_work.load(Ordering::Acquire)
            && !stages.of(&[Stage::Requests, Stage::Work, Stage::Hooks]).is_empty()
    }

    /// Runs the stages that need all actors. Returns the time that is left.
    pub async fn finish_work(&self) -> Duration {
        let stages = &self.system.inner.stages;
        self.run(Stage::Requests).await;
        // If nothing stops that jobs might need, they finish while their shards move.
        if !stages.of(&[Stage::Work, Stage::Hooks]).is_empty() {
            self.run(Stage::StoredWork).await;
            for stage in [Stage::Work, Stage::Hooks] {
                *stages.grace.lock() = Some(Grace::of_shutdown(
                    self.left().saturating_sub(self.deadline.end - self.deadline.hooks),
                ));
                self.run(stage).await;
            }
        }
        stages.has_finished_work.store(true, Ordering::Release);
        self.left()
    }

    /// Returns the time that is left. Unlike [`Deadline::left`], it keeps an unlimited time unlimited.
    fn left(&self) -> Duration {
        self.within.saturating_sub(self.begun.elapsed())
    }

    /// Runs the last stages, and adds the losses of all stages to the report.
    pub async fn finish(mut self, report: &mut ShutdownReport) {
        let stages = &self.system.inner.stages;
        if self.unfinished.take().and_then(Arc::into_inner).is_some() {
            self.run(Stage::Flush).await;
            self.run(Stage::Close).await;
        }
        add_new(&mut report.failed, stages.losses.lock().clone());
        // Each of several ends may know of losses that the others have not seen.
        let mut all = stages.report.lock();
        all.stopped = all.stopped.max(report.stopped);
        all.unasked = all.unasked.max(report.unasked);
        all.lost_messages = all.lost_messages.max(report.lost_messages);
        add_new(&mut all.killed, report.killed.clone());
        add_new(&mut all.failed, report.failed.clone());
        add_new(&mut all.cancelled, report.cancelled.clone());
    }

    async fn run(&self, stage: Stage) {
        let losses = self.system.run_stage(stage, self.deadline).await;
        add_new(&mut self.system.inner.stages.losses.lock(), losses);
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.system.inner.stages.endings.send_modify(|count| *count -= 1);
    }
}

impl Stages {
    /// Returns a grace period during `Work` and `Hooks`, in which the actors of modules stop before all others.
    pub(super) fn grace(&self) -> Option<Grace> {
        self.grace.lock().filter(|_| !self.has_finished_work.load(Ordering::Acquire))
    }

    /// Returns the parts that have one of these stages.
    fn of(&self, stages: &[Stage]) -> Vec<Arc<dyn Staged>> {
        let mut parts: Vec<_> = self.parts.lock().iter().filter_map(Weak::upgrade).collect();
        parts.retain(|part| part.stages().iter().any(|stage| stages.contains(stage)));
        parts
    }
}

#[doc(hidden)]
impl System {
    /// Includes a part in the end of this system, for as long as the part exists.
    pub fn add_staged(&self, part: Weak<dyn Staged>) {
        let mut parts = self.inner.stages.parts.lock();
        parts.retain(|part| part.strong_count() > 0);
        parts.push(part);
    }

    /// Returns the parts that have a stage.
    #[must_use]
    pub fn staged(&self, stage: Stage) -> Vec<Arc<dyn Staged>> {
        self.inner.stages.of(&[stage])
    }

    /// Returns whether a stage would wait for the calling task.
    #[must_use]
    pub fn is_called_by_staged(&self) -> bool {
        self.staged(Stage::Hooks).iter().any(|part| part.is_caller())
    }

    /// Returns whether a shutdown or a leave has begun its first stage.
    #[must_use]
    pub fn is_ending(&self) -> bool {
        self.inner.stages.has_begun.load(Ordering::Acquire)
    }

    /// Gives load balancers time to notice the end, and returns the rest of `within`. Only SIGTERM does
    /// that, because a person at a terminal should not have to wait.
    pub async fn announce_end(&self, signal: Signal, within: Duration) -> Duration {
        if signal != Signal::Terminate || self.staged(Stage::Unready).is_empty() {
            return within;
        }
        let begun = Instant::now();
        self.run_stage(Stage::Unready, Deadline::after(within)).await;
        within.saturating_sub(begun.elapsed())
    }

    /// Begins a shutdown or a leave.
    #[must_use]
    pub fn begin_end(&self, within: Duration) -> Ending {
        self.inner.stages.has_begun.store(true, Ordering::Release);
        self.inner.stages.endings.send_modify(|count| *count += 1);
        let mut others = self.inner.stages.unfinished.lock();
        let unfinished = others.upgrade().unwrap_or_default();
        *others = Arc::downgrade(&unfinished);
        Ending {
            system: self.clone(),
            deadline: Deadline::after(within),
            begun: Instant::now(),
            within,
            unfinished: Some(unfinished),
        }
    }

    /// Runs one stage of all parts, and returns their losses.
    pub async fn run_stage(&self, stage: Stage, deadline: Deadline) -> Vec<String> {
        let stops = self.staged(stage).into_iter().map(|part| async move {
            let limit = deadline.end.max(Instant::now()) + REPORT_TAKES;
            let late = |_| vec![format!("the stage {stage:?} (it did not finish in time)")];
            timeout_at(limit, part.stop(stage, deadline)).await.unwrap_or_else(late)
        });
        join_all(stops).await.concat()
    }

    /// Waits until the last stage has ended, and returns the report of the shutdown or the leave.
    pub async fn final_report(&self) -> ShutdownReport {
        self.stopped().await;
        // The wait cannot fail, because `self` holds the sender.
        let _ = self.inner.stages.endings.subscribe().wait_for(|count| *count == 0).await;
        self.inner.stages.report.lock().clone()
    }

    /// Returns the time that the program has chosen for its end, which an operator's leave gets too.
    #[must_use]
    pub fn usual_deadline(&self) -> &OnceLock<Duration> {
        &self.inner.stages.usual_deadline
    }

    /// Makes [`Self::ending_signal`] ignore SIGHUP.
    pub fn survive_hangup(&self) {
        self.inner.stages.survives_hangup.store(true, Ordering::Release);
    }

    /// Waits for a signal that ends this process.
    pub async fn ending_signal(&self) -> io::Result<Signal> {
        Ok(next_ending_signal(self, &mut Signals::new()?, || ()).await)
    }
}

/// Waits for a signal that ends the process of `system`. Calls `reload` for each SIGHUP that the process survives.
pub async fn next_ending_signal(
    system: &System,
    signals: &mut Signals,
    reload: impl Fn(),
) -> Signal {
    let survives_hangup = &system.inner.stages.survives_hangup;
    loop {
        match signals.next().await {
            Signal::Hangup if survives_hangup.load(Ordering::Acquire) => reload(),
            signal => return signal,
        }
    }
}

fn add_new(lines: &mut Vec<String>, more: Vec<String>) {
    let mut known: BTreeSet<_> = lines.iter().cloned().collect();
    lines.extend(more.into_iter().filter(|line| known.insert(line.clone())));
}
