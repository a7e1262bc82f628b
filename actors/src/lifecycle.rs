//! The part of an incarnation that does not depend on the type of its messages.

pub(crate) mod current;
pub(crate) mod cycles;
mod dependents;
mod feeds;
mod grace;
pub(crate) mod hooks;
pub(crate) mod origin;
mod piped;
mod state;
pub(crate) mod timer;
pub(crate) mod watch;

use std::any::Any;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;

use parking_lot::Mutex;
use ractor::ActorCell;
use tokio::sync::Notify;

use self::dependents::Dependents;
pub(crate) use self::dependents::TaskGuard;
use self::feeds::EarlyPolls;
pub(crate) use self::grace::Grace;
pub(crate) use self::piped::{Work, WorkGuard};
pub(crate) use self::state::{Event, Phase, Request, State};
use crate::address::slot::AnySlot;
use crate::error::exit::Exit;
use crate::mailbox::gate::Gate;
use crate::mailbox::progress::Progress;

/// The state of an incarnation, the bound of its mailbox, and everything that ends with it.
///
/// The gate comes last, for the order of the fields of an [`Incarnation`](crate::address::slot::Incarnation).
#[repr(C)]
pub(crate) struct Lifecycle {
    state: AtomicU8,
    polls: EarlyPolls,
    pub(crate) progress: Progress,
    /// The actor's own cell in ractor, or that of its nearest ancestor which has one.
    pub(crate) cell: Option<ActorCell>,
    /// The incarnation in whose hook this one was started. That hook waits for the start.
    starter: Option<Weak<dyn AnyIncarnation>>,
    /// Notified when the incarnation is asked to end, and when its last child or task has ended.
    changed: Notify,
    /// True while the timers that a hook starts to its own actor end with the incarnation.
    pub(crate) owns_timers: AtomicBool,
    /// True if timers to other actors are included.
    pub(crate) owns_all_timers: AtomicBool,
    inner: Mutex<Inner>,
    pub(crate) gate: Gate,
}

#[derive(Default)]
struct Inner {
    /// The reason of the end, as soon as it is known.
    exit: Option<Exit>,
    /// The task that polls the hooks, unless it is ractor's.
    task: Option<Waker>,
    /// Boxed, because most actors have none.
    dependents: Option<Box<Dependents>>,
}

/// An incarnation with messages of any type.
pub(crate) trait AnyIncarnation: Any + Send + Sync {
    fn lifecycle(&self) -> &Lifecycle;

    fn slot(&self) -> Option<Arc<dyn AnySlot>>;

    /// Asks the incarnation to end.
    fn request(&self, request: Request);

    /// Closes the mailbox, because the actor takes no more messages.
    fn close(&self);

    /// Returns the method that the actor is running or has run last, if its messages are calls.
    fn method(&self) -> Option<&'static str>;
}

impl Lifecycle {
    pub(crate) fn new(
        capacity: usize,
        cell: Option<ActorCell>,
        starter: Option<Weak<dyn AnyIncarnation>>,
    ) -> Self {
        Self {
            state: AtomicU8::new(0),
            polls: EarlyPolls::default(),
            progress: Progress::default(),
            gate: Gate::new(capacity),
            cell,
            starter,
            changed: Notify::new(),
            owns_timers: AtomicBool::new(true),
            owns_all_timers: AtomicBool::new(false),
            inner: Mutex::default(),
        }
    }

    #[inline]
    pub(crate) fn state(&self) -> State {
        State(self.state.load(Ordering::SeqCst))
    }

    /// Returns whether its streams and intervals must bring the actor no more work.
    pub(crate) fn winds_down(&self) -> bool {
        self.gate.is_closed() || self.state().has(Event::WindsDown)
    }

    /// Records an event. Returns the state before it.
    #[inline]
    pub(crate) fn record(&self, event: Event) -> State {
        State(self.state.fetch_or(event.bit(), Ordering::SeqCst))
    }

    /// Makes the hooks see a request that was recorded.
    pub(crate) fn wake(&self) {
        let task = self.inner.lock().task.clone();
        task.into_iter().for_each(Waker::wake);
        self.changed.notify_waiters();
    }

    /// Sets the task that [`Self::wake`] wakes.
    pub(crate) fn set_task(&self, task: Option<&Waker>) {
        let former = std::mem::replace(&mut self.inner.lock().task, task.cloned());
        drop(former);
    }

    /// Records the reason of the end, unless there is one already. Returns the one that holds.
    pub(crate) fn set_exit(&self, why: Exit) -> Exit {
        let why = why.cut();
        let exit = self.inner.lock().exit.get_or_insert(why).clone();
        self.interrupt_feeds();
        exit
    }

    /// Returns the reason of a failure that was recorded.
    pub(crate) fn failure(&self) -> Option<String> {
        match &self.inner.lock().exit {
            Some(Exit::Failed(why)) => Some(why.clone()),
            _ => None,
        }
    }

    /// Waits until a condition holds that a request or the end of a dependent brings about.
    pub(crate) async fn until(&self, holds: impl Fn(&Self) -> bool) {
        loop {
            let changed = pin!(self.changed.notified());
            if holds(self) {
                return;
            }
            changed.await;
        }
    }
}

impl dyn AnyIncarnation {
    /// Fails the incarnation after its current message, for a reason outside its hooks.
    pub(crate) fn fail(&self, why: String) {
        self.lifecycle().set_exit(Exit::Failed(why));
        self.request(Request::Stop);
    }
}
