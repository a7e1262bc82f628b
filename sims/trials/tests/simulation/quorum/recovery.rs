//! The recovery of a group from one disk.

use std::sync::Arc;

use umbel_ownership::__private::quorum::{Recovery, RecoveryError, Voter};
use umbel_sims::{Disk, FailedSync};

use super::Numbers;
use super::group::{NODES, all, fill, has, leader, propose, run};

async fn open(disk: &Disk) -> Result<Recovery<Numbers>, RecoveryError> {
    Recovery::open(Arc::new(disk.storage()), "quorum".parse().unwrap(), Numbers::default()).await
}

#[test]
fn one_disk_becomes_a_group_with_the_whole_table_that_ignores_the_old_voters_and_grows_again() {
    run(async |group| {
        let voters = group.led(3).await;
        // The file gets a snapshot, and entries after it.
        for _ in 0..10 {
            voters[0].propose(vec![1; 8192]).await.unwrap();
        }
        let last = fill(&voters[0], 10).await;
        has(&voters[1], last).await;
        let (old, table) = (all(&voters), voters[1].read(|it| it.0.clone()));
        group.cut_power("b", voters[1].clone()).await;
        voters[1].stop().await;

        let mut recovery = open(&group.disks["b"]).await.unwrap();
        assert_eq!((recovery.cluster(), recovery.node(), recovery.index()), ("test", "b", last));
        assert_eq!(recovery.voters(), old.into_iter().collect());
        assert_eq!(recovery.table().0, table);
        recovery.raise_index(1000);
        recovery.raise_index(5);
        recovery.execute(&9_u64.to_le_bytes());
        recovery.finish(77).await.unwrap();

        let b = [group.start("b").await];
        let b = leader(&b).await;
        assert_eq!(b.voters(), [Voter { id: 77, node: "b".to_owned() }].into());
        assert_eq!(propose(b, 10).await, 1002);
        for node in ["a", "c"] {
            group.disks.remove(node);
        }
        let (a, c) = (group.start("a").await, group.start("c").await);
        b.change_voters(all([&a, b, &c])).await.unwrap();
        has(&c, 1002).await;
        let expected = table.into_iter().chain([(1001, 9), (1002, 10)]).collect();
        assert_eq!(c.read(|it| it.0.clone()), expected);
    });
}

#[test]
fn a_recovery_that_fails_or_finds_no_group_changes_nothing() {
    run(async |group| {
        let empty = Disk::new();
        assert!(matches!(open(&empty).await, Err(RecoveryError::NoGroup)));
        assert_eq!(empty.used_bytes(), 0);
        group.start("d").await.stop().await;
        assert!(matches!(open(&group.disks["d"]).await, Err(RecoveryError::NoGroup)));

        let voters = group.led(3).await;
        voters[2].stop().await;
        let disk = &group.disks[NODES[2]];
        let recovery = open(disk).await.unwrap();
        disk.fail_syncs(1, FailedSync::Dropped);
        assert!(matches!(recovery.finish(77).await, Err(RecoveryError::Write(_))));
        assert_eq!(open(disk).await.unwrap().voters().len(), 3);
    });
}
