//! The part of an incarnation that does not depend on the type of its messages.

pub(crate) mod cycles;
mod dependents;
mod grace;
mod piped;
mod state;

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
pub(crate) use self::grace::Grace;
pub(crate) use self::piped::{Work, WorkGuard};
pub(crate) use self::state::{Event, Phase, Request, State};
use crate::exit::Exit;
use crate::live::Origin;
use crate::mailbox::gate::Gate;
use crate::mailbox::progress::Progress;
use crate::slot::AnySlot;

/// The state of an incarnation, the bound of its mailbox, and everything that ends with it.
///
/// The gate comes last, for the order of the fields of an [`Incarnation`](crate::slot::Incarnation).
#[repr(C)]
pub(crate) struct Lifecycle {
    state: AtomicU8,
    /// True if the dependents have an origin. It spares the tasks of other actors the lock.
    has_origin: AtomicBool,
    pub(crate) progress: Progress,
    /// The actor's own cell in ractor, or that of its nearest ancestor which has one.
    pub(crate) cell: Option<ActorCell>,
    /// The incarnation in whose hook this one was started. That hook waits for the start.
    starter: Option<Weak<dyn AnyIncarnation>>,
    /// Notified when the incarnation is asked to end, and when its last child or task has ended.
    changed: Notify,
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
            has_origin: AtomicBool::new(false),
            progress: Progress::default(),
            gate: Gate::new(capacity),
            cell,
            starter,
            changed: Notify::new(),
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
        if let Some(origin) = self.existing_origin() {
            origin.end();
        }
        exit
    }

    #[inline]
    fn existing_origin(&self) -> Option<Arc<Origin>> {
        self.has_origin.load(Ordering::Acquire).then(|| self.read(|it| it.origin.clone()))?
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
    /// Returns the origin of the incarnation's feeds. It ends as soon as the exit is known.
    pub(crate) fn origin(self: Arc<Self>) -> Arc<Origin> {
        let lifecycle = self.lifecycle();
        let Inner { exit, dependents, .. } = &mut *lifecycle.inner.lock();
        let origin = dependents.get_or_insert_default().origin.get_or_insert_with(|| {
            let origin = Origin::of_actor(Arc::downgrade(&self));
            if exit.is_some() {
                origin.end();
            }
            lifecycle.has_origin.store(true, Ordering::Release);
            Arc::new(origin)
        });
        origin.clone()
    }

    /// Fails the incarnation after its current message, for a reason outside its hooks.
    pub(crate) fn fail(&self, why: String) {
        self.lifecycle().set_exit(Exit::Failed(why));
        self.request(Request::Stop);
    }
}
