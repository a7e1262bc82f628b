use super::*;

const KEY: u32 = 7;

fn second(second: u64) -> Time {
    Time::from_secs(second)
}

fn ask(ledger: &mut Ledger, at: u64, follows_tell: bool, outcome: Result<Receipt, Failure>) {
    let event = Event::Asked { key: Some(KEY), follows_tell, took: Duration::ZERO, outcome };
    ledger.add((Host(1), 1), second(at), event);
}

fn receipt(opened: u64, count: u64, process: u32) -> Result<Receipt, Failure> {
    Ok(Receipt { opened: second(opened), count, process })
}

fn failure(was_not_handled: bool) -> Result<Receipt, Failure> {
    Err(Failure { text: "no".to_owned(), was_not_handled })
}

/// Returns the balance of asks that each follow a tell.
fn balance_of(outcomes: impl IntoIterator<Item = Result<Receipt, Failure>>) -> Balance {
    let mut ledger = Ledger::default();
    outcomes.into_iter().for_each(|outcome| ask(&mut ledger, 0, true, outcome));
    ledger.balance()
}

#[test]
fn a_state_that_moves_is_no_loss_in_any_order_of_its_receipts() {
    let balance = balance_of([receipt(0, 6, 2), receipt(0, 2, 1), receipt(0, 4, 1)]);
    assert_eq!(balance.violations, [""; 0]);
    assert_eq!((balance.acknowledged, balance.states_moved), (3, 1));
}

#[test]
fn a_state_that_begins_anew_is_lost() {
    let balance = balance_of([receipt(0, 2, 1), receipt(5, 2, 2)]);
    assert_eq!(balance.violations, ["1 states were lost"]);
}

#[test]
fn a_tell_without_its_gap_is_lost() {
    let balance = balance_of([receipt(0, 2, 1), receipt(0, 3, 2)]);
    assert_eq!(balance.violations, ["1 accepted tells were not handled"]);
}

#[test]
fn a_count_that_is_answered_twice_or_skipped_is_doubled() {
    assert_eq!(balance_of([receipt(0, 2, 1), receipt(0, 2, 2), receipt(0, 5, 2)]).doubled, 1);
    assert_eq!(balance_of([receipt(0, 2, 1), receipt(0, 5, 1)]).doubled, 1);
}

#[test]
fn a_failed_ask_is_a_violation_and_may_count_only_if_its_error_allows_it() {
    let balance = balance_of([failure(false), receipt(0, 4, 1)]);
    assert_eq!(balance.violations, ["1 times, an ask of an account failed: no"]);
    assert_eq!(balance_of([failure(true), receipt(0, 4, 1)]).doubled, 1);
}

#[test]
fn a_kill_excuses_only_its_own_states_and_the_failures_until_the_recovery() {
    let mut ledger = Ledger::default();
    ask(&mut ledger, 1, true, receipt(0, 2, 1));
    ledger.kill(1, second(2));
    ask(&mut ledger, 3, false, failure(false));
    ask(&mut ledger, 3, true, receipt(3, 1, 2));
    ledger.recover(second(4));
    assert_eq!(ledger.balance().violations, [""; 0]);

    ask(&mut ledger, 5, false, failure(true));
    ask(&mut ledger, 6, false, receipt(6, 1, 3));
    let balance = ledger.balance();
    assert_eq!((balance.failed, balance.states_lost), (1, 1));
}

#[test]
fn a_singleton_that_serves_after_its_successor_is_doubled() {
    let mut ledger = Ledger::default();
    ledger.add((Host(1), 1), second(1), Event::Serves(4));
    ledger.add((Host(2), 2), second(2), Event::Serves(9));
    assert_eq!(ledger.balance().doubled, 0);
    ledger.add((Host(1), 1), second(3), Event::Serves(4));
    assert_eq!(ledger.balance().doubled, 1);
}

#[test]
fn the_warning_of_a_lost_lease_is_a_violation() {
    let mut ledger = Ledger::default();
    ledger.log((Host(2), 2), second(1), "WARN this node has lost its lease");
    assert_eq!(ledger.balance().violations, ["n2 lost its lease"]);
}

#[test]
fn a_durable_call_counts_once_and_turns_with_effects_do_not_overlap() {
    let mut ledger = Ledger::default();
    for (key, count) in [(1, 2), (1, 1), (2, 1), (2, 1), (3, 2)] {
        ledger.add((Host(1), 1), second(0), Event::Counted { key, count });
    }
    for (host, key, start, end) in [(1, 1, 0, 2), (2, 1, 2, 4), (2, 2, 3, 5), (1, 2, 0, 9)] {
        let event = Event::Printed { key, during: second(start)..second(end) };
        ledger.add((Host(host), host.into()), second(end), event);
    }
    let overlap = format!("durable actor 2 ran on {} and {}", Host(1), Host(2));
    assert_eq!(
        ledger.balance().violations[1..],
        ["durable actor 2 answered 1 for 2", "durable actor 3 answered 2 for 1", &overlap]
    );
}
