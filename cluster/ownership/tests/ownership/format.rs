//! The facts that the table stores beside its grants, and a journal of format 1.

use std::assert_matches;
use std::sync::Arc;

use futures_util::future::join_all;
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_ownership::{Kind, Ownership, OwnershipError, Survivor, VoterRole};

use crate::actors::{Order, SCOUT, Scout};
use crate::cluster::{Cluster, until};
use crate::fleet::Fleet;

async fn offer(owned: &Ownership, number: usize) -> Result<(), OwnershipError> {
    owned.offer(&Kind::<bool, Order>::new(number.to_string().leak()), Scout).await
}

#[tokio::test(start_paused = true)]
async fn types_are_compared_and_settings_outlast_restarts_and_a_recovery() {
    let mut fleet = Fleet::of("abc").await;
    fleet.start("d").await;
    fleet.on('a').offer(&SCOUT, Scout).await.unwrap();
    fleet.on('a').remove_voter("d").await.unwrap();
    fleet.on('a').pause_balancing().await.unwrap();
    fleet.assert_leases_held().await;
    let other = fleet.on('b').offer(&Kind::<u8, Order>::new("scout"), |_| Scout(false)).await;
    assert_matches!(other, Err(OwnershipError::Mismatch { .. }));

    fleet.crash("abcd").await;
    let survivor = Survivor::open(fleet.storage('c').await).await.unwrap();
    survivor.recover(&System::new("tool")).await.unwrap();
    fleet.start("abc").await;
    fleet.wait_for_voters("abc").await;
    assert!(fleet.cluster.disk("a").join("ownership.journal.outdated").exists());
    let a = fleet.on('a');
    let settings = || (a.is_balancing_paused(), a.voter_states().get(3).map(|it| it.role));
    assert_eq!(settings(), (true, Some(VoterRole::Removed)));
    a.resume_balancing().await.unwrap();
    a.admit_voter("d").await.unwrap();
    assert_eq!(settings(), (false, None));
}

#[tokio::test(start_paused = true)]
async fn a_node_offers_1024_kinds_at_once() {
    let cluster = Cluster::new();
    let _a = cluster.dev("a", &[]).await;
    let b = cluster.dev("b", &["a"]).await;
    let offered = join_all((0..1024).map(|it| offer(&b.owned, it))).await;
    assert_eq!(offered.into_iter().find(Result::is_err), None);
    assert_eq!(offer(&b.owned, 1024).await, Err(OwnershipError::Full));
}

#[tokio::test(start_paused = true)]
async fn a_quorum_that_is_recovered_from_a_journal_of_format_1_keeps_its_actors() {
    let cluster = Cluster::new();
    let disk = cluster.disk("a");
    std::fs::create_dir_all(&disk).unwrap();
    std::fs::write(disk.join("ownership.journal"), include_bytes!("format-1.journal")).unwrap();
    let survivor = Survivor::open(Arc::new(DirStorage::open(disk).await.unwrap())).await.unwrap();
    assert_eq!(survivor.spawned(), 1);
    let floor = survivor.recover(&System::new("tool")).await.unwrap();

    let builder = cluster.builder(&cluster.node("a", &[]).await).await;
    let owned = builder.voters(["a"]).start().await.unwrap();
    owned.offer(&SCOUT, Scout).await.unwrap();
    until(async || owned.holder("x").await.unwrap().is_some_and(|it| it.epoch > floor)).await;
    assert!(owned.find("x").await.unwrap().unwrap().ask(Order::Where).await.unwrap().1 > floor);
}
