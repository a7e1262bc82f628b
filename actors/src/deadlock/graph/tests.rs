use super::*;

/// Returns a wait between entities. It is a tell unless its number is 0.
fn wait(waiter: u64, any_of: &[u64], number: u64) -> Wait {
    Wait {
        waiter: Party::Entity(waiter),
        any_of: any_of.iter().copied().map(Party::Entity).collect(),
        rank: (number > 0).then_some(Rank { micros: 0, node: 0, number }),
    }
}

fn failing(waits: &[Wait]) -> Vec<u64> {
    closing(&endless(waits.iter().collect()), waits).iter().map(|it| it.number).collect()
}

#[test]
fn only_the_latest_tell_of_each_cycle_fails() {
    let cycles = [wait(1, &[2], 1), wait(2, &[1], 2), wait(3, &[4], 4), wait(4, &[3], 3)];
    let outside = [wait(2, &[3], 8), wait(5, &[1], 9)];
    assert_eq!(failing(&[&cycles[..], &outside].concat()), [2, 4]);
}

#[test]
fn a_cycle_through_shared_credit_is_a_deadlock_only_if_all_holders_wait() {
    let mut waits = vec![wait(1, &[9], 2), wait(9, &[2, 3], 0), wait(2, &[1], 1)];
    assert_eq!(failing(&waits), [0; 0]);
    waits.push(wait(3, &[2], 0));
    assert_eq!(failing(&waits), [2]);
}

#[test]
fn a_cycle_is_confirmed_only_by_a_later_report_of_the_same_tells() {
    let start = Instant::now();
    let later = start + CONFIRM_AFTER;
    let confirmed = |number, received| {
        let (own, first, second) = (wait(1, &[2], 1), wait(2, &[1], 2), wait(2, &[1], number));
        let mut suspects = Suspects::default();
        assert!(suspects.confirm([(&own, start), (&first, start)].into_iter(), start).is_empty());
        suspects.confirm([(&own, later), (&second, received)].into_iter(), later).len()
    };
    assert_eq!([confirmed(2, later), confirmed(2, start), confirmed(3, later)], [2, 0, 0]);
}

#[test]
fn a_report_is_bounded_and_keeps_the_waits_that_can_be_in_a_cycle() {
    let last = 2 * EDGES_MAX as u64;
    let reported = [wait(0, &[last], 1)];
    let to_one = (1..=last).map(|it| wait(it, &[0], it)).collect();
    assert_eq!(relevant(to_one, reported.iter()), [wait(last, &[0], last), wait(1, &[0], 1)]);
    let to_many =
        relevant((1..=last).map(|it| wait(it, &[last + it], it)).collect(), reported.iter());
    assert_eq!((to_many.len(), to_many[0].waiter), (EDGES_MAX, Party::Entity(last)));
}

#[test]
fn the_encoding_of_a_wait_never_changes() {
    let wait = Wait {
        waiter: Party::Actor { node: 4, id: 5 },
        any_of: vec![
            Party::Entity(6),
            Party::Share { from: 4, to: 7, actor: 8 },
            Party::Credit { from: 4, to: 7, is_bulk: true },
        ],
        rank: Some(Rank { micros: 9, node: 4, number: 10 }),
    };
    let mut bytes = Vec::new();
    crate::codec::encode(&wait, &mut bytes, 100).unwrap();
    assert_eq!(bytes, [0, 4, 5, 3, 1, 6, 2, 4, 7, 8, 3, 4, 7, 1, 1, 9, 4, 10]);
}
