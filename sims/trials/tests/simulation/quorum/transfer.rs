//! The transfer of the lead, and the figures by which a successor is chosen.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use umbel_ownership::__private::quorum::{TransferError, Undecided};

use super::group::{LEASE, NODES, all, has, leader, propose, run, term};

const MILLI: Duration = Duration::from_millis(1);

#[test]
fn the_lead_moves_to_each_chosen_voter_in_one_term_and_a_few_syncs() {
    for (count, sync_ms) in [(2, 1), (3, 1), (3, 200), (5, 200)] {
        run(async |group| {
            let voters = group.led(count).await;
            group.pace.lock().sync = sync_ms * MILLI;
            for round in 0..2 * count {
                let (from, to) = (&voters[round % count], &voters[(round + 1) % count]);
                let (before, since) = (term(from), Instant::now());
                assert_eq!(from.transfer_lead(to.id()).await, Ok(()));
                propose(to, 2).await;
                assert!(since.elapsed() <= 8 * sync_ms * MILLI, "{:?}", since.elapsed());
                sleep(LEASE / 2).await;
                assert_eq!(leader(&voters).await.id(), to.id());
                assert!(voters.iter().all(|voter| term(voter) == before + 1));
            }
        });
    }
}

#[test]
fn during_a_transfer_each_command_is_either_kept_or_known_to_be_refused() {
    run(async |group| {
        let voters = group.led(3).await;
        group.pace.lock().sync = 20 * MILLI;
        let load = async {
            let mut last = 0;
            loop {
                match voters[0].propose(vec![1; 8]).await {
                    Ok((index, _)) => last = index,
                    Err(why) => break (last, why),
                }
            }
        };
        let transfer = async {
            sleep(210 * MILLI).await;
            voters[0].transfer_lead(voters[2].id()).await
        };
        let ((last, why), transferred) = tokio::join!(biased; load, transfer);
        assert_eq!(transferred, Ok(()));
        assert!(matches!(why, Undecided::NotLeader(_)), "{why}");
        assert_eq!(propose(&voters[2], 2).await, last + 1);
    });
}

#[test]
fn a_leader_keeps_the_lead_if_its_successor_is_silent_or_no_voter() {
    run(async |group| {
        let voters = group.led(3).await;
        let [a, b, c] = &voters[..] else { unreachable!() };
        let before = term(a);
        assert_eq!(a.transfer_lead(a.id()).await, Ok(()));
        assert_eq!(a.transfer_lead(7).await, Err(TransferError::NotAVoter));
        assert!(matches!(b.transfer_lead(c.id()).await, Err(TransferError::NotLeader(_))));
        group.isolate("c");
        // The successor has the whole log the first time, and is behind the second time.
        for number in 0..2 {
            assert_eq!(a.transfer_lead(c.id()).await, Err(TransferError::NotReady));
            propose(a, number).await;
        }
        assert_eq!(term(a), before);
        assert_eq!(a.transfer_lead(b.id()).await, Ok(()));
    });
}

#[test]
fn a_power_loss_at_any_moment_of_a_transfer_loses_no_command_and_leaves_a_leader() {
    for (victim, node) in NODES.into_iter().enumerate().take(3) {
        for moment_ms in (0..100).step_by(5) {
            run(async |group| {
                let mut voters = group.led(3).await;
                group.switch.lock().round_trip = 6 * MILLI;
                group.pace.lock().sync = 15 * MILLI;
                let index = propose(&voters[0], 2).await;
                let (from, to) = (voters[0].clone(), voters[1].id());
                let transfer = tokio::spawn(async move { from.transfer_lead(to).await });
                sleep(moment_ms * MILLI).await;
                if victim == 0 {
                    transfer.abort();
                }
                group.cut_power(node, voters.remove(victim)).await;
                sleep(LEASE * 3 / 4).await;
                assert_eq!(propose(leader(&voters).await, 3).await, index + 1);
                has(&group.start(node).await, index + 1).await;
            });
        }
    }
}

#[test]
fn the_leader_reports_the_lag_and_the_silence_of_its_followers() {
    run(async |group| {
        let mut voters = group.led(3).await;
        voters.push(group.start("d").await);
        group.isolate("c");
        group.isolate("d");
        propose(&voters[0], 2).await;
        timeout(LEASE, voters[0].change_voters(all(&voters))).await.expect_err("it waits");
        let mut followers = voters[0].followers();
        followers.sort_by(|one, other| one.voter.node.cmp(&other.voter.node));
        let is_silent = |silence| silence >= LEASE;
        let seen = followers.iter().map(|it| (it.votes, it.lag, it.silence.map(is_silent)));
        let expected = [(true, 0, Some(false)), (true, 2, Some(true)), (false, 5, None)];
        assert_eq!(seen.collect::<Vec<_>>(), expected);
        assert_eq!(voters[1].followers(), []);
        voters[0].change_voters(all(&voters[..3])).await.unwrap();
        assert_eq!(voters[0].followers().len(), 2, "the member without a vote is removed");
    });
}

#[test]
fn a_voter_reports_the_time_of_its_syncs_and_the_length_of_its_file() {
    run(async |group| {
        let voters = group.led(1).await;
        let (before, sync) = (voters[0].disk(), 30 * MILLI);
        group.pace.lock().sync = sync;
        propose(&voters[0], 2).await;
        let disk = voters[0].disk();
        assert_eq!((disk.syncs - before.syncs, disk.last_sync), (1, sync));
        assert_eq!(disk.sync_time - before.sync_time, sync);
        assert_eq!(disk.file_bytes, group.disks["a"].used_bytes());
    });
}
