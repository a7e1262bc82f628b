//! The incarnation of an actor or an entity, as the feeds that it creates see it.

use std::collections::BTreeSet;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::hooks;
use crate::lifecycle::{AnyIncarnation, Phase};
use crate::owned::FencingScope;

/// The incarnation that has created a feed. It distinguishes a complete stream from one whose sender was dropped
/// with that incarnation.
#[derive(Default)]
pub struct Origin {
    /// `None` for an entity.
    actor: Option<Weak<dyn AnyIncarnation>>,
    has_ended: AtomicBool,
    ended: Notify,
    polls: Mutex<Polls>,
    poll_returned: Notify,
    feeds: AtomicUsize,
}

/// The polls of the incarnation's methods and tasks, by their numbers.
#[derive(Default)]
struct Polls {
    latest: u64,
    running: BTreeSet<u64>,
}

/// A guard that counts a feed as open, so that its entity is not passivated.
pub(super) struct OpenFeed(Arc<Origin>);

/// A guard around one poll.
struct Running<'a>(&'a Origin, u64);

/// A guard that ends an origin, unless it is emptied.
struct Unfinished<'a>(Option<&'a Origin>);

scoped_tls::scoped_thread_local!(static CURRENT: Arc<Origin>);

impl Origin {
    pub(crate) fn of_actor(actor: Weak<dyn AnyIncarnation>) -> Self {
        Self { actor: Some(actor), ..Self::default() }
    }

    /// Returns the origin of the code that runs on this thread.
    #[must_use]
    pub fn current() -> Option<Arc<Self>> {
        match CURRENT.is_set() {
            true => Some(CURRENT.with(Arc::clone)),
            false => {
                hooks::incarnation().map(<dyn AnyIncarnation>::origin).or_else(FencingScope::origin)
            }
        }
    }

    /// Runs code of an origin. A panic ends the origin.
    pub fn run<R>(origin: Option<&Arc<Self>>, work: impl FnOnce() -> R) -> R {
        let Some(origin) = origin else { return work() };
        let _running = origin.begin_poll();
        CURRENT.set(origin, work)
    }

    /// Runs a turn of an origin. The origin ends if the turn panics, or is dropped before its end.
    pub async fn scope<R>(origin: Option<Arc<Self>>, turn: impl Future<Output = R>) -> R {
        let mut turn = pin!(turn);
        let mut unfinished = Unfinished(origin.as_deref());
        let output = poll_fn(|cx| Self::run(origin.as_ref(), || turn.as_mut().poll(cx))).await;
        unfinished.0.take();
        output
    }

    /// Interrupts the feeds. The host must call this before it drops the state.
    pub fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        self.ended.notify_waiters();
    }

    /// Returns whether a feed of this origin is open.
    pub fn has_feeds(&self) -> bool {
        self.feeds.load(Ordering::Relaxed) > 0
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }

    /// Waits for the end.
    pub async fn ended(&self) {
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
            if self.polls.lock().running.first().is_none_or(|oldest| *oldest > latest) {
                break;
            }
            returned.await;
        }
        let is_running = |actor: &Weak<dyn AnyIncarnation>| {
            actor.upgrade().is_some_and(|it| it.lifecycle().state().phase() < Phase::Stopping)
        };
        !self.has_ended() && self.actor.as_ref().is_none_or(is_running)
    }

    fn begin_poll(&self) -> Running<'_> {
        let polls = &mut *self.polls.lock();
        polls.latest += 1;
        polls.running.insert(polls.latest);
        Running(self, polls.latest)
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

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.end();
        }
        self.0.polls.lock().running.remove(&self.1);
        self.0.poll_returned.notify_waiters();
    }
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if let Some(origin) = self.0 {
            origin.end();
        }
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Origin").field("has_ended", &self.has_ended()).finish_non_exhaustive()
    }
}
