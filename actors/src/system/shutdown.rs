//! The shutdown of a system.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::iter::successors;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::future::{join, maybe_done};
use ractor::ActorCell;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use umbel_supervision::__private::time_to_drain;
use umbel_supervision::SupervisorRef;

use super::turns::{Pace, turns};
use super::{Ending, Losses, ShutdownReport, SpawnError, System};
use crate::address::slot::{AnySlot, Place, SlotHead, while_draining};
use crate::lifecycle::hooks;
use crate::lifecycle::{Grace, Phase, Request};
use crate::runtime::clock::after;
use crate::runtime::task;

/// The least time that an actor without a supervisor has to stop during a shutdown, from the last message
/// that it has taken: OTP's default for a worker.
pub const SHUTDOWN_PER_ACTOR: Duration = Duration::from_secs(5);

/// Maximum time to wait for killed actors, which may be in loops that never await.
const KILL_TAKES: Duration = Duration::from_millis(200);

/// The time without progress after which older actors of the same turn no longer wait for an actor. It
/// may be waiting for their ends, so this is shorter than [`SHUTDOWN_PER_ACTOR`].
const STALL: Duration = Duration::from_millis(4_500);

type Actor = Arc<dyn AnySlot>;

/// A part of the system directly under its root.
enum Part {
    Actor(Actor),
    Tree(SupervisorRef),
}

/// An actor that awaits the shutdown in one of its own hooks. It cannot stop before that hook
/// returns.
struct Caller {
    /// The id of the highest actor above it, or its own.
    top: u64,
    cell: ActorCell,
    /// Ends the wait, with the report so far.
    turn: oneshot::Sender<ShutdownReport>,
}

impl Caller {
    /// Returns whether the caller is `part` or one of its descendants.
    fn is_under(&self, part: &Part) -> bool {
        match part {
            Part::Actor(actor) => actor.head().id == self.top,
            Part::Tree(tree) => successors(Some(self.cell.clone()), ActorCell::try_get_supervisor)
                .any(|above| above == tree.cell()),
        }
    }
}

impl System {
    /// Drains and stops all actors, the youngest first, and returns by `deadline`. The report names
    /// everything that was lost.
    ///
    /// A runtime of modules first finishes its requests, jobs and events, within 70 % of `deadline`, and runs
    /// its hooks. The steps below share the rest. In a module's own handler or task, this method returns
    /// an empty report at once.
    ///
    /// Each actor handles the messages in its mailbox, so an older actor gets what a younger one
    /// sends in its last hook. Actors of one type that were started in a row stop one by one while
    /// `deadline` leaves time for that, and then together. From 64 such actors, that time is at most 100 ms.
    /// Types that were started in turns stop type by type, if each has at least 64 actors. A supervision
    /// tree stops in its own order, and has all the remaining time. One that is still starting stops
    /// last, or is killed if its start takes another [`SHUTDOWN_PER_ACTOR`].
    ///
    /// Drains end after three quarters of `deadline`, so that the last hooks still run. Long calls and
    /// piped work can use about the first half. From then on, an actor is killed if it has neither
    /// taken a message nor ended within [`SHUTDOWN_PER_ACTOR`], so that older ones still have time. With
    /// `Duration::MAX`, that rule applies at once. The turns of durable actors can use 70 % of `deadline`.
    ///
    /// All actors are killed at the deadline. Killed actors that block their threads can delay the return by 200 ms.
    ///
    /// The shutdown continues if the wait is cancelled.
    ///
    /// An actor can await the shutdown in one of its own hooks. The wait then ends when it is the
    /// turn of that actor, or of its supervision tree, to stop, and the report covers the actors
    /// that were stopped before. The hook then has the time of any long call. Older actors stop
    /// only later, so do not end the process in the hook: end it in `main`, after
    /// [`stopped`](Self::stopped).
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        let ending = self.begin_end(deadline);
        if !ending.has_work() {
            self.begin_stopping(deadline);
        } else if self.is_called_by_staged() {
            task::spawn(self.clone().stop_all(ending, deadline, None));
            return ShutdownReport::default();
        }
        let (turn, its_turn) = oneshot::channel();
        let top = hooks::with(|current| current.slot.head().top());
        let caller = self.calling_actor().zip(top).map(|(cell, top)| Caller { top, cell, turn });
        let work = task::spawn(self.clone().stop_all(ending, deadline, caller));
        tokio::select! {
            biased;
            report = work => report.unwrap_or_default(),
            Ok(report) = its_turn => report,
        }
    }

    /// Waits for a [signal](crate::Signal::next), then shuts down within `deadline`. A second signal kills
    /// all actors that are still running.
    ///
    /// Also returns if the system is shut down in another way, with the report of that shutdown.
    ///
    /// ```no_run
    /// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use umbel::System;
    ///
    /// let system = System::new("orders");
    /// // ... start what there is to run ...
    /// let report = system.shutdown_on_signal(Duration::from_secs(10)).await?;
    /// println!("{report}");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns an error if the operating system refuses to install a signal handler. Nothing is
    /// stopped then.
    pub async fn shutdown_on_signal(&self, deadline: Duration) -> io::Result<ShutdownReport> {
        let signal = tokio::select! {
            signal = self.ending_signal() => signal?,
            report = self.final_report() => return Ok(report),
        };
        tracing::info!(target: "umbel", system = self.name(), %signal, ?deadline, "shutting down");
        let report = tokio::select! {
            biased;
            report = async { self.shutdown(self.announce_end(signal, deadline).await).await } => report,
            _ = self.ending_signal() => self.shutdown(Duration::ZERO).await,
        };
        Ok(ShutdownReport { signal: Some(signal), ..report })
    }

    fn begin_stopping(&self, deadline: Duration) {
        self.inner.grace.get_or_init(|| Grace::of_shutdown(deadline));
        self.inner.jobs_end.get_or_init(|| after(Self::time_for_jobs(deadline)));
        self.inner.stopping.store(true, Ordering::Release);
    }

    fn stop_all(
        self,
        ending: Ending,
        deadline: Duration,
        caller: Option<Caller>,
    ) -> BoxFuture<'static, ShutdownReport> {
        Box::pin(async move {
            let deadline = if ending.has_work() { ending.finish_work().await } else { deadline };
            self.begin_stopping(deadline);
            let (drains_end, end) = (after(time_to_drain(deadline)), after(deadline));
            let hurry = async {
                sleep_until(drains_end).await;
                self.end_drains();
                std::future::pending().await
            };
            let mut report = tokio::select! {
                biased;
                report = hurry => report,
                report = self.stop_in_turns(drains_end, end, caller) => report,
            };
            self.root().stop(None);
            let _ = self.root().wait(None).await;
            let left: Vec<_> = self.running().slots().cloned().collect();
            let _ = timeout(KILL_TAKES, async {
                for actor in left {
                    actor.until_vacant().await;
                }
            })
            .await;
            self.inner.losses.lock().add_to(&mut report);
            ending.finish(&mut report).await;
            if !report.is_clean() {
                let report = report.summary();
                let first_message = self.inner.losses.lock().first_message.clone();
                tracing::warn!(target: "umbel", system = self.name(), %report, first_message, "the shutdown lost work");
            }
            self.inner.topics.close();
            self.inner.rooms.stop();
            self.inner.stopped.send_replace(true);
            report
        })
    }

    /// Makes all actors that drain, now or later, stop after their current message.
    fn end_drains(&self) {
        self.inner.is_hurried.store(true, Ordering::SeqCst);
        let all: Vec<_> = self.running().slots().filter_map(|it| it.any_incarnation()).collect();
        let draining = all.iter().filter(|it| it.lifecycle().state().phase() >= Phase::Draining);
        draining.for_each(|incarnation| incarnation.request(Request::Stop));
    }

    async fn stop_in_turns(
        &self,
        drains_end: Instant,
        end: Instant,
        mut caller: Option<Caller>,
    ) -> ShutdownReport {
        let mut report = ShutdownReport::default();
        let is_top_level = |actor: &&Actor| matches!(actor.head().place, Place::TopLevel);
        let mut actors: Vec<_> = self.running().slots().filter(is_top_level).cloned().collect();
        let mut seen = BTreeSet::new();
        // No actor can start any more, but a tree may have been starting: repeat until there is none.
        loop {
            let trees: Vec<_> = self.inner.supervisors.lock().running().cloned().collect();
            let trees = trees.into_iter().filter(|(_, tree)| seen.insert(tree.cell().get_id()));
            let parts = youngest_first(trees, std::mem::take(&mut actors));
            if parts.is_empty() && !self.await_tree_starts(end, &mut report).await {
                return report;
            }
            let kind = |part: &Part| part.actor().map(|actor| actor.head().kind);
            for turn in turns(&parts.iter().map(kind).collect::<Vec<_>>()) {
                let turn = turn.iter().map(|place| &parts[*place]);
                if let Some(caller) =
                    caller.take_if(|it| turn.clone().any(|part| it.is_under(part)))
                {
                    // The caller may have stopped waiting.
                    let _ = caller.turn.send(report.clone());
                }
                match turn.clone().next() {
                    Some(Part::Tree(tree)) => stop_tree(tree, end, &mut report).await,
                    _ => {
                        let actors: Vec<_> = turn.filter_map(Part::actor).cloned().collect();
                        let now = Instant::now();
                        let pace = Pace::new(actors.len(), end - now, drains_end - now);
                        stop_actors(actors, pace, end, &mut report).await;
                    }
                }
            }
        }
    }

    /// Waits for the trees that are starting, and kills the late ones. Returns whether any may have
    /// started.
    async fn await_tree_starts(&self, end: Instant, report: &mut ShutdownReport) -> bool {
        let starts = &self.inner.tree_starts;
        if starts.is_closed() || *starts.borrow() {
            starts.send_replace(true);
            return false;
        }
        if timeout_at(end.min(after(SHUTDOWN_PER_ACTOR)), starts.closed()).await.is_err() {
            report.unasked += starts.receiver_count();
            starts.send_replace(true);
        }
        true
    }

    /// Returns the cell of the actor in whose hook the caller runs, if it belongs to this system. An
    /// actor without a cell has that of its nearest ancestor, or of the system's root. The caller
    /// must not wait for the end of that actor.
    #[doc(hidden)]
    #[must_use]
    pub fn calling_actor(&self) -> Option<ActorCell> {
        hooks::with(|current| {
            Arc::ptr_eq(&current.system.inner, &self.inner).then(|| current.cell().clone())
        })?
    }

    /// Returns an error if a shutdown has started.
    pub(crate) fn check_running(&self) -> Result<(), SpawnError> {
        if self.is_stopping() {
            Err(SpawnError::ShuttingDown(self.inner.name.clone()))
        } else {
            Ok(())
        }
    }

    /// Returns the grace period of the shutdown, if one has started.
    pub(crate) fn grace(&self) -> Option<Grace> {
        self.inner
            .grace
            .get()
            .copied()
            .or_else(|| self.is_ending().then(|| self.inner.stages.grace())?)
    }

    /// Returns the part of a deadline that the turns of durable actors can use.
    ///
    /// It ends before the drains do, so that older actors still empty their mailboxes. A short deadline gives up to 4 s.
    #[doc(hidden)]
    #[must_use]
    pub fn time_for_jobs(deadline: Duration) -> Duration {
        (deadline / 10 * 7).max((deadline / 10 * 8).min(Duration::from_secs(4)))
    }

    /// Returns the end of that time, if a shutdown has started.
    #[doc(hidden)]
    #[must_use]
    pub fn jobs_end(&self) -> Option<Instant> {
        self.inner.jobs_end.get().copied()
    }

    /// Returns whether a shutdown has no time left for drains.
    pub(crate) fn is_hurried(&self) -> bool {
        self.inner.is_hurried.load(Ordering::SeqCst)
    }

    /// Adds a loss to the report, if a shutdown has started.
    pub(crate) fn record_loss(&self, record: impl FnOnce(&mut Losses)) {
        if self.grace().is_some() {
            record(&mut self.inner.losses.lock());
        }
    }

    /// Returns whether a shutdown has started. Only children of running actors can be started then.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.inner.stopping.load(Ordering::Acquire)
    }

    /// Returns whether the system has been shut down.
    pub(crate) fn has_stopped(&self) -> bool {
        *self.inner.stopped.borrow()
    }

    /// Waits until the system has been shut down.
    pub async fn stopped(&self) {
        let mut stopped = self.inner.stopped.subscribe();
        // The wait cannot fail, because `self` holds the sender.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}

impl Part {
    fn actor(&self) -> Option<&Actor> {
        match self {
            Self::Actor(actor) => Some(actor),
            Self::Tree(_) => None,
        }
    }
}

/// Sorts actors and trees. Each tree comes with the id of the first actor that is younger, and the
/// oldest comes first.
fn youngest_first(
    trees: impl Iterator<Item = (u64, SupervisorRef)>,
    actors: Vec<Actor>,
) -> Vec<Part> {
    let trees = trees.enumerate().map(|(place, (next, tree))| ((next, place), Part::Tree(tree)));
    let actors = actors.into_iter().map(|it| ((it.head().id, usize::MAX), Part::Actor(it)));
    let mut parts: Vec<_> = trees.chain(actors).collect();
    parts.sort_unstable_by_key(|(age, _)| Reverse(*age));
    parts.into_iter().map(|(_, part)| part).collect()
}

async fn stop_tree(tree: &SupervisorRef, end: Instant, report: &mut ShutdownReport) {
    let stopped = tree.stop_within(end.saturating_duration_since(Instant::now())).await;
    report.stopped += usize::from(stopped.is_clean());
    report.killed.extend(stopped.overdue.iter().map(ToString::to_string));
    report.unasked += stopped.unasked;
}

/// Drains the actors of one turn, and kills those that do not stop in time.
async fn stop_actors(
    mut actors: Vec<Actor>,
    pace: Pace,
    end: Instant,
    report: &mut ShutdownReport,
) {
    let is_left = |actor: &Actor| !actor.head().is_gone();
    let (all, is_in_time) = (actors.len(), Instant::now() < end);
    if is_in_time {
        let _ = timeout_at(end, drain(&actors, pace)).await;
    }
    actors.retain(is_left);
    report.stopped += all - actors.len();
    actors.iter().for_each(|actor| actor.dismiss(Request::Kill));
    if !is_in_time {
        report.unasked += actors.len();
    } else if !actors.is_empty() {
        report.killed.extend(actors.iter().map(|actor| actor.head().to_string()));
        // A kill takes effect at the actor's next await point, which it may never reach.
        let _ = timeout_at(end.min(after(KILL_TAKES)), all_gone(&actors)).await;
    }
}

/// Drains actors one by one until one is too slow, and then the rest together. Returns when all have
/// stopped, or no longer make progress.
async fn drain(actors: &[Actor], pace: Pace) {
    let began = Instant::now();
    for (place, actor) in actors.iter().enumerate() {
        let left = &actors[place..];
        let (youngest, older) = left.split_at(1);
        let ended =
            |extra, patience| while_draining(youngest, extra, patience, all_gone(youngest), || ());
        let wait = pace.wait(began.elapsed(), left.len());
        let mut own_time = pin!(maybe_done(ended(actor.head().extra_time(), SHUTDOWN_PER_ACTOR)));
        actor.dismiss(Request::Drain);
        if !wait.is_zero() {
            tokio::select! {
                biased;
                () = &mut own_time => {}
                _ = timeout(wait, ended(Duration::ZERO, STALL)) => {}
            }
            if actor.head().is_gone() {
                continue;
            }
        }
        if !older.is_empty() {
            tracing::info!(
                target: "umbel", actor = %actor.head(), older = older.len(),
                "the shutdown has no time to stop these actors one by one, so they stop together"
            );
        }
        older.iter().for_each(|actor| actor.dismiss(Request::Drain));
        join(
            own_time,
            while_draining(
                left,
                actor.head().extra_time(),
                SHUTDOWN_PER_ACTOR,
                all_gone(older),
                || (),
            ),
        )
        .await;
        return;
    }
}

async fn all_gone(actors: &[Actor]) {
    for actor in actors {
        actor.head().until(SlotHead::is_gone).await;
    }
}
