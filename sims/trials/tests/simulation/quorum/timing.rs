//! Elections and heartbeats with slow disks, distant voters and failed paths.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_ownership::__private::quorum::NotLeader;

use super::group::{LEASE, NODES, fill, has, leader, propose, run, term};

const MILLI: Duration = Duration::from_millis(1);

#[test]
fn with_slow_syncs_a_killed_leader_is_replaced_in_one_round_and_well_within_the_lease() {
    for (count, sync_ms) in [(3, 100), (3, 200), (5, 100), (5, 200)] {
        for seed in 0..16 {
            run(async |group| {
                group.started = seed * 10;
                let voters = group.led(count).await;
                group.switch.lock().round_trip = 2 * MILLI;
                group.pace.lock().sync = sync_ms * MILLI;
                sleep(47 * MILLI * seed as u32).await;
                let (before, since) = (term(&voters[0]), Instant::now());
                group.isolate("a");
                let next = leader(&voters[1..]).await;
                propose(next, 2).await;
                let (time, case) = (since.elapsed(), format!("{count}, {sync_ms} ms, seed {seed}"));
                assert_eq!(term(next), before + 1, "{case}");
                assert!(time < (1300 + 8 * sync_ms) * MILLI, "{case}: {time:?}");
            });
        }
    }
}

#[test]
fn distant_voters_keep_their_leader_and_elect_the_next_one() {
    for (count, lease, round_trip_ms) in [(3, LEASE, 400), (5, LEASE, 800), (3, 4 * LEASE, 2500)] {
        run(async |group| {
            group.lease = Some(lease);
            let voters = group.led(count).await;
            let before = term(&voters[0]);
            group.switch.lock().round_trip = round_trip_ms * MILLI;
            for number in 0..5 {
                sleep(4000 * MILLI).await;
                assert_eq!(voters[0].confirm().await, Ok(()), "{round_trip_ms} ms");
                propose(&voters[0], number).await;
            }
            group.isolate("a");
            let next = leader(&voters[1..]).await;
            assert_eq!(next.confirm().await, Ok(()));
            assert_eq!(term(next), before + 1, "{round_trip_ms} ms");
        });
    }
}

#[test]
fn a_voter_that_is_cut_from_the_leader_does_not_depose_it() {
    run(async |group| {
        let voters = group.led(3).await;
        let before = term(&voters[0]);
        group.cut("a", "c");
        sleep(4 * LEASE).await;
        assert_eq!(voters[0].confirm().await, Ok(()));
        assert!(voters.iter().all(|voter| term(voter) == before));
    });
}

#[test]
fn a_former_leader_that_restarts_does_not_depose_its_successor() {
    run(async |group| {
        let mut voters = group.led(3).await;
        group.cut_power("a", voters.remove(0)).await;
        let next = leader(&voters).await;
        let before = term(next);
        let a = group.start("a").await;
        has(&a, propose(next, 2).await).await;
        sleep(LEASE).await;
        assert_eq!(next.confirm().await, Ok(()));
        assert_eq!((term(next), term(&a)), (before, before));
    });
}

#[test]
fn a_leader_that_has_long_had_no_majority_refuses_commands_until_a_voter_is_back() {
    run(async |group| {
        let voters = group.led(3).await;
        group.isolate("b");
        group.isolate("c");
        sleep(LEASE).await;
        assert_eq!(voters[0].propose(vec![1]).await, Err(NotLeader::default().into()));
        group.heal();
        group.cut("b", "c");
        group.cut("c", "b");
        let since = Instant::now();
        assert_eq!(propose(&voters[0], 2).await, 2);
        assert!(since.elapsed() < 1000 * MILLI, "{:?}", since.elapsed());
    });
}

#[test]
fn a_voter_that_sends_but_hears_nothing_does_not_prevent_an_election() {
    for (deaf, node) in NODES.into_iter().enumerate().skip(1) {
        run(async |group| {
            let mut voters = group.led(5).await;
            NODES.into_iter().for_each(|other| group.cut(other, node));
            group.isolate("a");
            voters.remove(deaf);
            let since = Instant::now();
            leader(&voters[1..]).await;
            assert!(since.elapsed() < LEASE / 2, "{:?}", since.elapsed());
        });
    }
}

#[test]
fn a_leader_with_only_one_of_four_followers_lets_the_others_elect_a_new_one() {
    run(async |group| {
        let voters = group.led(5).await;
        group.isolate("e");
        for other in ["c", "d"] {
            group.cut("a", other);
            group.cut(other, "a");
        }
        let mut changes = voters[2].leadership();
        let is_replaced = |id| id != voters[0].id();
        changes
            .wait_for(|it| it.leader.as_ref().is_some_and(|it| is_replaced(it.id)))
            .await
            .unwrap();
        propose(leader(&voters[1..4]).await, 2).await;
    });
}

#[test]
fn commands_and_heartbeats_go_on_while_a_snapshot_takes_longer_than_a_lease_to_write() {
    run(async |group| {
        let voters = group.led(3).await;
        fill(&voters[0], 2100).await;
        let before = term(&voters[0]);
        group.pace.lock().long_write = 2 * LEASE;
        let (mut longest, mut last) = (0, 0);
        for _ in 0..60 {
            let since = Instant::now();
            last = voters[0].propose(vec![1; 1024]).await.expect("there is a majority").0;
            assert_eq!(voters[0].confirm().await, Ok(()));
            assert!(since.elapsed() < 100 * MILLI, "{:?}", since.elapsed());
            longest = longest.max(group.disks["a"].used_bytes());
            sleep(100 * MILLI).await;
        }
        sleep(5 * LEASE).await;
        assert!(group.disks["a"].used_bytes() < longest, "a snapshot has replaced the log");
        assert_eq!(term(&voters[0]), before);
        // The new files have the entries that were added while their snapshots were written.
        for (node, voter) in NODES.into_iter().zip(voters) {
            group.cut_power(node, voter).await;
        }
        let voters = [group.start("b").await, group.start("c").await];
        assert_eq!(propose(leader(&voters).await, 2).await, last + 1);
    });
}

#[test]
fn a_voter_catches_up_within_a_second_however_many_requests_or_answers_were_lost() {
    for (from, to) in [("a", "c"), ("c", "a")] {
        // The last case replaces the log by a snapshot.
        for (cut_ms, commands) in [(10, 1), (950, 1), (1300, 1), (9000, 1), (9000, 10_000)] {
            run(async |group| {
                let voters = group.led(3).await;
                group.cut(from, to);
                fill(&voters[0], commands).await;
                sleep(cut_ms * MILLI).await;
                group.heal();
                let since = Instant::now();
                has(&voters[2], propose(&voters[0], 2).await).await;
                assert!(since.elapsed() < 1000 * MILLI, "{from}, {cut_ms} ms, {commands}");
            });
        }
    }
}
