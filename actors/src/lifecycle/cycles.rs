//! Finds actors whose hooks wait for room in each other's mailboxes.

use std::collections::HashSet;
use std::future::pending;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use umbel_supervision::Backoff;

use super::{AnyIncarnation, Event};

type Actor = Arc<dyn AnyIncarnation>;

/// The intervals at which a cycle is checked again while one of its mailboxes has room.
const CHECK: Backoff = Backoff::exponential(Duration::from_millis(1), Duration::from_secs(1));

/// Records that a hook of `sender` waits to send to `receiver`, until the future is dropped. Returns
/// if that wait would never end, because `receiver` waits for `sender` in turn. The result is true
/// for the first cycle that `sender` closes.
pub(crate) async fn until_deadlock(sender: Actor, receiver: Actor) -> bool {
    // A hook that starts an actor waits for whatever that start waits for.
    let senders: Vec<_> = successors(Some(sender), starter).collect();
    let _waits: Vec<_> = senders.iter().map(|sender| Wait::new(sender, &receiver)).collect();
    let mut checks = 0_u32;
    while !leads_to(&receiver, &senders, |actor| actor.lifecycle().gate.is_blocked()) {
        if !leads_to(&receiver, &senders, |_| true) {
            // The wait that closes a cycle later is the one that checks it.
            pending::<()>().await;
        }
        // A sender outside the cycle may take the last room, and wake none of the actors in it.
        checks = checks.saturating_add(1);
        tokio::time::sleep(CHECK.ceiling(checks)).await;
    }
    senders[0].lifecycle().change(|it| !std::mem::replace(&mut it.has_warned, true))
}

/// Returns the actor whose hook waits for the start of this one.
fn starter(actor: &Actor) -> Option<Actor> {
    let lifecycle = actor.lifecycle();
    lifecycle.starter.as_ref().filter(|_| !lifecycle.state().has(Event::Started))?.upgrade()
}

/// Returns whether waits lead from `first` to one of `goals`, through actors that `count`.
fn leads_to(first: &Actor, goals: &[Actor], count: impl Fn(&Actor) -> bool) -> bool {
    let (mut open, mut seen) = (vec![first.clone()], HashSet::new());
    while let Some(actor) = open.pop() {
        if !count(&actor) || !seen.insert(Arc::as_ptr(&actor).addr()) {
            continue;
        }
        if goals.iter().any(|goal| Arc::ptr_eq(goal, &actor)) {
            return true;
        }
        open.extend(actor.lifecycle().read(|it| it.receivers.clone()));
    }
    false
}

/// The record that one actor waits for another.
struct Wait<'a> {
    sender: &'a Actor,
    receiver: &'a Actor,
}

impl<'a> Wait<'a> {
    fn new(sender: &'a Actor, receiver: &'a Actor) -> Self {
        sender.lifecycle().change(|it| it.receivers.push(receiver.clone()));
        Self { sender, receiver }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.sender.lifecycle().change(|it| {
            let place = it.receivers.iter().position(|it| Arc::ptr_eq(it, self.receiver));
            it.receivers.swap_remove(place.expect("a wait is recorded until it is dropped"));
        });
    }
}
