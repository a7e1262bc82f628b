//! The host's side of watches.
//!
//! An *evaluation* is an ask that carries a second reply, its *signal*. The host keeps the signal, and answers
//! it when a turn begins that may change the state. So the signal arrives before the answer of that turn, and the
//! next evaluation runs after it. A signal that is dropped or loses its link has the same effect.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Wake};

use parking_lot::Mutex;
use umbel_supervision::__private::contained;

use crate::lifecycle::current::Current;
use crate::live::{FeedError, Origin};
use crate::message::ask::reply::Reply;
use crate::simple::ActorResult;

/// The signals that an actor, or a worker of entities, keeps. A *subject* is the identity of an entity, or 0.
#[derive(Debug, Default)]
pub struct Watchers {
    state: Mutex<State>,
    has_any: AtomicBool,
    has_origins: AtomicBool,
    next: AtomicU64,
}

/// A reply that makes a watch ask again, or ends it with an error.
pub(crate) type Signal = Reply<Result<(), FeedError>>;

/// The meaning of a message for the watches of its actor.
#[derive(Debug)]
pub enum Access<'a> {
    /// The message leaves the state as it is.
    Reads,
    /// The message may change the state.
    Changes,
    /// The message is an evaluation. Its host takes the signal.
    Evaluates(&'a Mutex<Option<Signal>>),
}

/// The place of one signal.
#[derive(Debug)]
pub struct Registration {
    watchers: Weak<Watchers>,
    key: Key,
    origin: OnceLock<Arc<Origin>>,
}

/// The subject, and a unique number.
type Key = (u64, u64);

#[derive(Debug, Default)]
struct State {
    signals: BTreeMap<Key, Signal>,
    /// The origins of the streams of entities.
    origins: BTreeMap<u64, Arc<Origin>>,
}

impl Watchers {
    /// Returns whether no subject is watched.
    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Acquire)
    }

    /// Returns whether a subject has a watch or a stream.
    pub fn has(&self, subject: u64) -> bool {
        let state = self.state.lock();
        state.signals.range(keys(subject)).next().is_some()
            || state.origins.get(&subject).is_some_and(|it| it.has_feeds())
    }

    /// Prepares a turn. Returns a registration if the turn is an evaluation.
    pub fn begin(self: &Arc<Self>, subject: u64, access: Access<'_>) -> Option<Arc<Registration>> {
        match access {
            Access::Reads => None,
            Access::Changes => {
                self.fire(subject, &Ok(()));
                None
            }
            Access::Evaluates(signal) => {
                let signal = signal.lock().take()?;
                Some(self.keep(subject, signal))
            }
        }
    }

    /// Reports that all subjects may have changed.
    pub fn change_all(&self) {
        self.edit(|it| std::mem::take(&mut it.signals));
    }

    /// Reports that a subject has ended here. An error ends its watches, too.
    pub fn end(&self, subject: u64, outcome: &Result<(), FeedError>) {
        if let Some(origin) = self.edit(|it| it.origins.remove(&subject)) {
            origin.end();
        }
        self.fire(subject, outcome);
    }

    /// Polls or drops a turn of a subject. Its feeds do not complete meanwhile, because the turn may be failing.
    /// `poll` must not panic.
    #[inline]
    pub fn track_poll<R>(&self, subject: u64, poll: impl FnOnce() -> R) -> R {
        if let Some(origin) = self.existing_origin(subject) {
            origin.begin_poll();
        }
        let result = poll();
        // The poll may have created the origin.
        if let Some(origin) = self.existing_origin(subject) {
            origin.end_only_poll();
        }
        result
    }

    /// Returns the origin of a subject's streams, during one of its [polls](Self::track_poll).
    pub(crate) fn origin(&self, subject: u64) -> Arc<Origin> {
        let create = || {
            let origin = Origin::default();
            origin.begin_poll();
            Arc::new(origin)
        };
        self.edit(|it| it.origins.entry(subject).or_insert_with(create).clone())
    }

    #[inline]
    pub(crate) fn existing_origin(&self, subject: u64) -> Option<Arc<Origin>> {
        let find = || self.state.lock().origins.get(&subject).cloned();
        self.has_origins.load(Ordering::Acquire).then(find)?
    }

    fn keep(self: &Arc<Self>, subject: u64, signal: Signal) -> Arc<Registration> {
        let key = (subject, self.next.fetch_add(1, Ordering::Relaxed));
        let registration =
            Arc::new(Registration { watchers: Arc::downgrade(self), key, origin: OnceLock::new() });
        let caller = signal.caller();
        signal.wake_on_cancel(registration.clone().into());
        self.edit(|it| it.signals.insert(key, signal));
        // A cancellation before the insertion has found nothing to remove.
        if caller.is_none_or(|caller| caller.has_left()) {
            registration.take();
        }
        registration
    }

    fn fire(&self, subject: u64, outcome: &Result<(), FeedError>) {
        let fired: Vec<_> =
            self.edit(|it| it.signals.extract_if(keys(subject), |_, _| true).collect());
        for (_, signal) in fired {
            signal.send(outcome.clone());
        }
    }

    /// Changes the signals. `change` must return those that it removes, because their `Drop` uses a link.
    fn edit<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = self.state.lock();
        let removed = change(&mut state);
        self.has_any
            .store(!(state.signals.is_empty() && state.origins.is_empty()), Ordering::Release);
        self.has_origins.store(!state.origins.is_empty(), Ordering::Release);
        removed
    }
}

impl Access<'_> {
    /// Returns whether the host must pass the turn to [`Watchers::begin`].
    #[inline]
    #[must_use]
    pub fn concerns(&self, watchers: Option<&Watchers>) -> bool {
        match self {
            Self::Reads => false,
            Self::Changes => watchers.is_some_and(|it| !it.is_empty()),
            Self::Evaluates(_) => true,
        }
    }
}

impl Registration {
    /// Polls an evaluation. A panic ends only the watch and the feeds that the method has created, because it
    /// cannot have changed the state.
    pub fn poll(
        self: &Arc<Self>,
        turn: Pin<&mut (dyn Future<Output = ActorResult> + '_)>,
        cx: &mut Context<'_>,
    ) -> Poll<ActorResult> {
        let current = Current::Evaluation { registration: self.clone(), outer: Current::outer() };
        current.enter(|| contained::run(|| turn.poll(cx))).unwrap_or_else(|why| {
            self.origin().end();
            tracing::error!(target: "umbel", why, "a watched method has panicked");
            self.fail(format!("the watched method has panicked: {why}"));
            Poll::Ready(Ok(()))
        })
    }

    /// Returns a second origin for the feeds that the method creates. It ends if the method panics.
    pub(crate) fn origin(&self) -> Arc<Origin> {
        self.origin.get_or_init(Arc::default).clone()
    }

    /// Ends the watch.
    pub(crate) fn fail(&self, why: String) {
        if let Some(signal) = self.take() {
            signal.send(Err(FeedError::Failed(why)));
        }
    }

    fn take(&self) -> Option<Signal> {
        self.watchers.upgrade()?.edit(|it| it.signals.remove(&self.key))
    }
}

/// The cancellation of a signal removes it.
impl Wake for Registration {
    fn wake(self: Arc<Self>) {
        self.take();
    }
}

/// Returns the keys of a subject's signals.
fn keys(subject: u64) -> RangeInclusive<Key> {
    (subject, 0)..=(subject, u64::MAX)
}
