use super::*;

/// Returns a wait between entities. It is a tell unless its number is 0.
fn wait(waiter: u64, any_of: &[u64], number: u64) -> Wait {
    Wait {
        waiter: Party::Entity(waiter),
        any_of: any_of.iter().copied().map(Party::Entity).collect(),
        rank: (number > 0).then_some(Rank { micros: 0, node: 0, number }),
        has_failed: false,
    }
}

fn failing(waits: &[Wait]) -> Vec<u64> {
    closing(waits.iter().collect(), waits).iter().map(|it| it.number).collect()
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
    let failing = |number, received, now| {
        let own = [wait(1, &[2], 9)];
        let mut suspects = Suspects::default();
        assert_eq!(suspects.decide(&own, [(&wait(2, &[1], 2), start)].into_iter(), start), []);
        suspects.decide(&own, [(&wait(2, &[1], number), received)].into_iter(), now).len()
    };
    assert_eq!(failing(2, later, later), 1);
    assert_eq!(failing(2, start, later), 0);
    assert_eq!(failing(3, later, later), 0);
    assert_eq!(failing(2, later, later + 2 * FRESH_FOR), 0);
}

#[test]
fn a_failed_tell_fails_no_other_and_stays_only_while_its_cycle_is_reported() {
    let own = [Wait { has_failed: true, ..wait(1, &[2], 3) }, wait(3, &[1], 4)];
    let reported = [wait(2, &[1], 1), wait(2, &[3], 2)];
    let mut suspects = Suspects::default();
    let mut decide = |at, now| suspects.decide(&own, reported.iter().map(|it| (it, at)), now);
    let start = Instant::now();
    let later = start + CONFIRM_AFTER;
    for now in [start, later] {
        assert_eq!(decide(now, now), own[0].rank.as_slice());
    }
    assert_eq!(decide(later, later + 2 * FRESH_FOR), []);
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
            Party::Queue(11),
        ],
        rank: Some(Rank { micros: 9, node: 4, number: 10 }),
        has_failed: true,
    };
    let mut bytes = Vec::new();
    crate::codec::encode(&wait, &mut bytes, 100).unwrap();
    assert_eq!(bytes, [0, 4, 5, 4, 1, 6, 2, 4, 7, 8, 3, 4, 7, 1, 4, 11, 1, 9, 4, 10, 1]);
}
