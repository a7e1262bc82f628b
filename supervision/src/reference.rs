use std::{collections::VecDeque, fmt, sync::Arc, time::Duration};

use ractor::ActorCell;
use tokio::{
    sync::{broadcast, oneshot},
    time::{Instant, timeout, timeout_at},
};

use crate::{
    ChildCount, ChildError, ChildSnapshot, ChildSpec, Event, EventStream, StopReport,
    SupervisorGone, SupervisorSnapshot,
    contained::Contained,
    inspect::{Incident, Incidents, Outline},
    shell::{Ancestors, Overdue, Request},
};

/// A reference to a running supervisor. It is cheap to clone, and dropping it does not stop the
/// supervisor.
///
/// A reference belongs to one incarnation. After the restart of a nested supervisor, get a new one
/// from [`supervisor`](Self::supervisor).
#[derive(Clone)]
pub struct SupervisorRef {
    name: Arc<str>,
    path: Arc<str>,
    actor: ActorCell,
    events: broadcast::WeakSender<Event>,
    overdue: Overdue,
    incidents: Incidents,
}

/// Maximum time for the snapshot that is taken at the deadline, before the tree is killed.
const FINAL_SNAPSHOT_TIMEOUT: Duration = Duration::from_millis(100);

/// Maximum time to wait for a killed supervisor, which may be busy and not reach an `await`.
const KILL_TIMEOUT: Duration = Duration::from_millis(200);

/// Maximum time that a snapshot waits for nested supervisors that do not answer.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(1);

impl SupervisorRef {
    pub(crate) fn new(name: Arc<str>, actor: ActorCell, ancestors: &Ancestors) -> Self {
        Self::at(name, ancestors.path.clone(), actor, ancestors)
    }

    pub(crate) fn at(
        name: Arc<str>,
        path: Arc<str>,
        actor: ActorCell,
        ancestors: &Ancestors,
    ) -> Self {
        let (events, overdue) = (ancestors.events.downgrade(), ancestors.overdue.clone());
        Self { name, path, actor, events, overdue, incidents: ancestors.incidents.clone() }
    }

    /// Returns the name of the supervisor.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the actor of the supervisor, to link, watch or kill it. A plain `stop` of this actor
    /// is as graceful as [`stop`](Self::stop), but the supervisor does not answer requests while it
    /// stops.
    pub fn cell(&self) -> ActorCell {
        self.actor.clone()
    }

    /// Stops the supervisor and its children. The children stop in reverse start order, each within
    /// the time of its [`Shutdown`](crate::Shutdown). Returns when all of them have ended.
    ///
    /// If this supervisor has a parent supervisor, call [`terminate_child`](Self::terminate_child)
    /// there instead. To the parent, a stop is a normal end, after which it restarts a permanent
    /// child.
    ///
    /// Do not await this method in a hook of an actor below this supervisor. The hook would wait
    /// for itself until the actor is killed as its [`Shutdown`](crate::Shutdown) says. Spawn a task
    /// for it.
    pub async fn stop(&self) {
        if self.actor.send_message(Request::Stop).is_err() {
            self.actor.stop(None);
        }
        // Without a timeout, `wait` returns only when the actor has ended.
        let _ = self.actor.wait(None).await;
    }

    /// Stops the supervisor like [`stop`](Self::stop), but kills everything that still runs after
    /// `deadline`. The report names the actors that did not stop in time.
    ///
    /// A kill takes effect at an actor's next `await`. This method waits up to 200 ms longer for
    /// that.
    pub async fn stop_within(&self, deadline: Duration) -> StopReport {
        // Discard the entries of earlier stops that had no report.
        self.overdue.take_below(&self.path);
        let mut report = StopReport::default();
        if timeout(deadline, self.stop()).await.is_err() {
            let until = Instant::now() + FINAL_SNAPSHOT_TIMEOUT;
            let looking = self.ask(|reply| Request::Snapshot { deadline: until, reply });
            match timeout_at(until, looking).await {
                Ok(Ok(seen)) => report.add_running(&seen, &self.path),
                _ => report.overdue.push(self.path.clone()),
            }
            self.actor.kill();
            let _ = self.actor.wait(Some(KILL_TIMEOUT)).await;
        }
        let killed = self.overdue.take_below(&self.path);
        report.overdue.splice(0..0, killed);
        report.overdue.dedup();
        report
    }

    /// Removes and returns the paths of the actors that were killed because they did not stop in time.
    #[doc(hidden)]
    #[must_use]
    pub fn take_overdue(&self) -> Vec<Arc<str>> {
        self.overdue.take_below(&self.path)
    }

    /// Returns when the supervisor has ended, for whatever reason.
    pub async fn ended(&self) {
        let _ = self.actor.wait(None).await;
    }

    /// Adds a child as the last one and starts it. Returns when the child is running.
    ///
    /// # Errors
    /// Returns an error if the name is taken, the supervisor is full or stopping, or the child
    /// fails to start. The child is not added then. Dropping the future does not cancel the
    /// request.
    pub async fn start_child<H>(&self, child: ChildSpec<H>) -> Result<ActorCell, ChildError> {
        let spec = Contained::new(Arc::new(child.into_spec()));
        self.ask_child(|reply| Request::StartChild(spec, reply)).await
    }

    /// Stops a child as its [`Shutdown`](crate::Shutdown) says, and returns when it has stopped.
    /// The child stays declared and can be restarted or deleted. If it is temporary, or the
    /// supervisor is dynamic, it is removed. A pending restart of the child is cancelled. A child
    /// that is down stays down.
    ///
    /// Do not await this method in a hook of the same child. The hook would wait for itself until
    /// the child is killed as its [`Shutdown`](crate::Shutdown) says, without its `post_stop`.
    /// Spawn a task for it.
    ///
    /// # Errors
    /// Returns an error if there is no such child.
    pub async fn terminate_child(&self, name: impl Into<Arc<str>>) -> Result<(), ChildError> {
        let name = name.into();
        self.ask_child(|reply| Request::TerminateChild(name, reply)).await
    }

    /// Starts a child that is down, because it was terminated or is transient and ended normally.
    /// Returns when the child is running.
    ///
    /// # Errors
    /// Returns an error if there is no such child, if it is not down, or if it fails to start. In
    /// the last case it stays down.
    pub async fn restart_child(&self, name: impl Into<Arc<str>>) -> Result<ActorCell, ChildError> {
        let name = name.into();
        self.ask_child(|reply| Request::RestartChild(name, reply)).await
    }

    /// Restarts a child, together with the siblings that the [`Strategy`](crate::Strategy) restarts
    /// with it. Returns when the child is running. This restart has no back-off, and does not count
    /// towards the restart limit.
    ///
    /// Do not await this method in a hook of one of these children, as for
    /// [`terminate_child`](Self::terminate_child).
    ///
    /// # Errors
    /// Returns an error if there is no such child, if it is temporary or stopping, or if a group is
    /// being restarted. Nothing has changed then. Also returns one if the child fails to start. The
    /// supervisor handles that as any other failure, so the child does not stay down.
    pub async fn stop_and_start_child(
        &self,
        name: impl Into<Arc<str>>,
    ) -> Result<ActorCell, ChildError> {
        let name = name.into();
        self.ask_child(|reply| Request::StopAndStartChild(name, reply)).await
    }

    /// Removes a child that is down, and drops its declaration.
    ///
    /// # Errors
    /// Returns an error if there is no such child, or if it is not down.
    pub async fn delete_child(&self, name: impl Into<Arc<str>>) -> Result<(), ChildError> {
        let name = name.into();
        self.ask_child(|reply| Request::DeleteChild(name, reply)).await
    }

    /// Returns the direct children in start order.
    ///
    /// # Errors
    /// Returns an error if the supervisor has stopped or is about to.
    pub async fn which_children(&self) -> Result<Vec<ChildSnapshot>, SupervisorGone> {
        self.ask(Request::WhichChildren).await
    }

    /// Returns the number of children by kind, and how many of them are running.
    ///
    /// # Errors
    /// Returns an error if the supervisor has stopped or is about to.
    pub async fn count_children(&self) -> Result<ChildCount, SupervisorGone> {
        Ok(ChildCount::of(&self.which_children().await?))
    }

    /// Returns a snapshot of the whole tree. A nested supervisor that does not answer within a
    /// second appears without its children.
    ///
    /// # Errors
    /// Returns an error if the supervisor has stopped or is about to.
    pub async fn snapshot(&self) -> Result<SupervisorSnapshot, SupervisorGone> {
        let deadline = Instant::now() + SNAPSHOT_TIMEOUT;
        self.ask(|reply| Request::Snapshot { deadline, reply }).await
    }

    /// Returns a reference to the current incarnation of a nested supervisor. Returns `None` if
    /// there is no such child, if it is not a supervisor, or if it is not running.
    ///
    /// # Errors
    /// Returns an error if this supervisor has stopped or is about to.
    pub async fn supervisor(
        &self,
        name: impl Into<Arc<str>>,
    ) -> Result<Option<SupervisorRef>, SupervisorGone> {
        let name = name.into();
        self.ask(|reply| Request::FindSupervisor(name, reply)).await
    }

    /// Returns a stream of the events of this tree from now on. To see its start as well, use
    /// [`Supervisor::events`](crate::Supervisor::events) before it. A slow reader does not block
    /// the supervisor: the stream drops its oldest events and reports their number.
    pub fn events(&self) -> EventStream {
        let events = match self.events.upgrade() {
            Some(events) => events.subscribe(),
            // The tree has ended: return a stream that ends at once.
            None => broadcast::channel(1).1,
        };
        EventStream::new(events, self.path.clone())
    }

    /// Returns this supervisor with at most `children_max` children, among them the one on the
    /// relative path `focus`. Returns `None` if the supervisor has ended.
    #[doc(hidden)]
    pub async fn outline(&self, children_max: usize, focus: &str) -> Option<Outline> {
        self.ask(|reply| Request::Outline(children_max, focus.into(), reply)).await.ok()
    }

    /// Returns the number of failures in the tree since the last call, and the latest of them.
    #[doc(hidden)]
    pub fn take_incidents(&self) -> (u64, VecDeque<Incident>) {
        self.incidents.take()
    }

    async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, SupervisorGone> {
        let gone = || SupervisorGone { supervisor: self.name.clone() };
        let (reply, answer) = oneshot::channel();
        self.actor.send_message(request(reply)).map_err(|_| gone())?;
        tokio::select! {
            biased;
            answer = answer => answer.map_err(|_| gone()),
            // When a supervisor is killed, its state moves to the parent and is dropped there. The
            // sender of `answer` is part of that state, so `answer` alone might report the end
            // late.
            () = self.ended() => Err(gone()),
        }
    }

    async fn ask_child<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<T, ChildError>>) -> Request,
    ) -> Result<T, ChildError> {
        match self.ask(request).await {
            Ok(answer) => answer,
            Err(SupervisorGone { supervisor }) => Err(ChildError::SupervisorGone { supervisor }),
        }
    }
}

impl fmt::Debug for SupervisorRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SupervisorRef")
            .field("path", &self.path)
            .field("actor", &self.actor.get_id())
            .finish()
    }
}
