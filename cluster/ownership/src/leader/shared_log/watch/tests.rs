use super::*;

const PAUSE: Duration = Duration::from_millis(250);
const FIRST: Candidate = Candidate { index: 7, reach: 3, has_leader: true, rank: 0 };

fn head(stamp: i64) -> Head {
    Head { stamp, index: 7, reach: 3, ..Head::default() }
}

/// Returns the number of pauses after which a candidate with a timeout of eight claims the log.
fn claims_after(candidate: &Candidate, seen: impl Fn(i64) -> (i64, Head)) -> Option<i64> {
    let mut watch = Watch::new(8 * PAUSE, PAUSE);
    (0..100).find(|read| {
        let (stamp, head) = seen(*read);
        watch.observe(PAUSE, Some(stamp), Some(&head), candidate)
    })
}

#[test]
fn a_leader_that_writes_keeps_the_log_even_from_a_node_that_does_not_hear_it() {
    let candidate = Candidate { has_leader: false, ..FIRST };
    assert_eq!(claims_after(&candidate, |read| (read, head(read))), None);
}

#[test]
fn when_the_stamp_stands_still_the_candidates_claim_one_after_the_other() {
    let after = |rank| claims_after(&Candidate { rank, ..FIRST }, |_| (1, head(1)));
    assert_eq!([0, 1, usize::MAX].map(after), [Some(8), Some(10), Some(16)]);
}

#[test]
fn a_log_that_is_new_vacant_or_behind_is_claimed_at_once() {
    assert!(Watch::new(8 * PAUSE, PAUSE).observe(Duration::ZERO, None, None, &FIRST));
    assert_eq!(claims_after(&FIRST, |_| (1, Head { is_vacant: true, ..head(1) })), Some(0));
    assert_eq!(claims_after(&FIRST, |read| (read, Head { index: 6, ..head(read) })), Some(0));
}

#[test]
fn a_vacant_head_from_a_backup_gives_the_running_leader_its_time() {
    let waiting = Candidate { index: 0, reach: 0, has_leader: false, rank: 0 };
    let after = |index| {
        claims_after(&waiting, |read| match read {
            0 => (1, head(1)),
            _ => (2, Head { is_vacant: true, index, reach: 1, ..head(2) }),
        })
    };
    assert_eq!([after(7), after(6)], [Some(1), Some(9)]);
}

#[test]
fn a_suspected_leader_with_a_slower_heartbeat_gets_the_time_for_its_next_write() {
    let (mut watch, candidate) =
        (Watch::new(8 * PAUSE, 2 * PAUSE), Candidate { reach: 1, ..FIRST });
    watch.suspect(&head(1));
    assert_eq!((0..8).find(|_| watch.observe(PAUSE, Some(1), Some(&head(1)), &candidate)), Some(3));
}

#[test]
fn a_vacant_head_invites_no_second_claim() {
    assert_eq!(claims_after(&FIRST, |_| (2, Head { is_vacant: true, ..head(1) })), Some(8));
}

#[test]
fn a_node_that_hears_more_nodes_takes_the_lead_and_sooner_if_it_has_no_leader() {
    let seen = |read| (read, Head { reach: 2, ..head(read) });
    let after = |has_leader| claims_after(&Candidate { has_leader, ..FIRST }, seen);
    assert_eq!([false, true].map(after), [Some(0), Some(8)]);
}

#[test]
fn a_second_claimer_that_does_not_write_gets_twice_the_time() {
    assert_eq!(claims_after(&FIRST, |read| (2 + read.min(1), head(1))), Some(17));
}

#[test]
fn the_log_of_a_suspected_leader_is_claimed_at_once_only_by_a_majority_and_never_after_a_write() {
    let after = |reach, stamp| {
        let (mut watch, candidate) = (Watch::new(8 * PAUSE, PAUSE), Candidate { reach, ..FIRST });
        watch.suspect(&head(1));
        (0..8).find(|_| watch.observe(PAUSE, Some(stamp), Some(&head(stamp)), &candidate))
    };
    assert_eq!([after(2, 1), after(1, 1), after(2, 2)], [Some(0), Some(2), None]);
}

#[test]
fn a_node_outside_the_group_never_takes_the_log_from_a_leader_that_writes() {
    let stranger = Candidate { index: 0, reach: 0, has_leader: false, rank: 0 };
    assert_eq!(claims_after(&stranger, |read| (read, Head { reach: 1, ..head(read) })), None);
}

#[test]
fn a_node_outside_the_group_waits_for_the_followers_of_a_leader_that_it_has_seen_write() {
    let stranger = Candidate { index: 0, reach: 0, has_leader: false, rank: 0 };
    let after = |writes: i64, reach| {
        let seen = |read: i64| (read.min(writes), Head { reach, ..head(read.min(writes)) });
        claims_after(&stranger, seen).map(|read| read - writes)
    };
    assert_eq!([after(3, 3), after(3, 1), after(0, 3)], [Some(18), Some(8), Some(8)]);
}

#[test]
fn a_log_of_release_0_1_is_claimed_only_after_each_old_node_has_had_its_turn() {
    let new = Candidate { index: 0, reach: 0, has_leader: false, rank: 0 };
    for (format, is_vacant) in [(1, false), (2, false), (2, true)] {
        let old = |stamp| (stamp, Head { format, is_vacant, ..head(stamp) });
        assert_eq!(claims_after(&new, |_| old(1)), Some(18));
        // The last old node claims after 16 pauses.
        assert_eq!(claims_after(&new, |read| old(read / 17)), None);
    }
}

#[test]
fn a_backup_from_release_0_1_is_claimed_at_once_by_a_node_with_a_later_table() {
    assert_eq!(claims_after(&FIRST, |_| (1, Head { format: 2, index: 6, ..head(1) })), Some(0));
}
