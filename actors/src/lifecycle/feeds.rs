//! The polls of an incarnation, as its feeds need to know them.
//!
//! A poll that fails drops its senders before its host can record the failure. So a feed completes only after
//! the polls that were running at its end. The [`Origin`] lists them, but exists only from the first feed on.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU16};

use super::{AnyIncarnation, Inner, Lifecycle};
use crate::live::Origin;

/// The running polls that have begun without an origin. They need no lock.
#[derive(Default)]
pub(super) struct EarlyPolls {
    has_origin: AtomicBool,
    /// True once the incarnation has spawned a task, which may create the origin on another thread.
    pub(super) has_tasks: AtomicBool,
    of_hook: AtomicBool,
    /// At most one for each thread.
    of_tasks: AtomicU16,
}

/// A guard around one poll. The host must record a failure of the poll before it drops this.
#[must_use]
pub(crate) struct PollGuard<'a> {
    lifecycle: &'a Lifecycle,
    kind: Kind,
}

enum Kind {
    EarlyHook,
    EarlyTask,
    Listed(u64),
}

impl Lifecycle {
    /// Records that the host polls a hook.
    #[inline]
    pub(crate) fn begin_hook_poll(&self) -> PollGuard<'_> {
        self.begin_poll(|| {
            self.polls.of_hook.store(true, Relaxed);
            Kind::EarlyHook
        })
    }

    /// Records that the host polls a task.
    pub(super) fn begin_task_poll(&self) -> PollGuard<'_> {
        self.begin_poll(|| {
            self.polls.of_tasks.fetch_add(1, Relaxed);
            Kind::EarlyTask
        })
    }

    /// Returns the number of running polls that the origin does not list.
    ///
    /// The start of a poll can be `Relaxed`: a reader that has seen it drop a sender also sees its start.
    pub(crate) fn early_polls(&self) -> usize {
        usize::from(self.polls.of_hook.load(SeqCst)) + usize::from(self.polls.of_tasks.load(SeqCst))
    }

    pub(crate) fn interrupt_feeds(&self) {
        self.with_origin(Origin::end);
    }

    #[inline]
    fn begin_poll(&self, begin_early: impl FnOnce() -> Kind) -> PollGuard<'_> {
        let kind = self.with_origin(Origin::begin_poll).map_or_else(begin_early, Kind::Listed);
        PollGuard { lifecycle: self, kind }
    }

    #[inline]
    fn with_origin<R>(&self, work: impl FnOnce(&Origin) -> R) -> Option<R> {
        self.polls.has_origin.load(SeqCst).then(|| self.with_existing_origin(work))?
    }

    #[cold]
    fn with_existing_origin<R>(&self, work: impl FnOnce(&Origin) -> R) -> Option<R> {
        self.existing_origin().map(|origin| work(&origin))
    }

    #[cold]
    pub(crate) fn existing_origin(&self) -> Option<Arc<Origin>> {
        self.read(|it| it.origin.clone())
    }
}

impl dyn AnyIncarnation {
    /// Returns the origin of the incarnation's feeds. It ends as soon as the exit is known.
    pub(crate) fn origin(self: Arc<Self>) -> Arc<Origin> {
        let lifecycle = self.lifecycle();
        let Inner { exit, dependents, .. } = &mut *lifecycle.inner.lock();
        let origin = dependents.get_or_insert_default().origin.get_or_insert_with(|| {
            let origin = Origin::of_actor(Arc::downgrade(&self));
            if exit.is_some() {
                origin.end();
            }
            lifecycle.polls.has_origin.store(true, SeqCst);
            Arc::new(origin)
        });
        origin.clone()
    }
}

impl Drop for PollGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        let polls = &self.lifecycle.polls;
        let mut number = None;
        // With `SeqCst`, either a reader sees this end, or this thread sees the new origin and wakes that reader.
        match self.kind {
            Kind::EarlyHook if polls.has_tasks.load(Relaxed) => polls.of_hook.store(false, SeqCst),
            // Without a task, only this poll can have created the origin.
            Kind::EarlyHook => polls.of_hook.store(false, Release),
            Kind::EarlyTask => _ = polls.of_tasks.fetch_sub(1, SeqCst),
            Kind::Listed(listed) => number = Some(listed),
        }
        self.lifecycle.with_origin(|origin| origin.end_poll(number));
    }
}
