use super::*;

const BEGUN: Step = Step::Begun { incarnation: 1, kind: "Clerk" };
const ENDED: Step = Step::Ended { has_dependents: false };
const NONE: [&str; 0] = [];

fn told(message: u64) -> Step {
    Step::Accepted { message, is_queued: true, ask: None, from: None }
}

fn asked(message: u64) -> Step {
    Step::Accepted { message, is_queued: true, ask: Some(9), from: None }
}

fn taken(message: u64) -> Step {
    Step::Taken { message, by: 1, is_skipped: false }
}

/// Returns the invariants that an actor violates by these steps after its start.
fn violated(steps: &[Step]) -> Vec<&'static str> {
    let mut books = Books::default();
    [BEGUN].iter().chain(steps).for_each(|step| books.record(7, *step));
    books.take_violations().into_iter().map(|(invariant, _)| invariant).collect()
}

#[test]
fn a_message_that_is_not_taken_or_reported_exactly_once_is_found() {
    assert_eq!(violated(&[told(1), told(2), taken(1), ENDED, Step::Lost(1), Step::Gone]), NONE);
    assert_eq!(violated(&[told(1), ENDED, Step::Gone]), [HANDLED_OR_REPORTED]);
    assert_eq!(violated(&[told(1), taken(1), taken(1)]), [HANDLED_OR_REPORTED]);
    assert_eq!(violated(&[told(1), taken(1), Step::Lost(1)]), [HANDLED_OR_REPORTED]);
}

#[test]
fn a_message_that_is_passed_over_is_found_unless_it_was_reported_or_the_other_is_urgent() {
    assert_eq!(violated(&[told(1), told(2), taken(2)]), [HANDLED_OR_REPORTED]);
    assert_eq!(violated(&[told(1), ENDED, Step::Lost(1), BEGUN, told(2), taken(2)]), NONE);
    let urgent = Step::Accepted { message: 2, is_queued: false, ask: None, from: None };
    assert_eq!(violated(&[told(1), urgent, taken(2), taken(1)]), NONE);
}

#[test]
fn a_message_that_is_kept_over_a_restart_counts_once() {
    assert_eq!(violated(&[told(1), ENDED, told(1), BEGUN, taken(1), ENDED, Step::Gone]), NONE);
}

#[test]
fn a_request_that_is_refused_and_handled_is_found_in_both_orders() {
    assert_eq!(violated(&[asked(1), Step::Refused(9), taken(1)]), [REFUSED_OR_HANDLED]);
    assert_eq!(violated(&[asked(1), taken(1), Step::Refused(9)]), [REFUSED_OR_HANDLED]);
    assert_eq!(violated(&[asked(1), taken(1), asked(2), Step::Refused(9)]), NONE);
}

#[test]
fn an_end_that_does_not_come_last_is_found() {
    let sent = Step::Accepted { message: 1, is_queued: true, ask: None, from: Some((7, 1)) };
    assert_eq!(violated(&[sent, ENDED, Step::Notified]), NONE);
    assert_eq!(violated(&[Step::Notified]), [END_COMES_LAST]);
    assert_eq!(violated(&[ENDED, sent]), [END_COMES_LAST]);
    assert_eq!(violated(&[told(1), ENDED, taken(1)]), [END_COMES_LAST]);
}

#[test]
fn dependents_at_the_end_and_two_incarnations_at_once_are_found() {
    assert_eq!(violated(&[Step::Ended { has_dependents: true }]), [NOTHING_OUTLIVES]);
    assert_eq!(violated(&[BEGUN]), [NOTHING_OUTLIVES]);
}
