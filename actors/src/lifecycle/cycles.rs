//! Finds actors whose hooks wait for room in each other's mailboxes.

use std::collections::HashSet;
use std::future::pending;
use std::iter::{from_fn, successors};
use std::sync::Arc;
use std::time::Duration;

use umbel_supervision::Backoff;

use super::{AnyIncarnation, Event, Lifecycle};

pub(crate) type Actor = Arc<dyn AnyIncarnation>;

/// The intervals at which a cycle is checked again while one of its mailboxes has room.
const CHECK: Backoff = Backoff::exponential(Duration::from_millis(1), Duration::from_secs(1));

/// The event for which a hook waits before it can send a message.
#[derive(Clone)]
pub(crate) struct Awaited {
    pub(crate) receiver: Actor,
    pub(crate) event: Unblock,
    pub(crate) has_deadline: bool,
}

/// The event that ends a wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unblock {
    /// Room in the receiver's mailbox.
    Room,
    /// The receiver's end, and its successor.
    Restart,
    /// The end of a job of any worker of a pool. The receiver is one of them.
    Job { are_all_waiting: bool },
}

impl Awaited {
    /// Returns whether the wait lasts until the receiver goes on. Otherwise it is about to end.
    pub(crate) fn lasts(&self) -> bool {
        match self.event {
            Unblock::Room => self.receiver.lifecycle().gate.is_full(),
            Unblock::Restart => true,
            Unblock::Job { are_all_waiting } => are_all_waiting,
        }
    }

    /// Returns the waits of an actor. A pool takes a message only when one of its workers is idle.
    fn by(actor: &Actor) -> Vec<Self> {
        let lifecycle = actor.lifecycle();
        if !lifecycle.read(|it| it.is_pool) {
            return lifecycle.read(|it| it.awaited.clone());
        }
        let workers: Vec<_> = lifecycle.children().iter().map(|it| it.any_incarnation()).collect();
        let is_waiting = |worker: &Actor| worker.lifecycle().read(|it| !it.awaited.is_empty());
        let are_all_waiting = workers.iter().all(|it| it.as_ref().is_some_and(is_waiting));
        let event = Unblock::Job { are_all_waiting };
        workers
            .into_iter()
            .flatten()
            .map(|receiver| Self { receiver, event, has_deadline: false })
            .collect()
    }
}

impl Lifecycle {
    /// Records that the actor takes a message only when one of its children is idle.
    pub(crate) fn mark_as_pool(&self) {
        self.change(|it| it.is_pool = true);
    }

    pub(crate) fn is_pool(&self) -> bool {
        self.read(|it| it.is_pool)
    }
}

/// Records that a hook of `sender` waits to send a message, until the future is dropped. Returns
/// if that wait would never end, because the receiver waits for `sender` in turn. The result is true
/// for the first cycle that `sender` closes.
pub(crate) async fn until_deadlock(sender: Actor, awaited: Awaited) -> bool {
    // A hook that starts an actor waits for whatever that start waits for.
    let senders: Vec<_> = successors(Some(sender), starter).collect();
    let _waits: Vec<_> = senders.iter().map(|sender| Wait::new(sender, &awaited)).collect();
    // A supervisor may start other children only after this one. A start without a cell has none.
    let own = senders[0].lifecycle();
    let is_start = own.cell.is_some() && !own.state().has(Event::Started);
    let (mut checks, mut _delays) = (0_u32, Vec::new());
    while !leads_to(&awaited, &senders, Awaited::lasts) {
        if is_start {
            _delays = reached(&awaited, Awaited::lasts).map(Delay::new).collect();
        } else if !leads_to(&awaited, &senders, |_| true) {
            // The wait that closes a cycle later is the one that checks it.
            pending::<()>().await;
        }
        // A sender outside the cycle may take the last room, and wake none of the actors in it.
        checks = checks.saturating_add(1);
        tokio::time::sleep(CHECK.ceiling(checks)).await;
    }
    own.change(|it| !std::mem::replace(&mut it.has_warned, true))
}

/// Returns the waits of an actor that have no deadline, each as the local actors of which one has to go on.
pub(crate) fn unlimited_waits(actor: &Actor) -> Vec<Vec<Actor>> {
    let lifecycle = actor.lifecycle();
    if lifecycle.read(|it| it.is_pool) {
        let workers: Option<_> =
            lifecycle.children().iter().map(|it| it.any_incarnation()).collect();
        return Vec::from_iter(workers);
    }
    let waits = lifecycle.read(|it| it.awaited.clone()).into_iter();
    waits.filter(|it| !it.has_deadline && it.lasts()).map(|it| vec![it.receiver]).collect()
}

/// Returns whether a start waits for the running hook. That hook must not wait for another start,
/// which may come only after the first.
pub(crate) fn delays_a_start(lifecycle: &Lifecycle) -> bool {
    !lifecycle.state().has(Event::Started) || lifecycle.read(|it| it.starts_waiting > 0)
}

/// Returns the actor whose hook waits for the start of this one.
pub(crate) fn starter(actor: &Actor) -> Option<Actor> {
    let lifecycle = actor.lifecycle();
    lifecycle.starter.as_ref().filter(|_| !lifecycle.state().has(Event::Started))?.upgrade()
}

/// Returns whether waits that `count` lead from `first` to one of `goals`.
fn leads_to(first: &Awaited, goals: &[Actor], count: fn(&Awaited) -> bool) -> bool {
    reached(first, count).any(|actor| goals.iter().any(|goal| Arc::ptr_eq(goal, &actor)))
}

/// Returns the actors to which waits that `count` lead from `first`.
fn reached(first: &Awaited, count: fn(&Awaited) -> bool) -> impl Iterator<Item = Actor> {
    let (mut open, mut seen) = (vec![first.clone()], HashSet::new());
    from_fn(move || {
        let is_new = |it: &Awaited| count(it) && seen.insert(Arc::as_ptr(&it.receiver).addr());
        let actor = from_fn(|| open.pop()).find(is_new)?.receiver;
        open.extend(Awaited::by(&actor));
        Some(actor)
    })
}

/// The record that an actor delays a start.
struct Delay(Actor);

impl Delay {
    fn new(actor: Actor) -> Self {
        actor.lifecycle().change(|it| it.starts_waiting += 1);
        actor.lifecycle().changed.notify_waiters();
        Self(actor)
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        self.0.lifecycle().change(|it| it.starts_waiting -= 1);
    }
}

/// The record that one actor waits for another.
struct Wait<'a> {
    sender: &'a Actor,
    awaited: &'a Awaited,
}

impl<'a> Wait<'a> {
    fn new(sender: &'a Actor, awaited: &'a Awaited) -> Self {
        sender.lifecycle().change(|it| it.awaited.push(awaited.clone()));
        Self { sender, awaited }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let Awaited { receiver, event, has_deadline } = self.awaited;
        let is_this = |it: &Awaited| {
            Arc::ptr_eq(&it.receiver, receiver)
                && it.event == *event
                && it.has_deadline == *has_deadline
        };
        self.sender.lifecycle().change(|it| {
            let place = it.awaited.iter().position(is_this);
            it.awaited.swap_remove(place.expect("a wait is recorded until it is dropped"));
        });
    }
}
