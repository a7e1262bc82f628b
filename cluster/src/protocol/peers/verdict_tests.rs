//! Tests of the evidence on which [`Peers`] declares a member down, and of who learns of it.

use foca::State;

use super::swim::tests::{gossip, notice_of_down, read};
use super::tests::{Harness, ME, broken, dials, hello, member, node, secs};
use super::*;
use crate::protocol::Over;

/// The peers of the tested node. The id of each link is the index of its peer.
const PEERS: [&str; 4] = ["a", "b", "c", "d"];

fn cluster() -> Harness {
    let mut harness = Harness::new();
    for (link, name) in (0..).zip(PEERS) {
        harness.accept_link(node(name, 1), link);
        harness.gossip(link, &[]);
    }
    harness
}

/// Lets time pass while data arrives on the links `heard`. Returns all other outputs.
fn hear(harness: &mut Harness, heard: &[u64], millis: u64) -> Vec<PeersOutput> {
    let mut outputs = Vec::new();
    for _ in 0..millis / 100 {
        outputs.extend(harness.pass(Duration::from_millis(100)));
        for link in heard {
            outputs.extend(harness.step(PeersInput::Heard { link: LinkId(*link) }));
        }
    }
    outputs
}

/// Returns whether the tested node has sent a report that a peer is down.
fn has_spread_down(harness: &Harness, name: &str) -> bool {
    let mut reports = harness.packets.iter().flat_map(|(_, packet)| read(packet).1);
    reports.any(|report| report == (node(name, 1), State::Down))
}

/// Returns whether the tested node yields to the claim of a dialler with a side of this size.
fn yields_to_claim(harness: &mut Harness, by: &str, linked: u32) -> bool {
    let mut hello = hello(node(by, 1), 99);
    let side = Side { linked, first: "a".parse().unwrap() };
    hello.held.over = Some(Over { life: Incarnation(5), side });
    harness.hello(hello) == Err(Refusal::Renewing)
}

fn accuser<'a>(harness: &'a Harness, name: &str) -> Option<&'a str> {
    harness.peers.accuser(&node(name, 1)).map(NodeName::as_str)
}

#[test]
fn a_report_that_a_linked_peer_is_down_is_neither_believed_nor_spread() {
    let mut harness = cluster();
    hear(&mut harness, &[0, 1, 2], 3000);
    harness.gossip(0, &[(node("c", 1), State::Down), (node("d", 1), State::Down)]);
    assert_eq!(harness.member("c"), Some(MemberState::Alive));
    assert_eq!(harness.member("d"), Some(MemberState::Suspect), "its link is only quiet");
    hear(&mut harness, &[0, 1, 2, 3], 10_000);
    for name in ["c", "d"] {
        assert_eq!(harness.member(name), Some(MemberState::Alive));
        assert!(!has_spread_down(&harness, name));
    }
}

#[test]
fn a_packet_that_declares_this_node_down_does_not_make_it_renew() {
    let mut harness = cluster();
    harness.gossip(0, &[(node(ME, 5), State::Down)]);
    let packet = notice_of_down(&member(node("a", 1)), &node(ME, 5));
    harness.step(PeersInput::Swim { link: LinkId(0), packet });
    hear(&mut harness, &[0, 1, 2, 3], 10_000);
    assert_eq!(harness.peers.view().me, node(ME, 5));
}

#[test]
fn a_silence_of_all_peers_just_below_the_maximum_costs_no_membership() {
    let mut harness = cluster();
    hear(&mut harness, &[], 4500);
    for heard in 1..=4 {
        hear(&mut harness, &[0, 1, 2, 3][..heard], 100);
    }
    assert_eq!(PEERS.map(|name| harness.member(name)), [Some(MemberState::Alive); 4]);
}

#[test]
fn a_node_that_hears_a_majority_spreads_its_verdict() {
    let mut harness = cluster();
    hear(&mut harness, &[0, 1], 7000);
    for name in ["c", "d"] {
        assert_eq!(harness.member(name), Some(MemberState::Down));
        assert!(has_spread_down(&harness, name));
    }
}

#[test]
fn a_node_that_heard_no_majority_keeps_its_verdict_to_itself_and_yields() {
    let mut harness = cluster();
    hear(&mut harness, &[], 4500);
    hear(&mut harness, &[0, 1, 2], 10_000);
    assert_eq!(harness.member("d"), Some(MemberState::Down));
    assert!(!has_spread_down(&harness, "d"));
    let Err(Refusal::Over(over)) = harness.hello(hello(node("d", 1), 9)) else { panic!() };
    assert_eq!(over.side.linked, 0, "the links that have returned add no weight");
    assert!(yields_to_claim(&mut harness, "d", 3));
    assert_eq!(harness.peers.renewal_accuser().map(NodeName::as_str), Some("d"));
}

#[test]
fn a_node_that_has_heard_a_majority_all_along_wins_against_equally_many_links() {
    let mut harness = cluster();
    hear(&mut harness, &[0, 1, 2, 3], 6000);
    harness.step(PeersInput::LinkDown { link: LinkId(3), why: broken() });
    assert!(!yields_to_claim(&mut harness, "d", 3));
    assert!(!yields_to_claim(&mut harness, "d", 3), "nor does it yield to a repeated claim");
}

#[test]
fn a_node_that_was_paused_yields_to_equally_many_links() {
    let mut harness = cluster();
    harness.now = secs(4);
    harness.step(PeersInput::Tick);
    hear(&mut harness, &[0, 1, 2], 100);
    harness.step(PeersInput::LinkDown { link: LinkId(3), why: broken() });
    assert!(yields_to_claim(&mut harness, "d", 3));
}

#[test]
fn a_suspect_whose_link_breaks_has_time_to_link_again() {
    let mut harness = cluster();
    hear(&mut harness, &[0, 1, 2], 4900);
    harness.step(PeersInput::LinkDown { link: LinkId(3), why: broken() });
    assert!(!dials(&hear(&mut harness, &[0, 1, 2], 200)).is_empty(), "it is dialled at once");
    hear(&mut harness, &[0, 1, 2], 1700);
    assert_eq!(harness.member("d"), Some(MemberState::Suspect));
    hear(&mut harness, &[0, 1, 2], 100);
    assert_eq!(harness.member("d"), Some(MemberState::Down));
}

#[test]
fn a_peer_whose_lane_stalls_again_and_again_is_dialled_at_once_each_time() {
    let mut harness = Harness::new();
    harness.accept_link(node("z", 1), 0);
    harness.gossip(0, &[]);
    let mut link = LinkId(0);
    for _ in 0..10 {
        hear(&mut harness, &[link.0], 4000);
        let mut outputs = harness.step(PeersInput::LinkDown { link, why: broken() });
        outputs.extend(harness.pass(Duration::from_millis(100)));
        link = dials(&outputs).first().expect("the delay does not grow").0;
        harness.link_up(node("z", 1), link.0);
    }
    assert_eq!(harness.member("z"), Some(MemberState::Alive));
}

#[test]
fn a_node_answers_each_suspicion_of_a_peer_that_it_hears_at_once() {
    let mut harness = cluster();
    for _ in 0..2 {
        harness.packets.clear();
        let suspicion = [(member(node("c", 1)), State::Suspect)];
        let packet = gossip(&member(node("a", 1)), &member(node(ME, 5)), &suspicion);
        harness.step(PeersInput::Swim { link: LinkId(0), packet });
        let sent: Vec<_> = harness.packets.iter().map(|(link, it)| (link.0, read(it).1)).collect();
        assert_eq!(sent, [(0, vec![(node("c", 1), State::Alive)])]);
    }
}

#[test]
fn the_accuser_is_this_node_or_the_peer_from_which_the_claim_came_first() {
    let mut harness = cluster();
    harness.gossip(0, &[(node("y", 1), State::Suspect), (node("z", 1), State::Alive)]);
    harness.gossip(1, &[(node("y", 1), State::Suspect), (node("z", 1), State::Down)]);
    harness.step(PeersInput::LinkDown { link: LinkId(3), why: broken() });
    harness.step(PeersInput::Goodbye { link: LinkId(2) });
    for state in [MemberState::Suspect, MemberState::Down] {
        assert_eq!([harness.member("y"), harness.member("d")], [Some(state); 2]);
        let accusers = ["a", "c", "d", "y", "z"].map(|name| accuser(&harness, name));
        assert_eq!(accusers, [None, None, Some(ME), Some("a"), Some("b")]);
        hear(&mut harness, &[0, 1], 3000);
    }
}

#[test]
fn a_joining_node_asks_only_a_few_peers_and_its_seeds_for_all_members() {
    let mut harness = Harness::new();
    for link in 0..100 {
        harness.accept_link(node(&format!("p{link}"), 1), link);
    }
    let seed = harness.dial_out("seed", 1);
    assert_eq!(harness.packets.len(), 101, "each peer gets the profile");
    let asked = harness.packets.iter().filter(|(_, packet)| read(packet).0);
    let expected: Vec<_> = (0..8).map(LinkId).chain([seed]).collect();
    assert_eq!(asked.map(|(link, _)| *link).collect::<Vec<_>>(), expected);
}

#[test]
fn a_dial_does_not_bring_back_an_incarnation_that_was_replaced_in_the_meantime() {
    let mut harness = cluster();
    let link = dials(&harness.gossip(0, &[(node("z", 1), State::Alive)]))[0].0;
    harness.now += Duration::from_millis(1);
    harness.gossip(0, &[(node("z", 2), State::Alive)]);
    assert!(harness.events.contains(&(node("z", 1), MemberState::Down)));
    let close = PeersOutput::Close { link, why: LinkEnd::Unwanted };
    assert_eq!(harness.link_up(node("z", 1), link.0), [close]);
}

/// The report is false, or the peer's clock was set back. The refusal makes the peer renew.
#[test]
fn a_link_ends_when_a_reported_later_incarnation_of_its_peer_is_down() {
    let mut harness = cluster();
    harness.gossip(0, &[(node("e", 9), State::Alive)]);
    harness.accept_link(node("e", 1), 7);
    harness.gossip(0, &[(node("e", 9), State::Down)]);
    hear(&mut harness, &[0, 1, 2, 3, 7], 2000);
    assert!(!harness.is_linked_by("e", LinkId(7)));
    let refused = harness.hello(hello(node("e", 1), 8));
    assert!(matches!(&refused, Err(Refusal::Over(over)) if over.life.0 == 9), "{refused:?}");
}
