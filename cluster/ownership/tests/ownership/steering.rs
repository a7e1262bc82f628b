//! The calls by which an operator sees, changes and recovers the voters.

use tokio::time::sleep;
use umbel_actors::System;
use umbel_ownership::{Placed, RecoverError, Survivor, VoterError, VoterHealth};

use crate::actors::{Order, SCOUT, Scout};
use crate::cluster::{SECOND, until};
use crate::fleet::Fleet;

/// Returns the view of a node as text.
fn view(fleet: &Fleet, node: char) -> String {
    let states = fleet.on(node).voter_states().into_iter();
    states.map(|it| format!("{} {} {}", it.node, it.role, it.health)).collect::<Vec<_>>().join(", ")
}

#[tokio::test(start_paused = true)]
async fn a_node_lists_the_voters_also_without_a_quorum() {
    let mut fleet = Fleet::of("abc").await;
    fleet.start("d").await;
    let healthy = "a leader healthy, b voter healthy, c voter healthy, d spare healthy";
    until(async || view(&fleet, 'd') == healthy).await;
    fleet.crash("ab").await;
    let broken = "a voter away, b voter away, c voter healthy, d spare healthy";
    until(async || view(&fleet, 'd') == broken).await;
    assert_eq!(fleet.on('d').remove_voter("a").await, Err(VoterError::NoQuorum));
    until(async || !fleet.on('d').is_ready()).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_with_a_new_disk_is_ready_only_when_it_votes_again() {
    let mut fleet = Fleet::of("abc").await;
    fleet.crash("c").await;
    std::fs::remove_dir_all(fleet.cluster.disk("c")).unwrap();
    let (node, builder) = fleet.node('c', "ab").await;
    let c = builder.start().await.unwrap();
    let passes_probe = || node.owner().unwrap().is_ready();
    assert!(c.has_lease() && !c.is_ready() && !passes_probe());
    until(async || c.is_ready() && passes_probe()).await;
    fleet.leave("b").await;
    assert_eq!(fleet.voters(), "abc");
    c.claim("decided by a and c", Scout(false)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_removed_voter_stays_out_under_other_leaders_until_it_is_admitted() {
    let mut fleet = Fleet::of("abc").await;
    fleet.start("de").await;
    fleet.on('e').replace_voter("a", "e").await.unwrap();
    fleet.wait_for_voters("bce").await;
    fleet.on('b').retire().await.unwrap();
    fleet.wait_for_voters("cde").await;
    fleet.crash("d").await;
    fleet.on('a').transfer_lead(Some("e")).await.unwrap();
    fleet.on('a').remove_voter("d").await.unwrap();
    fleet.assert_leases_held().await;
    let expected =
        "a removed healthy, b removed healthy, c spare healthy, d removed away, e leader healthy";
    assert_eq!(view(&fleet, 'c'), expected);
    fleet.on('c').admit_voter("a").await.unwrap();
    fleet.wait_for_voters("ace").await;
}

#[tokio::test(start_paused = true)]
async fn the_lead_goes_to_the_named_voter_or_to_any_other() {
    let fleet = Fleet::of("abc").await;
    sleep(SECOND).await;
    for to in ["c", "c", "b"] {
        fleet.on('a').transfer_lead(Some(to)).await.unwrap();
        assert_eq!(fleet.on('a').leader().unwrap(), to);
    }
    fleet.on('b').transfer_lead(None).await.unwrap();
    let next = fleet.on('b').leader().unwrap();
    assert_ne!(next, "b");
    fleet.assert_leases_held().await;
    assert_eq!(fleet.on('b').leader().unwrap(), next);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_cannot_work_is_refused() {
    let mut fleet = Fleet::of("a").await;
    let a = fleet.on('a').clone();
    assert_eq!(a.retire().await, Err(VoterError::NoSuccessor));
    assert_eq!(a.transfer_lead(None).await, Err(VoterError::NoSuccessor));
    assert_eq!(a.remove_voter("no name").await, Err(VoterError::NoSuchNode("no name".into())));
    fleet.start("bcd").await;
    until(async || fleet.voters().len() == 3).await;
    let voters = a.voters();
    let spare = ["b", "c", "d"].into_iter().find(|it| !fleet.voters().contains(it)).unwrap();
    assert_eq!(a.transfer_lead(Some(spare)).await, Err(VoterError::NotAVoter(spare.into())));
    assert_eq!(a.replace_voter(&voters[1], "a").await, Err(VoterError::NotASpare("a".into())));
    fleet.crash(&voters[1]).await;
    let (node, health) = (voters[1].clone(), VoterHealth::Away);
    assert_eq!(a.transfer_lead(Some(&node)).await, Err(VoterError::Unhealthy { node, health }));
    assert_eq!(a.voters(), voters);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_only_join_forms_no_quorum() {
    let fleet = Fleet::of("a").await;
    let (_b, builder) = fleet.node('b', "").await;
    let why =
        builder.voters(["b"]).join_only().start_within(20 * SECOND).start().await.unwrap_err();
    assert!(why.to_string().contains("`join_only` forbids"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_recovery_from_an_outdated_disk_keeps_actors_raises_epochs_and_disarms_the_other_disks() {
    let mut fleet = Fleet::of("abc").await;
    fleet.on('c').offer(&SCOUT, Scout).await.unwrap();
    fleet.on('c').spawn(&SCOUT, false, Placed::named("kept")).await.unwrap();
    sleep(SECOND).await;
    fleet.crash("c").await;
    fleet.on('a').offer(&SCOUT, Scout).await.unwrap();
    let mut missed = 0;
    for number in 0..20 {
        let placed = Placed::named(format!("missed {number}"));
        let scout = fleet.on('a').spawn(&SCOUT, false, placed).await.unwrap();
        missed = scout.ask(Order::Where).await.unwrap().1;
    }
    fleet.crash("ab").await;

    let survivor = Survivor::open(fleet.storage('c').await).await.unwrap();
    assert_eq!((survivor.cluster(), survivor.node(), survivor.spawned()), ("dev", "c", 1));
    assert_eq!(survivor.voters(), ["a", "b", "c"]);
    assert!(survivor.last_epoch() < missed);
    let floor = survivor.recover(&System::new("tool")).await.unwrap();
    assert!(floor > missed);

    // The two other disks are a majority of the old group, and have longer logs.
    fleet.start("abc").await;
    fleet.wait_for_voters("abc").await;
    until(async || "abc".chars().all(|node| fleet.on(node).is_ready())).await;
    assert!(fleet.cluster.disk("a").join("ownership.journal.outdated").exists());
    fleet.assert_leases_held().await;
    fleet.leave("c").await;
    fleet.on('b').offer(&SCOUT, Scout).await.unwrap();
    let kept = fleet.on('a').find("kept").await.unwrap().unwrap();
    assert!(kept.ask(Order::Where).await.unwrap().1 > floor);
    assert_eq!(fleet.on('a').holder("missed 0").await, Ok(None));

    // The new files open as they are, and can be recovered in their turn.
    fleet.crash("ab").await;
    fleet.start("ab").await;
    fleet.crash("ab").await;
    let survivor = Survivor::open(fleet.storage('b').await).await.unwrap();
    let second = survivor.epochs_above(2 * floor).recover(&System::new("tool")).await.unwrap();
    assert_eq!(second, 2 * floor);
    fleet.start("abc").await;
    until(async || fleet.voters() == "abc" && fleet.on('c').is_ready()).await;
    assert!(fleet.cluster.disk("c").join("ownership.journal.outdated").exists());
}

#[tokio::test(start_paused = true)]
async fn a_recovery_refuses_a_disk_that_has_never_voted_and_a_floor_out_of_range() {
    let mut fleet = Fleet::of("a").await;
    fleet.start("b").await;
    fleet.crash("ab").await;
    for disk in ['b', 'z'] {
        assert!(matches!(
            Survivor::open(fleet.storage(disk).await).await,
            Err(RecoverError::NoTable)
        ));
    }
    let survivor = Survivor::open(fleet.storage('a').await).await.unwrap().epochs_above(u64::MAX);
    assert!(matches!(survivor.recover(&System::new("tool")).await, Err(RecoverError::Floor)));
}

/// Compiles only while these futures are `Sync`, as they were released.
fn _requests_are_sync(owned: &umbel_ownership::Ownership) -> impl Sync {
    (owned.holder("a"), owned.stop("a"), owned.set_voter_count(3))
}
