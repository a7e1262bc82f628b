//! Pauses in sending over a lane that do not depend on credit.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use umbel_actors::__private::Origin;

use super::inbound::{LENT_BYTES_MAX, SHARE_BYTES, WINDOW_BYTES};

/// The receivers to which sending is paused although the lane has credit.
///
/// There are two kinds: actors that have used up their share of the lane, which are paused for
/// every sender, and flows with a large message in transfer, which are paused for that one sender.
#[derive(Debug, Default)]
pub(crate) struct SendPauses {
    state: Mutex<State>,
    /// The number of pauses. Most senders only check that it is zero.
    count: AtomicUsize,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    paused: BTreeSet<u64>,
    /// A handful at most: one for each large message in transfer.
    flows: Vec<Flow>,
}

/// The receiver of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Actor(u64),
    Topic(Arc<str>),
}

/// A sender and a receiver. Messages of one flow are delivered in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Flow {
    sender: Origin,
    target: Target,
}

impl Flow {
    /// Returns the flow from the current sender to `target`.
    pub(crate) fn current(target: Target) -> Self {
        Self { sender: Origin::current(), target }
    }

    pub(crate) fn target(&self) -> &Target {
        &self.target
    }
}

/// The maximum number of actors that a peer may have paused at once. This is six times what is
/// needed: the credit that a peer can have in its mailboxes is enough for about eighty actors, as
/// each holds at least half a share (see [`super::inbound`]).
pub(crate) const PAUSED_MAX: usize = 512;

const _: () = assert!((WINDOW_BYTES + LENT_BYTES_MAX) / (SHARE_BYTES / 2) <= PAUSED_MAX as u64 / 6);

/// The peer paused more actors than can hold messages of this lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TooManyPaused;

impl SendPauses {
    /// Returns whether the current sender must not send to `target` now.
    #[inline]
    pub(crate) fn is_paused(&self, target: impl FnOnce() -> Target) -> bool {
        self.count.load(Ordering::Acquire) > 0 && self.is_paused_slow(target())
    }

    #[cold]
    fn is_paused_slow(&self, target: Target) -> bool {
        let state = self.state.lock();
        if let Target::Actor(actor) = &target
            && state.paused.contains(actor)
        {
            return true;
        }
        let mut flows = state.flows.iter().filter(|flow| flow.target == target);
        flows.any(|flow| flow.sender.is_ordered_with(&Origin::current()))
    }

    /// Waits until the current sender may send to `target`, or until `closed` returns true.
    pub(crate) async fn wait(&self, target: &Target, closed: impl Fn() -> bool) {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if closed() || !self.is_paused(|| target.clone()) {
                return;
            }
            changed.await;
        }
    }

    /// Waits until each flow to `target` that is paused now was seen resumed, or until `closed`
    /// returns true.
    pub(crate) async fn wait_for_flows(&self, target: &Target, closed: impl Fn() -> bool) {
        let mut flows = self.state.lock().flows.clone();
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            flows.retain(|flow| flow.target == *target && self.state.lock().flows.contains(flow));
            if flows.is_empty() || closed() {
                return;
            }
            changed.await;
        }
    }

    /// Pauses sending to an actor whose share of the lane is used up, as requested by the peer.
    pub(crate) fn pause(&self, actor: u64) -> Result<(), TooManyPaused> {
        let mut state = self.state.lock();
        if state.paused.len() == PAUSED_MAX {
            return Err(TooManyPaused);
        }
        state.paused.insert(actor);
        self.count(&state);
        Ok(())
    }

    /// Resumes sending to an actor, as requested by the peer.
    pub(crate) fn resume(&self, actor: u64) {
        let mut state = self.state.lock();
        state.paused.remove(&actor);
        self.count(&state);
        drop(state);
        self.changed.notify_waiters();
    }

    /// Pauses a flow while one of its large messages is in transfer.
    pub(crate) fn pause_flow(&self, flow: Flow) {
        let mut state = self.state.lock();
        state.flows.push(flow);
        self.count(&state);
    }

    /// Resumes a flow after its large message was delivered or dropped.
    pub(crate) fn resume_flow(&self, flow: &Flow) {
        let mut state = self.state.lock();
        if let Some(place) = state.flows.iter().position(|paused| paused == flow) {
            state.flows.swap_remove(place);
        }
        self.count(&state);
        drop(state);
        self.changed.notify_waiters();
    }

    /// Wakes all waiting senders so that they check again.
    pub(crate) fn wake_all(&self) {
        self.changed.notify_waiters();
    }

    pub(crate) fn first_paused(&self) -> Option<u64> {
        self.state.lock().paused.first().copied()
    }

    fn count(&self, state: &State) {
        self.count.store(state.paused.len() + state.flows.len(), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_actor_pauses_every_sender_to_it_only() {
        let pauses = SendPauses::default();
        pauses.pause(1).unwrap();
        assert!(pauses.is_paused(|| Target::Actor(1)));
        assert!(!pauses.is_paused(|| Target::Actor(2)));
        pauses.resume(1);
        assert!(!pauses.is_paused(|| Target::Actor(1)));
    }

    #[tokio::test]
    async fn a_large_message_pauses_only_its_own_sender_and_receiver() {
        let pauses = Arc::new(SendPauses::default());
        let flow = Flow::current(Target::Actor(1));
        pauses.pause_flow(flow.clone());
        assert!(pauses.is_paused(|| Target::Actor(1)));
        assert!(!pauses.is_paused(|| Target::Actor(2)));
        assert!(!pauses.is_paused(|| Target::Topic("1".into())));
        let other = {
            let pauses = pauses.clone();
            tokio::spawn(async move { pauses.is_paused(|| Target::Actor(1)) })
        };
        assert!(!other.await.unwrap(), "another sender is paused");
        pauses.resume_flow(&flow);
        assert!(!pauses.is_paused(|| Target::Actor(1)));
    }

    #[tokio::test]
    async fn resuming_an_actor_wakes_all_waiting_senders() {
        let pauses = Arc::new(SendPauses::default());
        pauses.pause(1).unwrap();
        let waiters: Vec<_> = (0..10)
            .map(|_| {
                let pauses = pauses.clone();
                tokio::spawn(async move { pauses.wait(&Target::Actor(1), || false).await })
            })
            .collect();
        tokio::task::yield_now().await;
        assert!(waiters.iter().all(|waiter| !waiter.is_finished()));
        pauses.resume(1);
        for waiter in waiters {
            waiter.await.unwrap();
        }
    }

    #[test]
    fn the_number_of_paused_actors_is_limited() {
        let pauses = SendPauses::default();
        let paused = (0..).take_while(|actor| pauses.pause(*actor).is_ok()).count();
        assert_eq!(paused, PAUSED_MAX);
    }
}
