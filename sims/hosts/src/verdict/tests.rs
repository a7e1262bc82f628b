use super::*;
use crate::event::{Event, Failure, Serial};
use crate::nodes::Reports;

const A: Host = Host(1);
const B: Host = Host(2);
const C: Host = Host(3);

fn at(seconds: u64) -> Time {
    Duration::from_secs(100 + seconds)
}

fn serial(probe: Probe, number: u64) -> Serial {
    Serial { process: 1, probe, number }
}

fn add(history: &mut History, host: Host, seconds: u64, event: Event) {
    history.add((host, host.0.into()), at(seconds), event);
}

fn fail(history: &mut History, probe: Probe, seconds: u64) {
    let failure = Some(Failure { text: "no".to_owned(), was_not_handled: true });
    let serial = serial(probe, seconds);
    add(history, A, seconds, Event::Tried { serial, began: at(seconds), failure });
}

fn violations(history: &History, leeway: &Leeway) -> Vec<String> {
    Verdict::of(history, leeway, &(at(0)..at(5))).violations
}

#[test]
fn a_message_that_is_doubled_reordered_or_misreported_is_a_violation() {
    let handled = |number| Event::Handled(serial(Probe::Singleton, number));
    let mut history = History::default();
    add(&mut history, B, 0, handled(1));
    add(&mut history, B, 0, handled(3));
    assert_eq!(violations(&history, &Leeway::default()), [""; 0]);

    add(&mut history, C, 0, handled(3));
    add(&mut history, B, 0, handled(2));
    fail(&mut history, Probe::Singleton, 1);
    let serial = serial(Probe::Singleton, 4);
    add(&mut history, A, 1, Event::Tried { serial, began: at(1), failure: None });
    let found = violations(&history, &Leeway::default());
    let expected = ["a second time", "after number 3", "was handled, but", "but not handled"];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(found.iter().zip(expected).all(|(found, part)| found.contains(part)), "{found:?}");
}

#[test]
fn a_lost_publication_is_a_violation_unless_its_path_was_hit_and_the_loss_was_reported() {
    let with = |missed, pairs| {
        let mut history = History::default();
        for number in [1, 4] {
            let serial = serial(Probe::Topic(A), number);
            add(&mut history, B, number, Event::Received { serial, missed });
        }
        violations(&history, &Leeway { pairs, ..Leeway::default() })
    };
    assert_eq!(with(2, vec![(A, B)]), [""; 0]);
    assert_eq!(with(1, vec![(A, B)]), ["process 2 lost 1 publications silently"]);
    assert_eq!(with(2, vec![(A, C)]), ["n2's publications from n1 failed: 2 were lost"]);
}

#[test]
fn a_subscriber_that_gets_nothing_more_from_a_healthy_node_is_a_violation() {
    let mut history = History::default();
    add(&mut history, B, 1, Event::Received { serial: serial(Probe::Topic(A), 1), missed: 0 });
    let verdict = Verdict::of(&history, &Leeway::default(), &(at(0)..at(9)));
    assert_eq!(verdict.violations, ["n2's publications from n1 stood still for 8.0s"]);
}

#[test]
fn an_ask_may_fail_only_from_the_stop_of_its_peer_until_the_next_process_is_ready() {
    let mut history = History::default();
    history.stop(B, at(1));
    fail(&mut history, Probe::Ask(B), 2);
    add(&mut history, B, 3, Event::Ready("second".to_owned()));
    assert_eq!(violations(&history, &Leeway::default()), [""; 0]);
    fail(&mut history, Probe::Ask(B), 4);
    assert_eq!(violations(&history, &Leeway::default()), ["n1's asks of n2 failed: no"]);
}

#[test]
fn only_a_victim_may_go_down_or_lose_its_lease() {
    let mut history = History::default();
    add(&mut history, A, 1, Event::Down(B, "b".to_owned()));
    add(&mut history, B, 1, Event::Down(C, "c".to_owned()));
    add(&mut history, B, 1, Event::LeaseLost);
    let victim = |host| Leeway { victims: vec![host], ..Leeway::default() };
    assert_eq!(violations(&history, &victim(B)), [""; 0]);
    assert_eq!(
        violations(&history, &Leeway { victims_are_cut_off: true, ..victim(C) }),
        ["n2 is down for n1", "n2 lost its lease", "n3 kept its lease without a majority"]
    );
}

#[test]
fn everything_works_again_from_the_first_success_after_the_last_failure() {
    let mut history = History::default();
    let round = |history: &mut History, seconds| {
        for (host, probe) in Host::ALL.iter().flat_map(|&it| Probe::of(it).map(move |p| (it, p))) {
            let serial = serial(probe, seconds);
            add(history, host, seconds, Event::Tried { serial, began: at(seconds), failure: None });
        }
    };
    round(&mut history, 1);
    fail(&mut history, Probe::Service, 2);
    assert_eq!(history.all_work(at(0)), Err(vec!["n1's calls of the service".to_owned()]));
    round(&mut history, 3);
    assert!(history.all_work(at(0)).is_err(), "one success is not steady");
    round(&mut history, 5);
    assert_eq!(history.all_work(at(0)), Ok(at(3)));
}
