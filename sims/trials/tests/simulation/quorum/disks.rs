//! Voters whose disks fail, lose power or are lost.

use std::time::Duration;

use umbel::actors::storage::{Journal, JournalOptions};
use umbel_ownership::__private::quorum::{
    COMMAND_BYTES_MAX, ChangeError, FormError, NotLeader, StartError, Undecided, Voter,
};
use umbel_sims::{Disk, FailedSync};

use super::group::{all, has, leader, propose, run};

#[test]
fn a_formed_group_and_its_commands_survive_a_power_loss_of_all_voters() {
    run(async |group| {
        let voters = group.formed().await;
        let members = all(&voters);
        for (node, voter) in ["a", "b", "c"].into_iter().zip(voters) {
            group.cut_power(node, voter).await;
        }
        let voters = [group.start("a").await, group.start("b").await, group.start("c").await];
        assert_eq!(all(&voters), members, "the ids are on the disks");
        assert!(voters[0].voters().into_iter().eq(sorted(members.clone())), "so is the group");
        let again = voters[0].form(members).await;
        assert_eq!(again, Err(FormError::AlreadyFormed));
        let index = propose(leader(&voters).await, 5).await;
        for (node, voter) in ["a", "b", "c"].into_iter().zip(voters) {
            group.cut_power(node, voter).await;
        }
        let voters = [group.start("b").await, group.start("c").await];
        has(leader(&voters).await, index).await;
    });
}

fn sorted(mut voters: Vec<Voter>) -> Vec<Voter> {
    voters.sort();
    voters
}

#[test]
fn a_voter_that_has_lost_its_disk_gets_a_new_id_and_votes_only_after_it_was_added() {
    run(async |group| {
        let [a, b, c] = group.formed().await;
        let index = propose(leader(&[a.clone(), b.clone(), c.clone()]).await, 5).await;
        let old = c.id();
        group.cut_power("c", c).await;
        group.disks.remove("c");
        let c = group.start("c").await;
        assert_ne!(c.id(), old);
        // The other two still ask the old voter. With one of them, there is no majority.
        group.cut_power("b", b).await;
        let term = a.leadership().borrow().term;
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(a.confirm().await, Err(NotLeader::default()));
        assert!(c.voters().is_empty() && c.leadership().borrow().leader.is_none());
        let b = group.start("b").await;
        let both = [a.clone(), b.clone()];
        let leader_now = leader(&both).await;
        assert!(leader_now.leadership().borrow().term >= term);
        leader_now.change_voters(all([&a, &b, &c])).await.expect("they are changed");
        has(&c, index).await;
        assert!(c.voters().into_iter().eq(sorted(all([&a, &b, &c]))));
        // Now it counts.
        group.cut_power("b", b).await;
        let two = [a, c];
        propose(leader(&two).await, 6).await;
    });
}

#[test]
fn a_voter_with_a_failing_disk_stops_and_reports_it_and_the_others_go_on() {
    for fault in [
        |disk: &Disk| disk.full_at(disk.used_bytes()),
        |disk: &Disk| disk.fail_writes(1),
        |disk: &Disk| disk.fail_syncs(1, FailedSync::Dropped),
        |disk: &Disk| disk.fail_syncs(1, FailedSync::Readable),
    ] {
        run(async |group| {
            let voters = group.formed().await;
            let first = leader(&voters).await;
            propose(first, 1).await;
            let broken = voters.iter().position(|voter| voter.id() == first.id()).unwrap();
            let node = ["a", "b", "c"][broken];
            fault(&group.disks[node]);
            // The command is on no disk, or on those of the others.
            let lost = first.propose(2_u64.to_le_bytes().to_vec()).await;
            assert_eq!(lost, Err(Undecided::Unknown));
            let mut state = first.leadership();
            let state = state.wait_for(|now| now.fault.is_some()).await.unwrap().clone();
            assert!(!state.is_here && state.leader.is_none(), "{state:?}");
            assert_eq!(first.propose(vec![3; 8]).await, Err(Undecided::Stopped));
            let others: Vec<_> =
                voters.iter().filter(|voter| voter.id() != first.id()).cloned().collect();
            let index = propose(leader(&others).await, 4).await;
            first.stop().await;
            group.disks[node].heal();
            has(&group.start(node).await, index).await;
        });
    }
}

#[test]
fn a_voter_that_was_away_for_long_gets_a_snapshot_in_parts() {
    run(async |group| {
        let [a, b, c] = group.formed().await;
        leader(&[a.clone(), b.clone(), c.clone()]).await;
        group.cut_power("c", c).await;
        let two = [a, b];
        let leader = leader(&two).await;
        let mut last = 0;
        for round in 0..200 {
            let commands = (0..50_u64).map(|number| propose(leader, round * 50 + number));
            last = futures_util::future::join_all(commands).await.into_iter().max().unwrap();
        }
        assert_eq!(last, 10_000, "each command has an index of its own");
        let c = group.start("c").await;
        has(&c, last).await;
        assert_eq!(c.read(|table| table.0.clone()), leader.read(|table| table.0.clone()));
        let disk = group.disks["a"].used_bytes();
        assert!(disk < 500_000, "the log is replaced by snapshots, and the disk has {disk} bytes");
    });
}

#[test]
fn commands_of_the_maximum_length_are_executed_and_longer_ones_refused() {
    run(async |group| {
        let voters = group.formed().await;
        let leader = leader(&voters).await;
        let longest = (0..20).map(|_| leader.propose(vec![1; COMMAND_BYTES_MAX]));
        let indices = futures_util::future::try_join_all(longest).await.unwrap();
        assert!(indices.iter().map(|(index, _)| *index).eq(1..=20));
        for voter in &voters {
            has(voter, 20).await;
        }
        let too_long = leader.propose(vec![1; COMMAND_BYTES_MAX + 1]).await;
        assert!(matches!(too_long, Err(Undecided::TooLong { .. })), "{too_long:?}");
        let follower = voters.iter().find(|voter| voter.id() != leader.id()).unwrap();
        let led = follower.leadership().borrow().leader.clone();
        let refused = follower.propose(vec![1]).await;
        assert_eq!(refused, Err(NotLeader { leader: led.clone() }.into()));
        assert_eq!(follower.confirm().await, Err(NotLeader { leader: led }));
        assert_eq!(leader.change_voters([]).await, Err(ChangeError::NoVoters));
    });
}

/// Opens the file of a voter, and returns it with its records.
async fn journal(disk: &Disk) -> (Journal, Vec<Vec<u8>>) {
    let (storage, path, mut records) = (disk.storage(), "quorum".parse().unwrap(), Vec::new());
    let keep = |record: &[u8]| records.push(record.to_vec());
    let journal = Journal::open(&storage, &path, JournalOptions::default(), keep).await;
    (journal.unwrap(), records)
}

#[test]
fn after_a_power_loss_in_its_first_start_a_file_of_version_1_is_as_before_or_has_version_3() {
    for moment_ms in (0..80).step_by(5) {
        run(async |group| {
            group.started = moment_ms;
            group.led(1).await[0].stop().await;
            let mut old = journal(&group.disks["a"]).await.1;
            old[0][0] = 1;
            let disk = Disk::new();
            journal(&disk).await.0.append_and_sync(&old).await.unwrap();
            group.disks.insert("a".to_owned(), disk.clone());
            group.pace.lock().sync = Duration::from_millis(10);

            let moment = Duration::from_millis(moment_ms);
            let started = tokio::time::timeout(moment, group.try_start("a")).await;
            group.lose_power("a");
            drop(started);
            let records = journal(&disk).await.1;
            assert!(records.starts_with(&old), "{moment_ms} ms");
            assert!(records.get(old.len()).is_none_or(|next| next[0] == 3), "{moment_ms} ms");

            let a = [group.start("a").await];
            assert_eq!(propose(leader(&a).await, 2).await, 2);
            a[0].stop().await;
            assert_eq!(journal(&disk).await.1[old.len()][0], 3);
        });
    }
}

#[test]
fn a_voter_does_not_start_on_the_file_of_another_node() {
    run(async |group| {
        let a = group.start("a").await;
        a.stop().await;
        let disk = group.disks["a"].clone();
        group.disks.insert("b".to_owned(), disk);
        let refused = group.try_start("b").await.unwrap_err();
        assert!(matches!(refused, StartError::Foreign { .. }), "{refused}");
        assert!(refused.to_string().contains("node a of test"), "{refused}");
    });
}
