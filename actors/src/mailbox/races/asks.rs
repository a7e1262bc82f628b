//! A caller, an actor, the end of that actor, and the expiry task at one ask.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::ask::pending_asks::PendingAsks;
use super::cell::ReplyCell;
use super::sync::Handle;
use super::threads::{Thread, block_on, check, spawn};
use crate::error::AskError;
use crate::mailbox::envelope::{PendingAsk, Taker};
use crate::wire::Pending;

const ANSWER: u8 = 7;
/// The timeout of an ask whose deadline has passed.
const DUE: Duration = Duration::ZERO;
/// The timeout of an ask whose deadline never passes.
const LONG: Duration = Duration::from_secs(60);

type Ask<T = u8> = Arc<ReplyCell<T>>;

fn ask<T>(within: Duration) -> Ask<T> {
    ReplyCell::new(within, &Context::from_waker(Waker::noop()))
}

/// Waits for the outcome, on another task than the one that has created the ask.
fn outcome(ask: &Ask) -> Result<u8, AskError> {
    block_on(poll_fn(|cx| ask.poll(cx))).map_err(|why| *why)
}

/// Starts an actor that answers the request if it can take it. The result is true if it could.
fn actor(ask: &Ask) -> Thread<bool> {
    spawn(ask, |ask| ask.take(Taker(64)).then(|| ask.send(ANSWER)).is_some())
}

#[test]
fn a_request_is_either_taken_and_answered_or_reported_as_closed() {
    check(3, || {
        let ask = ask(LONG);
        let (actor, closer) = (actor(&ask), spawn(&ask, |ask| ask.close()));
        let outcome = outcome(&ask);
        assert_eq!(outcome, if actor.join() { Ok(ANSWER) } else { Err(AskError::Closed) });
        closer.join();
    });
}

#[test]
fn a_request_that_expires_while_the_mailbox_closes_has_one_true_outcome() {
    check(3, || {
        let ask = ask(DUE);
        let (actor, closer) = (actor(&ask), spawn(&ask, |ask| ask.close()));
        ask.expire();
        let (outcome, is_taken) = (outcome(&ask), actor.join());
        closer.join();
        let other = if is_taken { Ok(ANSWER) } else { Err(AskError::Closed) };
        assert!(outcome == Err(AskError::TimedOut(DUE)) || outcome == other, "{outcome:?}");
        assert!(ask.poll(&Context::from_waker(Waker::noop())).is_pending(), "a second outcome");
    });
}

#[test]
fn a_caller_that_stops_waiting_never_sees_closed_for_a_request_that_is_taken() {
    check(3, || {
        let ask = ask(LONG);
        let (actor, closer) = (actor(&ask), spawn(&ask, |ask| ask.close()));
        let last_look = ask.poll(&Context::from_waker(Waker::noop())).map_err(|why| *why);
        ask.abandon();
        let outcome = if actor.join() { Ok(ANSWER) } else { Err(AskError::Closed) };
        assert!(last_look.is_pending() || last_look == Poll::Ready(outcome), "{last_look:?}");
        closer.join();
    });
}

#[test]
fn an_answer_to_a_caller_that_stops_waiting_is_dropped() {
    check(4, || {
        let (ask, answer) = (ask(LONG), Rc::new(()));
        let actor = spawn(&(ask.clone(), answer.clone()), |(ask, answer)| ask.send(answer));
        ask.abandon();
        actor.join();
        assert_eq!(Rc::strong_count(&answer), 1, "the cell keeps the answer");
    });
}

#[test]
fn a_caller_that_has_only_read_the_flag_is_woken_by_the_answer() {
    check(4, || {
        let mut sent = None::<(Ask, _)>;
        let outcome = block_on(poll_fn(|cx| match &sent {
            Some((ask, _)) => ask.poll(cx),
            // The first poll of an ask takes no lock: the cell already has its waker.
            None => {
                let ask = ReplyCell::new(LONG, cx);
                sent = Some((ask.clone(), actor(&ask)));
                if ask.is_settled() { ask.poll(cx) } else { Poll::Pending }
            }
        }));
        assert_eq!(outcome, Ok(ANSWER));
        assert!(sent.is_some_and(|(_, actor)| actor.join()));
    });
}

#[test]
fn a_request_on_a_link_is_cancelled_when_its_caller_stops_waiting_or_it_expires() {
    check(3, || {
        let ask: Ask = ask(DUE);
        let (cancel, cancelled) = std::sync::mpsc::channel();
        let cancel = Box::new(move || cancel.send(()).expect("the check keeps the receiver"));
        let others = [spawn(&ask, |ask| ask.on_cancel(cancel)), spawn(&ask, |ask| ask.expire())];
        ask.abandon();
        others.into_iter().for_each(Thread::join);
        assert_eq!(cancelled.try_iter().count(), 1);
    });
}

/// Runs `scenario` with a list of pending asks, and then cancels its expiry task.
fn with_list(scenario: impl FnOnce(&Arc<PendingAsks>)) {
    let runtime = Handle::default();
    scenario(&PendingAsks::new(runtime.clone()));
    runtime.shut_down();
}

#[test]
fn an_ask_that_is_listed_while_the_mailbox_closes_is_answered_or_reported_as_closed() {
    check(1, || {
        with_list(|list| {
            let (ask, closer) = (ask(LONG), spawn(list, |list| list.close()));
            let actor = actor(&ask);
            list.add(ask.clone());
            let outcome = outcome(&ask);
            assert_eq!(outcome, if actor.join() { Ok(ANSWER) } else { Err(AskError::Closed) });
            closer.join();
        });
    });
}

#[test]
fn an_ask_that_is_listed_while_the_mailbox_closes_needs_no_actor_to_get_its_error() {
    check(3, || {
        with_list(|list| {
            let (ask, closer) = (ask(LONG), spawn(list, |list| list.close()));
            list.add(ask.clone());
            assert_eq!(outcome(&ask), Err(AskError::Closed));
            closer.join();
        });
    });
}

#[test]
fn an_ask_that_is_listed_while_the_expiry_task_ends_expires() {
    check(3, || {
        with_list(|list| {
            let asks = [ask(DUE), ask(DUE)];
            asks.iter().for_each(|ask| list.add(ask.clone()));
            asks.iter().for_each(|ask| assert_eq!(outcome(ask), Err(AskError::TimedOut(DUE))));
        });
    });
}

#[test]
fn an_ask_with_an_earlier_deadline_wakes_the_expiry_task() {
    check(3, || {
        with_list(|list| {
            let (due, other) = (ask(DUE), spawn(list, |list| list.add(ask::<u8>(LONG))));
            list.add(due.clone());
            assert_eq!(outcome(&due), Err(AskError::TimedOut(DUE)));
            other.join();
        });
    });
}
