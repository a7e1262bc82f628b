//! The children and the tasks that end with an incarnation.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::CatchUnwind;
use pin_project_lite::pin_project;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};
use umbel_supervision::__private::{contained, time_to_drain};

use super::cycles::Awaited;
use super::piped::Piped;
use super::{AnyIncarnation, Event, Lifecycle, Request};
use crate::address::AddressKey;
use crate::address::slot::{AnySlot, while_draining};
use crate::lifecycle::current::Current;
use crate::lifecycle::hooks;
use crate::live::Origin;

/// Time that the children of an actor have to stop, from the last message that one of them has taken.
/// A [grace period](super::Grace) extends it.
const STOP_WITHIN: Duration = Duration::from_secs(4);

/// The number of a task, after the actor that it watches, if it is a watch.
type TaskKey = (Option<AddressKey>, u64);

/// The children and the tasks of an incarnation. Each removes itself when it has ended.
#[derive(Default)]
pub(super) struct Dependents {
    children: BTreeMap<u64, Arc<dyn AnySlot>>,
    /// A task has no handle while it is being spawned, or if it is a thread.
    tasks: BTreeMap<TaskKey, Option<AbortHandle>>,
    tasks_spawned: u64,
    pub(super) piped: Piped,
    pub(super) origin: Option<Arc<Origin>>,
    /// The waits of the running hook.
    pub(super) awaited: Vec<Awaited>,
    /// The number of start hooks that wait for room in this mailbox, directly or through others.
    pub(super) starts_waiting: usize,
    /// True if the children are the workers of a pool.
    pub(super) is_pool: bool,
    /// True if a cycle of waits was logged.
    pub(super) has_warned: bool,
}

/// A task or a thread of an incarnation, which does not end before this guard is dropped.
pub(crate) struct TaskGuard {
    owner: Arc<dyn AnyIncarnation>,
    key: TaskKey,
}

impl Lifecycle {
    /// Changes the dependents. No code of the user may run in `change`.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut Dependents) -> R) -> R {
        change(self.inner.lock().dependents.get_or_insert_default())
    }

    /// Reads the dependents. Returns the default if there never were any.
    pub(super) fn read<R: Default>(&self, read: impl FnOnce(&Dependents) -> R) -> R {
        self.inner.lock().dependents.as_deref().map(read).unwrap_or_default()
    }

    pub(crate) fn add_child(&self, child: Arc<dyn AnySlot>) {
        self.change(|it| it.children.insert(child.head().id, child));
    }

    pub(crate) fn remove_child(&self, id: u64) {
        let (_child, was_last) =
            self.change(|it| (it.children.remove(&id), it.children.is_empty()));
        if was_last {
            self.changed.notify_waiters();
        }
    }

    pub(crate) fn has_children(&self) -> bool {
        self.read(|it| !it.children.is_empty())
    }

    pub(crate) fn has_no_dependents(&self) -> bool {
        !self.has_dependents()
    }

    pub(crate) fn has_dependents(&self) -> bool {
        self.read(|it| !it.children.is_empty() || !it.tasks.is_empty())
    }

    /// Returns the children, the youngest first.
    pub(super) fn children(&self) -> Vec<Arc<dyn AnySlot>> {
        self.read(|it| it.children.values().rev().cloned().collect())
    }

    /// Asks all children to end, and returns them.
    pub(crate) fn dismiss_children(&self, request: Request) -> Vec<Arc<dyn AnySlot>> {
        let children = self.children();
        children.iter().for_each(|child| child.dismiss(request));
        children
    }

    /// Stops all children together, and waits for their ends. They drain their mailboxes, unless
    /// this incarnation was asked to stop without that. Late ones are killed.
    pub(crate) async fn stop_children(&self) {
        let mut begun = Instant::now();
        let is_hurried = |it: &Self| it.state().has(Event::Asked(Request::Stop));
        if !is_hurried(self) {
            let children = self.dismiss_children(Request::Drain);
            let is_over = |it: &Self| !it.has_children() || is_hurried(it);
            // A drain has no deadline, until a supervisor, a parent or the system waits for it.
            self.until(|it| is_over(it) || it.state().has(Event::Dismissed)).await;
            let drained = self.until(is_over);
            // Their progress is also this actor's, for which another one may be waiting.
            let on_progress = || {
                self.progress.end();
                self.progress.begin();
            };
            let extra = children.first().map_or(Duration::ZERO, |it| it.head().extra_time());
            begun =
                while_draining(&children, extra, time_to_drain(STOP_WITHIN), drained, on_progress)
                    .await;
            // A stop ends the grace period.
            begun = begun.min(Instant::now());
        }
        self.dismiss_children(Request::Stop);
        let _ = timeout_at(begun + STOP_WITHIN, self.until(|it| !it.has_children())).await;
        for child in self.dismiss_children(Request::Kill) {
            let child = child.head();
            tracing::warn!(target: "umbel", actor = %child, "killed a child: it did not stop in time");
            child.record_loss(|losses| losses.add_killed(child));
        }
        self.until(|it| !it.has_children()).await;
    }

    /// Kills all children and cancels all tasks. Returns whether there are any to wait for.
    pub(crate) fn end_dependents(&self) -> bool {
        if !self.has_dependents() {
            return false;
        }
        self.dismiss_children(Request::Kill);
        let tasks: Vec<_> = self.read(|it| it.tasks.values().flatten().cloned().collect());
        tasks.iter().for_each(AbortHandle::abort);
        true
    }

    /// Cancels the tasks that watch an actor.
    pub(crate) fn unwatch(&self, watched: AddressKey) {
        let keys = (Some(watched.clone()), 0)..=(Some(watched), u64::MAX);
        let tasks: Vec<_> =
            self.read(|it| it.tasks.range(keys).filter_map(|(_, task)| task.clone()).collect());
        tasks.iter().for_each(AbortHandle::abort);
    }
}

impl TaskGuard {
    /// Adds a task to an incarnation. `watched` is the actor that it watches, if it is a watch.
    pub(crate) fn new(owner: Arc<dyn AnyIncarnation>, watched: Option<AddressKey>) -> Self {
        let key = owner.lifecycle().change(|it| {
            it.tasks_spawned += 1;
            it.tasks.insert((watched.clone(), it.tasks_spawned), None);
            (watched, it.tasks_spawned)
        });
        Self { owner, key }
    }

    /// Runs `work` as this task. If it panics, the incarnation fails.
    pub(crate) fn spawn(self, work: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let (owner, key) = (self.owner.clone(), self.key.clone());
        let work = AssertUnwindSafe(work).catch_unwind();
        let current = Current::Task(owner.clone());
        owner.lifecycle().polls.has_tasks.store(true, Ordering::Relaxed);
        let task =
            hooks::spawn_under_lease(Box::pin(Task { work, current, guard: self })).abort_handle();
        // The task may have ended already.
        owner.lifecycle().change(|it| it.tasks.get_mut(&key).map(|it| it.replace(task.clone())));
        task
    }
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let owner = self.owner.lifecycle();
        let (_task, was_last) =
            owner.change(|it| (it.tasks.remove(&self.key), it.tasks.is_empty()));
        if was_last {
            owner.changed.notify_waiters();
        }
    }
}

pin_project! {
    /// The future of a task. The work is dropped before the guard.
    struct Task<F> {
        #[pin]
        work: CatchUnwind<AssertUnwindSafe<F>>,
        current: Current,
        guard: TaskGuard,
    }
}

impl<F: Future<Output = ()>> Future for Task<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        let _poll = this.guard.owner.lifecycle().begin_task_poll();
        if let Err(panic) = ready!(this.current.enter(|| this.work.poll(cx))) {
            let text = contained::panic_text(panic);
            this.guard.owner.fail(format!("a task of the actor panicked: {text}"));
        }
        Poll::Ready(())
    }
}
