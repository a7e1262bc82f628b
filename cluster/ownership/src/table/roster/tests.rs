use std::time::Duration;

use tokio::time::Instant;
use umbel_cluster::protocol::{Incarnation, NodeId, NodeName};

use super::{Finding, Outage, RELAYS_MAX, Roster, SILENCE_MAX};
use crate::table::packet::{LeaderEpoch, Path, Status};

fn name(text: &str) -> NodeName {
    text.parse().unwrap()
}

fn id(node: &str) -> NodeId {
    NodeId { name: name(node), incarnation: Incarnation(1) }
}

fn follows() -> Status {
    Status { disk: Some(1), group: Some(7), ..Status::default() }
}

fn leads(number: u64) -> Status {
    let voters = ["p", "q", "r"].map(name).into();
    Status { leads: Some(LeaderEpoch { group: 7, number }), voters, ..follows() }
}

/// Returns the roster of a node that hears the voters `p`, `q` and `r`, of which `p` leads.
fn roster(now: Instant) -> Roster {
    let mut roster = Roster::new(name("x"));
    roster.own.group = Some(7);
    for (node, status) in [("p", leads(1)), ("q", follows()), ("r", follows())] {
        roster.linked.insert(name(node), id(node));
        roster.hear(now, name(node), status);
    }
    roster.choose_leader();
    roster
}

/// Runs a round with answers of `p`, each with its relay and its round. Returns the chosen relay.
fn round(roster: &mut Roster, at: Instant, answers: &[(Option<&str>, u64)]) -> Option<NodeName> {
    roster.begin_round();
    for &(via, round) in answers {
        let path = Path { node: name("p"), via: via.map(name) };
        roster.find(Finding { at, path, round, status: leads(1) });
    }
    roster.end_round();
    roster.choose_leader().unwrap().0.via
}

#[test]
fn a_relay_is_used_only_while_it_answers_sooner_than_the_direct_path() {
    let now = Instant::now();
    let mut roster = roster(now);
    for (answers, expected) in [
        (&[(Some("q"), 1), (None, 1)][..], None),
        (&[], None),
        (&[(Some("r"), 3), (Some("q"), 3)], Some("r")),
        (&[(Some("q"), 4), (Some("r"), 4)], Some("r")),
        (&[], Some("r")),
        (&[(None, 2), (Some("q"), 6)], Some("q")),
        (&[(Some("q"), 7), (None, 7)], None),
    ] {
        assert_eq!(round(&mut roster, now, answers), expected.map(name), "{answers:?}");
    }
}

#[test]
fn a_detour_ends_with_its_link_with_silence_and_with_a_newer_leader_epoch() {
    let now = Instant::now();
    let ends: [fn(&mut Roster, Instant); 3] = [
        |roster, _| roster.unlink(&id("q")),
        |roster, now| roster.forget_silent(now + SILENCE_MAX),
        |roster, now| drop(roster.hear(now, name("r"), leads(2))),
    ];
    for end in ends {
        let mut roster = roster(now + Duration::from_secs(1));
        assert_eq!(round(&mut roster, now, &[(Some("q"), 1)]), Some(name("q")));
        end(&mut roster, now);
        assert_eq!(roster.choose_leader().unwrap().0.via, None);
    }
}

#[test]
fn the_leader_of_another_group_is_not_followed_through_a_relay() {
    let at = Instant::now();
    let mut roster = roster(at);
    let status = Status { leads: Some(LeaderEpoch { group: 6, number: 9 }), ..follows() };
    roster.find(Finding {
        at,
        path: Path { node: name("z"), via: Some(name("q")) },
        round: 1,
        status,
    });
    roster.end_round();
    assert_eq!(roster.choose_leader().unwrap().0, Path::direct(name("p")));
}

#[test]
fn a_round_asks_the_leader_and_a_few_relays_with_voters_first() {
    let now = Instant::now();
    let mut roster = roster(now);
    for node in ["a", "b", "c", "d"] {
        roster.hear(now, name(node), Status { disk: (node == "d").then_some(1), ..follows() });
    }
    let asked: [_; 1 + RELAYS_MAX] = ["p", "q", "r", "d", "a"].map(name);
    assert_eq!(roster.begin_round(), asked);
}

#[test]
fn an_outage_is_blamed_on_the_majority_only_if_that_is_missing() {
    let now = Instant::now();
    let (mut roster, first_voters) = (roster(now), [name("gone")].into());
    roster.hear(now, name("p"), follows());
    assert_eq!(roster.outage(&first_voters), Outage::NoLeader);
    roster.unlink(&id("p"));
    assert_eq!(roster.outage(&first_voters).to_string(), "no link with the leader p");
    roster.hear(now, name("r"), Status { disk: None, ..follows() });
    assert_eq!(roster.outage(&first_voters), Outage::NoMajority(vec![name("p"), name("r")]));
}

#[test]
fn the_absences_that_a_leader_has_announced_outlast_it() {
    let (now, mut status) = (Instant::now(), leads(2));
    let mut roster = roster(now);
    status.away_seconds = vec![(name("r"), 400)];
    roster.hear(now, name("p"), status);
    roster.choose_leader();
    roster.unlink(&id("p"));
    assert!(roster.choose_leader().is_none());
    assert_eq!(roster.absences(), [(name("r"), Duration::from_secs(400))].into());
}

#[test]
fn a_leader_from_before_a_recovery_of_its_group_is_not_followed() {
    let now = Instant::now();
    for (group, number, is_followed) in [(7, 1000, false), (8, 1000, true), (7, 1, true)] {
        let (mut roster, mut status) = (roster(now), follows());
        status.recovery = Some(LeaderEpoch { group, number });
        roster.hear(now, name("q"), status);
        roster.unlink(&id("q"));
        assert_eq!(roster.leader().is_some(), is_followed, "group {group} at {number}");
    }
}

#[test]
fn a_node_is_lost_only_after_it_was_linked_and_its_status_ends_with_its_incarnation() {
    let now = Instant::now();
    let (mut roster, new) = (roster(now), NodeId { incarnation: Incarnation(2), ..id("q") });
    let presence = |roster: &Roster, node: &NodeId| (roster.has(node), roster.has_lost(node));
    assert_eq!(presence(&roster, &id("q")), (true, false));
    roster.link(&new);
    assert_eq!(roster.status(&name("q")), None);
    assert_eq!([&id("q"), &new].map(|it| presence(&roster, it)), [(false, true), (false, false)]);
    roster.hear(now, name("q"), follows());
    roster.forget_silent(now + SILENCE_MAX);
    assert_eq!(presence(&roster, &new), (false, true));
    roster.hear(now, name("q"), follows());
    assert_eq!(presence(&roster, &new), (true, false));
}
