//! The incarnation of an actor or an entity, as the feeds that it creates see it.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::lifecycle::current::Current;
use crate::lifecycle::{AnyIncarnation, Phase};

/// The incarnation that has created a feed. It distinguishes a complete stream from one whose sender was dropped
/// with that incarnation.
#[derive(Default)]
pub(crate) struct Origin {
    /// `None` for an entity, and for a watched method.
    actor: Option<Weak<dyn AnyIncarnation>>,
    has_ended: AtomicBool,
    ended: Notify,
    polls: Mutex<Polls>,
    poll_returned: Notify,
    feeds: AtomicUsize,
}

/// The polls of the incarnation's hooks and tasks, by their numbers.
#[derive(Default)]
struct Polls {
    latest: u64,
    running: BTreeSet<u64>,
}

/// A guard that counts a feed as open, so that its entity is not passivated.
pub(super) struct OpenFeed(Arc<Origin>);

impl Origin {
    pub(crate) fn of_actor(actor: Weak<dyn AnyIncarnation>) -> Self {
        Self { actor: Some(actor), ..Self::default() }
    }

    /// Returns the origin of the code that runs on this thread.
    pub(super) fn current() -> Option<Arc<Self>> {
        Current::with(|current| match current {
            Current::Hook(hook) => Some(hook.incarnation.clone().origin()),
            Current::Task(owner) => Some(owner.clone().origin()),
            Current::Entity { id, watchers, .. } => Some(watchers.origin(*id)),
            _ => None,
        })
    }

    /// Interrupts the feeds. The host must call this before it drops the state.
    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        self.ended.notify_waiters();
        self.poll_returned.notify_waiters();
    }

    /// Returns whether a feed of this origin is open.
    pub(crate) fn has_feeds(&self) -> bool {
        self.feeds.load(Ordering::Relaxed) > 0
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }

    /// Waits for the end.
    pub(super) async fn ended(&self) {
        let ended = self.ended.notified();
        if !self.has_ended() {
            ended.await;
        }
    }

    /// Waits for the polls that are running now, and returns whether the incarnation goes on. A panic drops
    /// senders before any other code can know of it.
    pub(super) async fn goes_on(&self) -> bool {
        let latest = self.polls.lock().latest;
        loop {
            let returned = self.poll_returned.notified();
            if self.has_ended() || !self.must_wait(latest) {
                break;
            }
            returned.await;
        }
        let is_running = |actor: &Weak<dyn AnyIncarnation>| {
            actor.upgrade().is_some_and(|it| it.lifecycle().state().phase() < Phase::Stopping)
        };
        !self.has_ended() && self.actor.as_ref().is_none_or(is_running)
    }

    /// Returns whether a poll up to `latest` is running. A reader may block its thread, so it never waits for
    /// its own poll alone.
    fn must_wait(&self, latest: u64) -> bool {
        let own = usize::from(self.is_current() && !std::thread::panicking());
        let actor = self.actor.as_ref().and_then(Weak::upgrade);
        let early = actor.map_or(0, |it| it.lifecycle().early_polls());
        let polls = self.polls.lock();
        let has_older = early > 0 || polls.running.first().is_some_and(|oldest| *oldest <= latest);
        has_older && early + polls.running.len() > own
    }

    /// Returns whether this is the origin of the running code. Unlike [`Self::current`], it creates none.
    fn is_current(&self) -> bool {
        let origin = Current::with(|current| match current {
            Current::Hook(hook) => hook.incarnation.lifecycle().existing_origin(),
            Current::Task(owner) => owner.lifecycle().existing_origin(),
            Current::Entity { id, watchers, .. } => watchers.existing_origin(*id),
            _ => None,
        });
        origin.is_some_and(|it| std::ptr::eq(Arc::as_ptr(&it), self))
    }

    /// Records that the host begins a poll, and returns its number.
    pub(crate) fn begin_poll(&self) -> u64 {
        let polls = &mut *self.polls.lock();
        polls.latest += 1;
        polls.running.insert(polls.latest);
        polls.latest
    }

    /// Records the end of a poll. One that has begun before this origin has no number.
    pub(crate) fn end_poll(&self, number: Option<u64>) {
        if let Some(number) = number {
            self.polls.lock().running.remove(&number);
        }
        self.poll_returned.notify_waiters();
    }

    /// Records the end of an entity's poll. An entity has only one at a time.
    pub(crate) fn end_only_poll(&self) {
        // `clear` would free the set's memory, so that each poll would allocate.
        self.polls.lock().running.pop_first();
        self.poll_returned.notify_waiters();
    }
}

impl OpenFeed {
    pub(super) fn new(origin: Arc<Origin>) -> Self {
        origin.feeds.fetch_add(1, Ordering::Relaxed);
        Self(origin)
    }
}

impl Drop for OpenFeed {
    fn drop(&mut self) {
        self.0.feeds.fetch_sub(1, Ordering::Relaxed);
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Origin").field("has_ended", &self.has_ended()).finish_non_exhaustive()
    }
}
