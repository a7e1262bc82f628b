//! The count of an incarnation's piped work, for which a drain can wait.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use tokio::time::Instant;

use super::{AnyIncarnation, Grace, Lifecycle};

/// The kind of piped work.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Work {
    /// The rest of the work for an accepted message.
    #[default]
    Job,
    /// Work that may last as long as the actor, such as the wait for a connection to close.
    Background,
}

/// The piped work whose results are not in the mailbox yet.
#[derive(Default)]
pub(super) struct Piped {
    /// By the kind of the work.
    running: [usize; 2],
    /// True if the drain also waits for background work.
    awaits_background: bool,
    drain: Option<Waker>,
    deadline: Option<Instant>,
}

/// A guard that counts one piece of work.
pub(crate) struct WorkGuard(Arc<dyn AnyIncarnation>, Work);

impl Lifecycle {
    pub(crate) fn has_jobs(&self) -> bool {
        self.read(|it| it.piped.running[Work::Job as usize] > 0)
    }

    pub(crate) fn awaits_background(&self) -> bool {
        self.read(|it| it.piped.awaits_background)
    }

    /// Returns the time from which the drain takes no more results. The first call fixes it.
    pub(crate) fn work_deadline(&self, grace: Grace) -> Instant {
        self.change(|it| *it.piped.deadline.get_or_insert_with(|| grace.work_deadline()))
    }

    /// Waits for all jobs. Stashed messages may need the result of background work, too.
    pub(crate) fn poll_piped(&self, cx: &Context<'_>, has_stash: bool) -> Poll<()> {
        let mut inner = self.inner.lock();
        let Some(piped) = inner.dependents.as_mut().map(|it| &mut it.piped) else {
            return Poll::Ready(());
        };
        let [jobs, background] = piped.running;
        piped.awaits_background = has_stash && background > 0;
        if jobs == 0 && !piped.awaits_background {
            return Poll::Ready(());
        }
        piped.drain = Some(cx.waker().clone());
        drop(inner);
        if has_stash {
            self.changed.notify_waiters();
        }
        Poll::Pending
    }
}

impl WorkGuard {
    pub(crate) fn new(owner: Arc<dyn AnyIncarnation>, work: Work) -> Self {
        owner.lifecycle().change(|it| it.piped.running[work as usize] += 1);
        Self(owner, work)
    }
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        let drain = self.0.lifecycle().change(|it| {
            it.piped.running[self.1 as usize] -= 1;
            it.piped.drain.take()
        });
        if let Some(drain) = drain {
            drain.wake();
        }
    }
}
