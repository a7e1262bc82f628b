//! Senders and an actor at the bound of a mailbox.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::FutureExt;

use super::mailbox::gate::{EnterError, Gate};
use super::threads::{Thread, block_on, check, spawn};

/// Returns a gate without a free permit.
fn full(capacity: usize) -> Arc<Gate> {
    let gate = Gate::new(capacity);
    assert_eq!(try_enter(&gate, capacity), capacity);
    Arc::new(gate)
}

/// Tries to take a permit several times. Returns the number of those that it got.
fn try_enter(gate: &Gate, times: usize) -> usize {
    (0..times).filter(|_| gate.try_enter().is_ok()).count()
}

/// Starts a sender that waits for a permit, and keeps it.
fn waiting_sender(gate: &Arc<Gate>) -> Thread<bool> {
    spawn(gate, |gate| block_on(gate.enter()))
}

/// Returns the future of a sender that is already waiting.
fn queued_sender(gate: Arc<Gate>) -> Pin<Box<impl Future<Output = bool>>> {
    let mut sender = Box::pin(async move { gate.enter().await });
    assert_eq!(sender.as_mut().now_or_never(), None);
    sender
}

#[test]
fn racing_senders_get_exactly_the_free_permits() {
    check(3, || {
        let gate = Arc::new(Gate::new(2));
        assert_eq!(gate.try_enter(), Ok(()));
        let senders = [2, 1].map(|times| spawn(&gate, move |gate| try_enter(&gate, times)));
        gate.leave();
        let admitted: usize = senders.map(Thread::join).iter().sum();
        assert_eq!(gate.depth(), admitted as u64);
        assert_eq!(admitted + try_enter(&gate, 2), 2);
    });
}

#[test]
fn a_permit_that_is_released_while_a_sender_begins_to_wait_wakes_it() {
    check(4, || {
        let gate = full(1);
        let sender = waiting_sender(&gate);
        gate.leave();
        assert!(sender.join());
        assert_eq!((gate.depth(), gate.senders_waiting()), (1, 0));
    });
}

#[test]
fn when_half_of_the_permits_are_free_one_sender_wakes_the_next() {
    check(2, || {
        let gate = full(4);
        let senders = [gate.clone(), gate.clone()].map(queued_sender);
        let senders = senders.map(|sender| spawn(&(), |()| block_on(sender)));
        gate.leave();
        gate.leave();
        assert_eq!(senders.map(Thread::join), [true; 2]);
        assert_eq!(gate.try_enter(), Err(EnterError::Full));
    });
}

#[test]
fn a_handler_that_suspends_wakes_a_sender_for_a_single_permit() {
    check(4, || {
        let gate = full(4);
        let sender = waiting_sender(&gate);
        gate.leave();
        gate.wake_sender();
        assert!(sender.join());
    });
}

#[test]
fn a_sender_that_was_overtaken_gets_the_next_permit() {
    check(2, || {
        let gate = full(1);
        let sender = waiting_sender(&gate);
        let overtaker = spawn(&gate, |gate| gate.try_enter().map(|()| gate.leave()));
        gate.leave();
        assert!(sender.join());
        assert_ne!(overtaker.join(), Err(EnterError::Closed));
        assert_eq!(gate.depth(), 1);
    });
}

#[test]
fn a_sender_that_stops_waiting_passes_its_wake_up_on() {
    check(2, || {
        let gate = full(1);
        let (first, second) = (queued_sender(gate.clone()), waiting_sender(&gate));
        let actor = spawn(&gate, |gate| gate.leave());
        drop(first);
        assert!(second.join());
        actor.join();
        assert_eq!((gate.depth(), gate.senders_waiting()), (1, 0));
    });
}

#[test]
fn closing_ends_the_wait_of_every_sender() {
    check(2, || {
        let gate = full(1);
        let senders = [(); 2].map(|()| waiting_sender(&gate));
        assert!(gate.close());
        assert_eq!(senders.map(Thread::join), [false; 2]);
    });
}

#[test]
fn the_depth_after_closing_counts_each_message_that_got_a_permit() {
    check(4, || {
        let gate = full(1);
        let sender = waiting_sender(&gate);
        gate.leave();
        gate.close();
        let depth = gate.depth();
        assert_eq!(depth, u64::from(sender.join()));
    });
}

#[test]
fn the_depth_after_closing_counts_each_message_that_entered_without_a_permit() {
    check(4, || {
        let gate = Arc::new(Gate::new(1));
        let link = spawn(&gate, |gate| if gate.enter_beyond(2) { 2 } else { 0 });
        gate.close();
        let (depth, admitted) = (gate.depth(), link.join());
        // The depth may also count messages that are about to be refused.
        assert!(depth >= admitted, "{admitted} messages were admitted, and {depth} counted");
        assert_eq!(gate.depth(), admitted);
    });
}

#[test]
fn the_depth_is_never_negative_while_messages_enter_and_leave() {
    check(4, || {
        let gate = Arc::new(Gate::new(1));
        let observer = spawn(&gate, |gate| gate.depth());
        assert!(gate.enter_beyond(1));
        gate.leave_beyond(1);
        assert_eq!(gate.try_enter(), Ok(()));
        gate.leave();
        assert!(observer.join() <= 2);
    });
}
