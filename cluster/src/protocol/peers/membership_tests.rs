//! Tests of how membership changes affect [`Peers`].

use super::tests::{Harness, ME, broken, dialled, dials, hello, member, node, secs};
use super::*;
use crate::protocol::{
    Endpoint, Incarnation, LinkEnd, LinkId, NodeName, Over, PeersOutput, Reason,
};

fn side_against(harness: &Harness, peer: &str) -> Side {
    harness.peers.side_against(&peer.parse().unwrap())
}

/// Makes a peer dial with the claim that this node is down. Returns the outputs.
fn claim(harness: &mut Harness, by: NodeId, side_linked: u32) -> Vec<PeersOutput> {
    let side = Side { linked: side_linked, first: by.name.clone() };
    let mut hello = hello(by, 999);
    hello.held.over = Some(Over { life: harness.peers.me.incarnation, side });
    harness.step(PeersInput::HelloReceived { token: 1, hello })
}

/// Makes the peer `a` report a suspicion of this node that cannot be refuted.
fn suspect_for_good(harness: &mut Harness, link: u64) {
    let packet = swim::tests::last_suspicion(&member(node("a", 1)), &harness.peers.me);
    harness.step(PeersInput::Swim { link: LinkId(link), packet });
}

#[test]
fn a_silent_peer_is_suspect_then_down_within_the_configured_time() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    harness.gossip(7, &[]);
    harness.pass(secs(2));
    assert_eq!(harness.member("a"), Some(MemberState::Suspect));
    assert!(harness.is_linked_by("a", LinkId(7)), "it can still show that it is alive");
    let outputs = harness.pass(secs(3));
    assert_eq!(harness.member("a"), Some(MemberState::Down));
    let why = LinkEnd::Silent;
    let down = PeersOutput::PeerDown { peer: node("a", 1), link: LinkId(7), why };
    assert!(outputs.contains(&down), "{outputs:?}");
    let over = Over { life: Incarnation(1), side: side_against(&harness, "a") };
    assert_eq!(harness.hello(hello(node("a", 1), 8)), Err(Refusal::Over(over)));
    assert_eq!(harness.hello(hello(node("a", 2), 9)), Ok(vec![]), "a new incarnation is accepted");
}

#[test]
fn a_peer_whose_link_breaks_is_suspect_until_it_is_linked_again() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    harness.gossip(7, &[]);
    harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    assert_eq!(harness.member("a"), Some(MemberState::Suspect));
    harness.accept_link(node("a", 1), 8);
    assert_eq!(harness.member("a"), Some(MemberState::Alive));
    let states = [MemberState::Alive, MemberState::Suspect, MemberState::Alive];
    assert_eq!(harness.events, states.map(|state| (node("a", 1), state)));
}

/// Regression test for seed 1255 of the simulation `decisions`: a network failure delayed the
/// second lane of a link that a suspect had opened.
#[test]
fn a_link_that_is_not_up_when_its_peer_is_declared_down_never_comes_up() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    harness.gossip(7, &[]);
    harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    assert_eq!(harness.hello(hello(node("a", 1), 8)), Ok(vec![]), "a suspect can link again");
    let outputs = harness.pass(secs(3));
    assert_eq!(harness.member("a"), Some(MemberState::Down));
    let close = |why| PeersOutput::Close { link: LinkId(8), why };
    assert!(outputs.contains(&close(LinkEnd::Down)), "{outputs:?}");
    assert_eq!(harness.link_up(node("a", 1), 8), [close(LinkEnd::Unwanted)]);
}

#[test]
fn reports_do_not_make_a_peer_suspect_while_its_link_carries_data() {
    let mut harness = Harness::new();
    for (name, link) in [("a", 7), ("b", 8)] {
        harness.accept_link(node(name, 1), link);
        harness.gossip(link, &[]);
    }
    harness.gossip(7, &[(node("b", 1), foca::State::Suspect)]);
    assert_eq!(harness.member("b"), Some(MemberState::Alive));
    assert!(!harness.events.iter().any(|(_, state)| *state == MemberState::Suspect));
}

#[test]
fn an_incarnation_that_others_declared_down_stays_down() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    harness.gossip(7, &[(node("c", 4), foca::State::Alive)]);
    assert_eq!(harness.member("c"), Some(MemberState::Joining));
    harness.gossip(7, &[(node("c", 4), foca::State::Down)]);
    harness.gossip(7, &[(node("c", 4), foca::State::Alive)]);
    assert_eq!(harness.member("c"), Some(MemberState::Down));
    assert_eq!(harness.peers.accuser(&node("c", 4)), Some(&"a".parse().unwrap()));
    assert!(matches!(harness.hello(hello(node("c", 4), 8)), Err(Refusal::Over(_))));
    assert!(matches!(harness.hello(hello(node("c", 3), 8)), Err(Refusal::Over(_))));
    harness.accept_link(node("c", 5), 9);
    harness.gossip(9, &[]);
    assert_eq!(harness.member("c"), Some(MemberState::Alive));
}

#[test]
fn a_peer_that_was_declared_down_has_time_to_close_its_link_itself() {
    let mut harness = Harness::new();
    for (name, link) in [("a", 7), ("b", 8)] {
        harness.accept_link(node(name, 1), link);
        harness.gossip(link, &[]);
    }
    claim(&mut harness, node("b", 1), 0);
    assert_eq!(harness.member("b"), Some(MemberState::Down));
    assert!(harness.is_linked_by("b", LinkId(8)), "its goodbye may be on its way");
    let outputs = harness.step(PeersInput::Goodbye { link: LinkId(8) });
    assert!(matches!(outputs[1], PeersOutput::PeerDown { why: LinkEnd::Goodbye, .. }));
    assert_eq!(harness.member("b"), Some(MemberState::Left));

    harness.accept_link(node("c", 1), 9);
    harness.gossip(9, &[]);
    claim(&mut harness, node("c", 1), 0);
    let outputs = harness.pass(secs(2));
    let why = LinkEnd::Down;
    let down = PeersOutput::PeerDown { peer: node("c", 1), link: LinkId(9), why };
    assert!(outputs.contains(&down), "{outputs:?}");
}

#[test]
fn a_node_that_learns_that_it_was_declared_down_begins_a_new_incarnation() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    harness.now = secs(3);
    let outputs = claim(&mut harness, node("z", 1), 9);
    let why = LinkEnd::Renewed;
    let me = node(ME, 5 + 3_000_000);
    let expected = [
        PeersOutput::Close { link: LinkId(7), why: why.clone() },
        PeersOutput::PeerDown { peer: node("a", 1), link: LinkId(7), why },
        PeersOutput::Renewed { me: me.clone() },
        PeersOutput::Refuse { token: 1, refusal: Refusal::Renewing },
    ];
    assert_eq!(outputs, expected);
    assert_eq!(harness.peers.view().me, me);
    assert_eq!(harness.peers.renewal_accuser(), Some(&"z".parse().unwrap()));
    assert_eq!(
        harness.hello(hello(node("a", 1), 8)),
        Ok(vec![]),
        "a peer that was not down is accepted"
    );
}

#[test]
fn a_claim_about_an_incarnation_too_far_in_the_future_is_ignored() {
    let mut harness = Harness::new();
    let side = Side { linked: u32::MAX, first: "a".parse().unwrap() };
    let over = Over { life: Incarnation(u64::MAX), side };
    let mut lie = hello(node("a", 1), 8);
    lie.held.over = Some(over.clone());
    assert_eq!(harness.hello(lie), Ok(vec![]));
    let refusal = Refusal::Over(over);
    let by = "b".parse().unwrap();
    harness.step(PeersInput::DialRefused { link: LinkId(9), by, refusal });
    assert_eq!(harness.peers.view().me.incarnation, node(ME, 5).incarnation);
}

#[test]
fn when_both_nodes_declare_each_other_down_the_smaller_side_yields() {
    let claim = |linked: u32, first: &str| Over {
        life: Incarnation(5),
        side: Side { linked, first: first.parse().unwrap() },
    };
    let lonely = || {
        let mut harness = Harness::new();
        harness.accept_link(node("b", 1), 6);
        harness.accept_link(node("a", 1), 7);
        harness.gossip(6, &[]);
        harness.gossip(7, &[]);
        harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
        harness.pass(secs(1));
        harness.step(PeersInput::Heard { link: LinkId(6) });
        harness.pass(secs(1));
        assert_eq!(harness.member("a"), Some(MemberState::Down));
        harness
    };
    // This side consists of this node and `b`, which is the smallest name.
    for (over, yields) in [
        (claim(3, "z"), true),
        (claim(1, "a"), false),
        (claim(2, "a"), true),
        (claim(2, "c"), false),
    ] {
        let mut harness = lonely();
        harness.step(PeersInput::Heard { link: LinkId(6) });
        let mut hello = hello(node("a", 1), 8);
        hello.held.over = Some(over.clone());
        let mut outputs = harness.step(PeersInput::HelloReceived { token: 1, hello });
        let renewed = outputs.iter().any(|it| matches!(it, PeersOutput::Renewed { .. }));
        assert_eq!(renewed, yields, "after the claim {over:?}");
        let refused = outputs.pop();
        let Some(PeersOutput::Refuse { refusal, .. }) = refused else { panic!("{refused:?}") };
        assert_eq!(refusal == Refusal::Renewing, yields);
        assert_eq!(matches!(refusal, Refusal::Over(_)), !yields);
    }
}

#[test]
fn links_that_are_quiet_or_whose_peers_have_ended_do_not_count_for_a_side() {
    let mut harness = Harness::new();
    for (name, link) in [("a", 7), ("b", 8)] {
        harness.accept_link(node(name, 1), link);
        harness.gossip(link, &[]);
    }
    assert_eq!(side_against(&harness, "z"), Side { linked: 3, first: "a".parse().unwrap() });
    claim(&mut harness, node("a", 1), 0);
    assert!(harness.is_linked_by("a", LinkId(7)), "it has time to close its link itself");
    assert_eq!(side_against(&harness, "z"), Side { linked: 2, first: "b".parse().unwrap() });
    harness.pass(secs(2));
    assert_eq!(side_against(&harness, "z"), Side { linked: 0, first: ME.parse().unwrap() });
}

#[test]
fn a_dialler_that_was_declared_down_yields_unless_its_side_is_larger() {
    for (linked, yields) in [(1, false), (2, true), (3, true)] {
        let mut harness = Harness::new();
        harness.accept_link(node("b", 1), 6);
        harness.accept_link(node("z", 1), 7);
        harness.gossip(7, &[]);
        let outputs = harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
        let outputs = if dials(&outputs).is_empty() { harness.wake() } else { outputs };
        let (link, ..) = dialled(&outputs);
        let side = Side { linked, first: "z".parse().unwrap() };
        let refusal = Refusal::Over(Over { life: Incarnation(5), side });
        let outputs =
            harness.step(PeersInput::DialRefused { link, by: "z".parse().unwrap(), refusal });
        let renewed = outputs.iter().any(|it| matches!(it, PeersOutput::Renewed { .. }));
        assert_eq!(renewed, yields, "the other side has {linked} links");
        assert_eq!(harness.member("z"), (!yields).then_some(MemberState::Down));
    }
}

/// Both sides may consist of the same nodes. Then the names must decide, or neither node would
/// yield.
#[test]
fn when_both_nodes_declare_each_other_down_and_the_sides_are_equal_the_greater_name_yields() {
    for (other, yields) in [("a", true), ("z", false)] {
        let mut harness = Harness::new();
        harness.accept_link(node("aa", 1), 6);
        harness.gossip(6, &[(node(other, 1), foca::State::Down)]);
        let side = side_against(&harness, other);
        assert_eq!(harness.peers.yields_to(&other.parse().unwrap(), &side), yields, "to {other}");
    }
}

/// The incarnation that refuses a dial may be one with which the dialler was never linked.
#[test]
fn a_node_that_does_not_yield_declares_the_latest_reported_incarnation_down() {
    let mut harness = Harness::new();
    harness.accept_link(node("b", 1), 6);
    harness.accept_link(node("z", 1), 7);
    harness.gossip(7, &[]);
    harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    let outputs = harness.gossip(6, &[(node("z", 2), foca::State::Alive)]);
    let outputs = if dials(&outputs).is_empty() { harness.wake() } else { outputs };
    let (link, ..) = dialled(&outputs);
    let side = Side { linked: 0, first: "z".parse().unwrap() };
    let refusal = Refusal::Over(Over { life: Incarnation(5), side });
    harness.step(PeersInput::DialRefused { link, by: "z".parse().unwrap(), refusal });
    assert_eq!(harness.peers.ended_incarnation(&"z".parse().unwrap()), Some(Incarnation(2)));
}

/// The report may arrive on another link before this link ends, and it arrives only once.
#[test]
fn a_later_incarnation_reported_while_its_peer_was_linked_is_dialled_at_its_endpoint() {
    let mut harness = Harness::new();
    harness.accept_link(node("b", 1), 6);
    harness.accept_link(node("z", 1), 7);
    harness.gossip(7, &[]);
    let elsewhere: Endpoint = "elsewhere:1".parse().unwrap();
    let profile = Profile::default().with_endpoint(Some(elsewhere.clone()));
    let later = Member { node: node("z", 2), profile };
    harness.gossip_profiles(6, &[(later, foca::State::Alive)]);
    assert!(harness.is_linked_by("z", LinkId(7)), "a report does not fence an incarnation");
    harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    let mut dialled = Vec::new();
    while dialled.len() < 2 {
        for output in harness.wake() {
            let PeersOutput::Dial { link, endpoint, .. } = output else { continue };
            harness
                .step(PeersInput::DialFailed { link, reason: Reason::cut("connection refused") });
            dialled.push(endpoint);
        }
    }
    assert!(dialled.contains(&elsewhere), "{dialled:?}");
}

/// The member may be alive. If it were not dialled, neither node would find out.
#[test]
fn a_member_first_reported_as_suspect_or_down_is_dialled() {
    for state in [foca::State::Suspect, foca::State::Down] {
        let mut harness = Harness::new();
        harness.accept_link(node("b", 1), 6);
        let mut outputs = harness.gossip(6, &[(node("z", 4), state)]);
        outputs.extend(harness.pass(secs(1)));
        let expect = Some("z".parse().unwrap());
        let dialled: Vec<_> = dials(&outputs).into_iter().map(|(_, expect, _)| expect).collect();
        assert_eq!(dialled, [expect], "{state:?}");
        assert_eq!(
            harness.events.iter().any(|(peer, _)| peer.name.as_str() == "z"),
            state == foca::State::Suspect
        );
    }
}

/// The clock of `a` was ahead when it started the first time.
#[test]
fn a_node_whose_clock_was_set_back_is_told_its_latest_incarnation() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 9), 7);
    harness.gossip(7, &[]);
    let fenced = Err(Refusal::Fenced { known: Incarnation(9) });
    assert_eq!(harness.hello(hello(node("a", 3), 8)), fenced, "the later incarnation is running");
    harness.step(PeersInput::Goodbye { link: LinkId(7) });
    let refused = harness.hello(hello(node("a", 3), 8));
    assert!(matches!(&refused, Err(Refusal::Over(over)) if over.life.0 == 9), "{refused:?}");
    assert_eq!(harness.hello(hello(node("a", 10), 9)), Ok(vec![]));
}

#[test]
fn a_node_always_yields_to_a_claim_about_a_later_incarnation_of_its_own() {
    let side = |linked| Side { linked, first: "a".parse().unwrap() };
    let over = |life| Over { life: Incarnation(life), side: side(0) };
    let mut harness = Harness::new();
    harness.accept_link(node("b", 1), 6);
    harness.accept_link(node("c", 1), 7);
    let outputs = harness.step(PeersInput::Join { seeds: vec![super::tests::place("z")] });
    let (link, ..) = dialled(&outputs);
    let refused = |refusal| PeersInput::DialRefused { link, by: "z".parse().unwrap(), refusal };
    let outputs = harness.step(refused(Refusal::Over(over(9))));
    let me = node(ME, 10);
    assert!(outputs.contains(&PeersOutput::Renewed { me }), "{outputs:?}");

    // A claim about an incarnation that no clock can have reached is ignored.
    let mut harness = Harness::new();
    let outputs = harness.step(PeersInput::Join { seeds: vec![super::tests::place("z")] });
    let (link, ..) = dialled(&outputs);
    let refusal = Refusal::Over(over(u64::MAX));
    let by: NodeName = "z".parse().unwrap();
    let outputs = harness.step(PeersInput::DialRefused { link, by: by.clone(), refusal });
    let known = Incarnation(u64::MAX);
    assert_eq!(outputs, [PeersOutput::Superseded { by, known }]);
}

#[test]
fn a_node_begins_at_most_one_new_incarnation_per_maximum_backoff() {
    let mut harness = Harness::new();
    let mut incarnations = 0;
    for round in 0..100 {
        harness.now = Duration::from_millis(100 * round);
        let mut outputs = harness.step(PeersInput::Tick);
        outputs.extend(claim(&mut harness, node("a", 1), 9));
        incarnations +=
            outputs.iter().filter(|it| matches!(it, PeersOutput::Renewed { .. })).count();
    }
    assert_eq!(incarnations, 2, "in ten seconds");
}

#[test]
fn an_invalid_packet_or_one_with_another_sender_ends_its_link() {
    let me = member(node(ME, 5));
    let foreign = super::swim::tests::gossip(&member(node("b", 1)), &me, &[]);
    for packet in [vec![], vec![0; 40_000], vec![255; 100], foreign] {
        let mut harness = Harness::new();
        harness.accept_link(node("a", 1), 7);
        let outputs = harness.step(PeersInput::Swim { link: LinkId(7), packet });
        assert!(matches!(&outputs[0], PeersOutput::Close { why: LinkEnd::Violation(_), .. }));
    }
}

#[test]
fn a_link_stays_if_the_first_report_about_its_peer_says_that_it_is_down() {
    let mut harness = Harness::new();
    harness.accept_link(node("b", 1), 6);
    harness.accept_link(node("z", 1), 7);
    harness.gossip(6, &[(node("z", 1), foca::State::Down)]);
    harness.gossip(7, &[]);
    assert_eq!(harness.member("z"), Some(MemberState::Alive));
}

#[test]
fn a_late_refusal_does_not_end_an_incarnation_that_has_linked_since() {
    let mut harness = Harness::new();
    harness.accept_link(node("b", 1), 6);
    harness.accept_link(node("a", 1), 7);
    harness.gossip(7, &[]);
    let outputs = harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    let outputs = if dials(&outputs).is_empty() { harness.wake() } else { outputs };
    let (link, ..) = dialled(&outputs);
    harness.accept_link(node("a", 2), 8);
    let side = Side { linked: 0, first: "a".parse().unwrap() };
    let refusal = Refusal::Over(Over { life: Incarnation(5), side });
    harness.step(PeersInput::DialRefused { link, by: "a".parse().unwrap(), refusal });
    harness.gossip(8, &[]);
    assert_eq!(harness.member("a"), Some(MemberState::Alive));
}

#[test]
fn a_node_that_cannot_refute_two_suspicions_in_a_row_begins_the_second_incarnation_after_a_pause() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    suspect_for_good(&mut harness, 7);
    let renewed = harness.peers.view().me;
    harness.accept_link(node("a", 1), 8);
    suspect_for_good(&mut harness, 8);
    harness.pass(secs(4));
    assert_eq!(harness.peers.view().me, renewed);
    harness.pass(secs(1));
    let again = harness.peers.view().me;
    assert!(again.incarnation > renewed.incarnation);
    harness.pass(secs(20));
    assert_eq!(harness.peers.view().me, again);
}

#[test]
fn a_member_that_a_report_has_replaced_is_refused_for_a_limited_time() {
    for is_linked in [true, false] {
        let mut harness = Harness::new();
        harness.accept_link(node("b", 1), 6);
        harness.accept_link(node("z", 1), 7);
        harness.gossip(7, &[]);
        if !is_linked {
            harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
        }
        harness.gossip(6, &[(node("z", 2), foca::State::Alive)]);
        harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
        let refusal = Refusal::Fenced { known: Incarnation(2) };
        assert_eq!(harness.hello(hello(node("z", 1), 8)), Err(refusal), "{is_linked}");
        harness.now += secs(10);
        assert!(harness.hello(hello(node("z", 1), 9)).is_ok());
    }
}

#[test]
fn a_replaced_member_is_refused_also_if_an_earlier_incarnation_of_this_node_had_declared_it_down() {
    let mut harness = Harness::new();
    harness.accept_link(node("z", 1), 5);
    harness.gossip(5, &[]);
    harness.pass(secs(30));
    assert_eq!(harness.member("z"), Some(MemberState::Down));
    claim(&mut harness, node("z", 1), 9);
    harness.accept_link(node("b", 1), 6);
    harness.accept_link(node("z", 1), 7);
    harness.gossip(7, &[]);
    harness.gossip(6, &[(node("z", 2), foca::State::Alive)]);
    harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    let refusal = Refusal::Fenced { known: Incarnation(2) };
    assert_eq!(harness.hello(hello(node("z", 1), 8)), Err(refusal));
}
