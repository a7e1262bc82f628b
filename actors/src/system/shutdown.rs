//! The shutdown of a system.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ractor::ActorCell;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::System;
use crate::hooks;
use crate::signal::Signal;

/// The outcome of a shutdown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShutdownReport {
    /// Number of actors and supervision trees directly under the system's root that stopped when
    /// asked. A tree counts as one.
    pub stopped: usize,
    /// Actors that did not stop in time and were killed. An actor is named by its address, a child
    /// of a tree by its path of names, joined by `/`.
    pub killed: Vec<String>,
    /// Number of actors that were killed without being asked to stop, because the deadline had
    /// passed.
    pub unasked: usize,
    /// The signal that started the shutdown, if any.
    pub signal: Option<Signal>,
}

impl ShutdownReport {
    /// Returns whether every actor stopped without being killed.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.killed.is_empty() && self.unasked == 0
    }
}

impl fmt::Display for ShutdownReport {
    /// Formats the report as a single line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} stopped", self.stopped)?;
        if !self.killed.is_empty() {
            write!(f, "; killed because they did not stop in time: {}", self.killed.join(", "))?;
        }
        if self.unasked > 0 {
            write!(f, "; {} killed before it was their turn", self.unasked)?;
        }
        Ok(())
    }
}

/// The time that an actor without a supervisor has to stop during a shutdown: OTP's default for a
/// worker.
pub const SHUTDOWN_PER_ACTOR: Duration = Duration::from_secs(5);

/// Maximum time to wait for a killed actor, which may be in a loop that never awaits.
const KILL_TAKES: Duration = Duration::from_millis(200);

/// An actor that awaits the shutdown in one of its own hooks. It cannot stop before that hook
/// returns.
struct Caller {
    actor: ActorCell,
    /// Ends the wait, with the report so far.
    turn: oneshot::Sender<ShutdownReport>,
}

impl Caller {
    /// Returns whether the caller is `actor` or one of its descendants.
    fn is_under(&self, actor: &ActorCell) -> bool {
        std::iter::successors(Some(self.actor.clone()), ActorCell::try_get_supervisor)
            .any(|above| above == *actor)
    }
}

impl System {
    /// Stops all actors, the youngest first, and returns by `deadline`.
    ///
    /// Each actor has [`SHUTDOWN_PER_ACTOR`] to stop, and a supervision tree has all the remaining
    /// time. Actors that are still running then are killed. Actors are stopped one after the other,
    /// those under a supervisor in its order. If several may hang, choose a deadline of more than
    /// [`SHUTDOWN_PER_ACTOR`] for each. Each killed actor that blocks its thread can delay the return
    /// by 200 ms.
    ///
    /// The shutdown continues if the wait is cancelled.
    ///
    /// An actor can await the shutdown in one of its own hooks. The wait then ends when it is the
    /// turn of that actor, or of its supervision tree, to stop, and the report covers the actors
    /// that were stopped before. The hook has [`SHUTDOWN_PER_ACTOR`] to return, after which
    /// `post_stop` runs. Older actors stop only later, so do not end the process in the hook: end
    /// it in `main`, after [`stopped`](Self::stopped).
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        self.inner.stopping.store(true, Ordering::Release);
        let (turn, its_turn) = oneshot::channel();
        let caller = self.calling_actor().map(|actor| Caller { actor, turn });
        let work = tokio::spawn(self.clone().stop_all(Instant::now() + deadline, caller));
        tokio::select! {
            biased;
            report = work => report.unwrap_or_default(),
            Ok(report) = its_turn => report,
        }
    }

    /// Waits for a [signal](Signal::next), then shuts down within `deadline`. A second signal kills
    /// all actors that are still running.
    ///
    /// Also returns if the system is shut down in another way.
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
            signal = Signal::next() => signal?,
            () = self.stopped() => return Ok(ShutdownReport::default()),
        };
        tracing::info!(target: "umbel", system = self.name(), %signal, ?deadline, "shutting down");
        let report = tokio::select! {
            biased;
            report = self.shutdown(deadline) => report,
            _ = Signal::next() => self.shutdown(Duration::ZERO).await,
        };
        Ok(ShutdownReport { signal: Some(signal), ..report })
    }

    async fn stop_all(self, end: Instant, mut caller: Option<Caller>) -> ShutdownReport {
        let mut report = ShutdownReport::default();
        let mut killed = BTreeSet::new();
        loop {
            // A child may have been starting when the flag was set, so repeat until there is none.
            let mut children = self.top_level();
            children.retain(|child| !killed.contains(&child.get_id()));
            if children.is_empty() {
                break;
            }
            children.sort_by_key(|child| std::cmp::Reverse(child.get_id()));
            for child in children {
                killed.insert(child.get_id());
                if let Some(caller) = caller.take_if(|caller| caller.is_under(&child)) {
                    // The caller may have stopped waiting.
                    let _ = caller.turn.send(report.clone());
                }
                self.stop_child(child, end, &mut report).await;
            }
        }
        self.inner.root.stop(None);
        let _ = self.inner.root.wait(None).await;
        self.inner.stopped.send_replace(true);
        report
    }

    async fn stop_child(&self, child: ActorCell, end: Instant, report: &mut ShutdownReport) {
        let id = child.get_id();
        let tree = self.inner.supervisors.lock().get(id).cloned();
        if let Some(tree) = tree {
            let stopped = tree.stop_within(end.saturating_duration_since(Instant::now())).await;
            report.stopped += usize::from(stopped.is_clean());
            report.killed.extend(stopped.overdue.iter().map(ToString::to_string));
            report.unasked += stopped.unasked;
            return;
        }
        let in_turn = Instant::now() < end;
        child.stop(None);
        if timeout_at(end.min(Instant::now() + SHUTDOWN_PER_ACTOR), child.wait(None)).await.is_ok()
        {
            report.stopped += 1;
            return;
        }
        if in_turn {
            report.killed.push(self.name_of(id));
        } else {
            report.unasked += 1;
        }
        child.kill();
        // A kill takes effect at the actor's next await point, which it may never reach.
        let _ = child.wait(Some(KILL_TAKES)).await;
    }

    /// Returns the name of a running actor. It searches all of them, so calling it for each would
    /// make a shutdown quadratic.
    fn name_of(&self, actor: ractor::ActorId) -> String {
        let running = self.inner.running.lock();
        let found = running.name_of(actor);
        found.map_or_else(|| actor.to_string(), |(id, label)| format!("{label}/{id}"))
    }

    /// Returns the actor in whose hook the caller runs, if it belongs to this system. The caller
    /// must not wait for the end of that actor.
    #[doc(hidden)]
    #[must_use]
    pub fn calling_actor(&self) -> Option<ActorCell> {
        let (actor, system) = hooks::running_actor()?;
        Arc::ptr_eq(&system.inner, &self.inner).then_some(actor)
    }

    /// Returns whether a shutdown has started. No new actor can be started then.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.inner.stopping.load(Ordering::Acquire)
    }

    /// Waits until the system has been shut down.
    pub async fn stopped(&self) {
        let mut stopped = self.inner.stopped.subscribe();
        // The wait cannot fail, because `self` holds the sender.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}
