use super::*;
use crate::protocol::{
    CodecId, Held, Hello, Incarnation, Lane, LinkId, NodeName, Reason, VersionRange,
};

/// The name of the tested node. It is in the middle of the alphabet, so other names can be smaller
/// or greater.
pub(super) const ME: &str = "m";

pub(super) fn node(name: &str, incarnation: u64) -> NodeId {
    NodeId { name: name.parse().unwrap(), incarnation: Incarnation(incarnation) }
}

pub(super) fn place(name: &str) -> Endpoint {
    format!("{name}:1").parse().unwrap()
}

pub(super) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(super) fn hello(node: NodeId, link: u64) -> Hello {
    Hello {
        protocol: VersionRange { min: 1, max: 1 },
        codec: CodecId(1),
        cluster: "test".parse().unwrap(),
        listen: Some(place(node.name.as_str())),
        node,
        lane: Lane::Control,
        link: LinkId(link),
        held: Held::default(),
    }
}

pub(super) fn member(node: NodeId) -> Member {
    let endpoint = Some(place(node.name.as_str()));
    Member { node, profile: Profile::default().with_endpoint(endpoint) }
}

/// A [`Peers`] with a simulated clock, and shortcuts for common inputs.
pub(super) struct Harness {
    pub(super) peers: Peers,
    pub(super) now: Duration,
    /// The member events so far.
    pub(super) events: Vec<(NodeId, MemberState)>,
    /// The SWIM packets that were sent so far.
    pub(super) packets: Vec<(LinkId, Vec<u8>)>,
}

impl Harness {
    pub(super) fn new() -> Self {
        Self::with(PeersConfig::default())
    }

    pub(super) fn with(config: PeersConfig) -> Self {
        let peers = Peers::new(config, node(ME, 5)).unwrap();
        Self { peers, now: Duration::ZERO, events: Vec::new(), packets: Vec::new() }
    }

    /// Runs a step and returns its outputs. Member events and SWIM packets are stored instead.
    pub(super) fn step(&mut self, input: PeersInput) -> Vec<PeersOutput> {
        let mut outputs = self.peers.step(self.now, 42, input);
        outputs.retain(|output| match output {
            PeersOutput::Member(MemberEvent { member, state }) => {
                self.events.push((member.node.clone(), *state));
                false
            }
            PeersOutput::Swim { link, packet } => {
                self.packets.push((*link, packet.clone()));
                false
            }
            _ => true,
        });
        outputs
    }

    /// Advances the clock to the next wake-up that has outputs, and returns them.
    pub(super) fn wake(&mut self) -> Vec<PeersOutput> {
        loop {
            self.now = self.peers.next_wakeup().expect("there is a next wake-up");
            let outputs = self.step(PeersInput::Tick);
            if !outputs.is_empty() {
                return outputs;
            }
        }
    }

    /// Advances the clock without any input except ticks, and returns all outputs.
    pub(super) fn pass(&mut self, time: Duration) -> Vec<PeersOutput> {
        let until = self.now + time;
        let mut outputs = Vec::new();
        while let Some(at) = self.peers.next_wakeup().filter(|at| *at <= until) {
            self.now = at;
            outputs.extend(self.step(PeersInput::Tick));
        }
        self.now = until;
        outputs
    }

    /// Receives gossip about members from the peer at the other end of a link.
    pub(super) fn gossip(
        &mut self,
        link: u64,
        members: &[(NodeId, foca::State)],
    ) -> Vec<PeersOutput> {
        let named: Vec<_> =
            members.iter().map(|(node, state)| (member(node.clone()), *state)).collect();
        self.gossip_profiles(link, &named)
    }

    /// Like `gossip`, but with complete profiles.
    pub(super) fn gossip_profiles(
        &mut self,
        link: u64,
        members: &[(Member, foca::State)],
    ) -> Vec<PeersOutput> {
        let from = self.peers.linked_by(LinkId(link)).expect("the link is up");
        let me = Member { node: self.peers.me.clone(), profile: self.peers.profile.clone() };
        let packet = super::swim::tests::gossip(&member(from), &me, members);
        self.step(PeersInput::Swim { link: LinkId(link), packet })
    }

    pub(super) fn member(&self, name: &str) -> Option<MemberState> {
        let view = self.peers.view().members;
        view.iter().find(|it| it.member.node.name.as_str() == name).map(|it| it.state)
    }

    pub(super) fn hello(&mut self, hello: Hello) -> Result<Vec<PeersOutput>, Refusal> {
        let mut outputs = self.step(PeersInput::HelloReceived { token: 1, hello });
        let judged = outputs.iter().position(|output| {
            matches!(output, PeersOutput::Accept { .. } | PeersOutput::Refuse { .. })
        });
        match outputs.remove(judged.expect("each hello is answered at once")) {
            PeersOutput::Refuse { token: 1, refusal } => Err(refusal),
            PeersOutput::Accept { token: 1, .. } => Ok(outputs),
            other => panic!("not an answer: {other:?}"),
        }
    }

    pub(super) fn link_up(&mut self, peer: NodeId, link: u64) -> Vec<PeersOutput> {
        let listen = Some(place(peer.name.as_str()));
        self.step(PeersInput::LinkUp { link: LinkId(link), peer, listen })
    }

    /// Accepts a complete link from a peer.
    pub(super) fn accept_link(&mut self, peer: NodeId, link: u64) -> Vec<PeersOutput> {
        self.hello(hello(peer.clone(), link)).unwrap();
        let mut data = hello(peer.clone(), link);
        data.lane = Lane::Data;
        self.hello(data).unwrap();
        self.link_up(peer, link)
    }

    /// Adds a seed and completes the link with the node there.
    pub(super) fn dial_out(&mut self, name: &str, incarnation: u64) -> LinkId {
        let outputs = self.step(PeersInput::Join { seeds: vec![place(name)] });
        let link = dialled(&outputs).0;
        self.link_up(node(name, incarnation), link.0);
        link
    }

    pub(super) fn learn(&mut self, link: LinkId, infos: &[NodeId]) -> Vec<PeersOutput> {
        let named: Vec<_> = infos.iter().map(|node| (node.clone(), foca::State::Alive)).collect();
        self.gossip(link.0, &named)
    }

    pub(super) fn state(&self, name: &str) -> Option<PeerState> {
        let view = self.peers.view();
        view.peers.iter().find(|peer| peer.name.as_str() == name).map(|peer| peer.state)
    }

    pub(super) fn is_linked_by(&self, name: &str, id: LinkId) -> bool {
        matches!(self.state(name), Some(PeerState::Linked { link, .. }) if link == id)
    }
}

pub(super) fn dials(outputs: &[PeersOutput]) -> Vec<(LinkId, Option<NodeName>, Option<LinkId>)> {
    let dial = |output: &PeersOutput| match output {
        PeersOutput::Dial { link, expect, held, .. } => Some((*link, expect.clone(), held.lost)),
        _ => None,
    };
    outputs.iter().filter_map(dial).collect()
}

pub(super) fn dialled(outputs: &[PeersOutput]) -> (LinkId, Option<NodeName>, Option<LinkId>) {
    match &dials(outputs)[..] {
        [dial] => dial.clone(),
        _ => panic!("expected exactly one dial: {outputs:?}"),
    }
}

pub(super) fn broken() -> LinkEnd {
    LinkEnd::Broken(Reason::cut("reset"))
}

#[test]
fn a_seed_is_dialled_immediately_and_retried_forever() {
    let mut harness = Harness::new();
    let mut outputs = harness.step(PeersInput::Join { seeds: vec![place("a")] });
    for _ in 0..1000 {
        let (link, expect, lost) = dialled(&outputs);
        assert_eq!((expect, lost), (None, None));
        let failed_at = harness.now;
        harness.step(PeersInput::DialFailed { link, reason: Reason::cut("no route") });
        outputs = harness.wake();
        assert!(harness.now - failed_at <= secs(5), "the delay is limited");
    }
    assert!(harness.now > secs(1000), "the delay does increase");
    let seed = &harness.peers.view().seeds[0];
    assert_eq!((seed.attempts, seed.name.clone()), (1000, None));
    assert_eq!(seed.last_error, Some(Reason::cut("no route")));
}

#[test]
fn a_link_that_comes_up_is_announced_once() {
    let mut harness = Harness::new();
    let outputs = harness.step(PeersInput::Join { seeds: vec![place("a")] });
    let (link, ..) = dialled(&outputs);
    let up = PeersOutput::PeerUp { peer: node("a", 1), link };
    assert_eq!(harness.link_up(node("a", 1), link.0), [up]);
    assert!(harness.is_linked_by("a", link));

    let up = PeersOutput::PeerUp { peer: node("b", 1), link: LinkId(9) };
    assert_eq!(harness.accept_link(node("b", 1), 9)[0], up);
    assert_eq!(harness.link_up(node("b", 1), 9), [], "a repeated input has no effect");
}

#[test]
fn a_seed_that_is_this_node_itself_is_dropped() {
    let mut harness = Harness::new();
    let outputs = harness.step(PeersInput::Join { seeds: vec![place(ME)] });
    let (link, ..) = dialled(&outputs);
    let (by, refusal) = (ME.parse().unwrap(), Refusal::SameNode);
    let outputs = harness.step(PeersInput::DialRefused { link, by, refusal });
    let why = SeedDropped::Myself;
    assert_eq!(outputs, [PeersOutput::SeedDropped { endpoint: place(ME), why }]);
    assert_eq!(harness.peers.next_wakeup(), None);
    let again = harness.step(PeersInput::Join { seeds: vec![place(ME)] });
    assert_eq!(again, [], "a source of seeds may return it again");
}

#[test]
fn another_node_cannot_make_this_one_drop_a_seed() {
    let mut harness = Harness::new();
    let outputs = harness.step(PeersInput::Join { seeds: vec![place("a")] });
    let (link, ..) = dialled(&outputs);
    let (by, refusal) = ("a".parse().unwrap(), Refusal::SameNode);
    assert_eq!(harness.step(PeersInput::DialRefused { link, by, refusal }), []);
    dialled(&harness.wake());
}

#[test]
fn the_dial_of_the_smaller_name_has_priority_once() {
    let mut harness = Harness::new();
    let link = harness.dial_out("a", 1);
    let outputs = harness.learn(link, &[node("z", 1)]);
    let (ours, expect, _) = dialled(&outputs);
    assert_eq!(expect, Some("z".parse().unwrap()), "the smaller name dials immediately");
    assert_eq!(harness.hello(hello(node("z", 1), 7)), Err(Refusal::Crossed));
    assert_eq!(
        harness.hello(hello(node("z", 1), 8)),
        Ok(vec![]),
        "the dial of this node has no answer yet"
    );
    let outputs = harness.link_up(node("z", 1), ours.0);
    let why = LinkEnd::Replaced { by: ours };
    assert_eq!(outputs[0], PeersOutput::Close { link: LinkId(8), why });
    assert!(
        harness.is_linked_by("z", ours),
        "both links came up, so the one dialled by the smaller name is kept"
    );
}

#[test]
fn the_greater_name_accepts_the_smaller_one_while_it_dials() {
    let mut harness = Harness::new();
    let link = harness.dial_out("z", 1);
    assert_eq!(dials(&harness.learn(link, &[node("a", 1)])), [], "the greater name waits one step");
    let mut outputs = Vec::new();
    while dials(&outputs).is_empty() {
        outputs = harness.wake();
    }
    let (ours, ..) = dialled(&outputs);
    harness.accept_link(node("a", 1), 7);
    let why = LinkEnd::Replaced { by: LinkId(7) };
    let outputs = harness.link_up(node("a", 1), ours.0);
    assert_eq!(outputs, [PeersOutput::Close { link: ours, why }]);
    assert!(harness.is_linked_by("a", LinkId(7)));
}

#[test]
fn a_link_is_replaced_only_if_its_peer_has_lost_it() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    let already = Err(Refusal::AlreadyLinked { link: LinkId(7) });
    assert_eq!(harness.hello(hello(node("a", 1), 8)), already);
    let mut again = hello(node("a", 1), 8);
    again.held.lost = Some(LinkId(6));
    assert_eq!(harness.hello(again.clone()), already);
    again.held.lost = Some(LinkId(7));
    let why = LinkEnd::Replaced { by: LinkId(8) };
    let close = PeersOutput::Close { link: LinkId(7), why: why.clone() };
    let down = PeersOutput::PeerDown { peer: node("a", 1), link: LinkId(7), why };
    assert_eq!(harness.hello(again), Ok(vec![close, down]));
}

#[test]
fn a_node_that_learns_of_a_lost_link_reports_it_in_its_next_hello() {
    let mut harness = Harness::new();
    let outputs = harness.step(PeersInput::Join { seeds: vec![place("a")] });
    let (link, ..) = dialled(&outputs);
    let refusal = Refusal::AlreadyLinked { link: LinkId(77) };
    let outputs = harness.step(PeersInput::DialRefused { link, by: "a".parse().unwrap(), refusal });
    let again = (Some("a".parse().unwrap()), Some(LinkId(77)));
    let (_, expect, lost) = dialled(&outputs);
    assert_eq!((expect, lost), again);
}

#[test]
fn a_later_incarnation_fences_the_earlier_one() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 2), 7);
    let why = LinkEnd::Fenced { by: Incarnation(3) };
    let close = PeersOutput::Close { link: LinkId(7), why: why.clone() };
    let down = PeersOutput::PeerDown { peer: node("a", 2), link: LinkId(7), why };
    assert_eq!(harness.hello(hello(node("a", 3), 8)), Ok(vec![close, down]));
    let fenced = Err(Refusal::Fenced { known: Incarnation(3) });
    assert_eq!(harness.hello(hello(node("a", 2), 9)), fenced);
}

#[test]
fn a_reported_incarnation_does_not_fence_earlier_ones() {
    let mut harness = Harness::new();
    let link = harness.dial_out("b", 1);
    harness.learn(link, &[node("a", u64::MAX)]);
    assert_eq!(harness.hello(hello(node("a", 1), 7)), Ok(vec![]));
}

#[test]
fn a_node_that_is_fenced_reports_that_it_was_superseded() {
    let mut harness = Harness::new();
    let outputs = harness.step(PeersInput::Join { seeds: vec![place("a")] });
    let (link, ..) = dialled(&outputs);
    let by: NodeName = "a".parse().unwrap();
    let known = Incarnation(6);
    let refusal = Refusal::Fenced { known };
    let outputs = harness.step(PeersInput::DialRefused { link, by: by.clone(), refusal });
    assert_eq!(outputs, [PeersOutput::Superseded { by, known }]);
}

#[test]
fn a_link_whose_peer_sends_no_data_ends_after_the_maximum_silence() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    let outputs = harness.pass(secs(5));
    let why = LinkEnd::Silent;
    let down = PeersOutput::PeerDown { peer: node("a", 1), link: LinkId(7), why };
    assert_eq!(outputs.last(), Some(&down), "{outputs:?}");
    let pings = outputs.iter().filter(|it| matches!(it, PeersOutput::Ping { .. })).count();
    assert_eq!(pings, 4);
}

#[test]
fn a_peer_that_sends_data_stays_up() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    while harness.now < secs(600) {
        harness.wake();
        harness.step(PeersInput::Heard { link: LinkId(7) });
    }
    assert!(harness.is_linked_by("a", LinkId(7)));
}

#[test]
fn a_lost_peer_is_dialled_at_its_endpoint_and_told_the_lost_link() {
    let mut harness = Harness::new();
    harness.accept_link(node("z", 1), 7);
    harness.now = secs(60);
    let outputs = harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    assert!(matches!(outputs[1], PeersOutput::PeerDown { .. }));
    let outputs = if dials(&outputs).is_empty() { harness.wake() } else { outputs };
    assert!(harness.now <= secs(60) + Duration::from_millis(100));
    let (_, expect, lost) = dialled(&outputs);
    assert_eq!((expect, lost), (Some("z".parse().unwrap()), Some(LinkId(7))));
}

#[test]
fn a_peer_that_left_is_neither_dialled_nor_accepted_again() {
    let mut harness = Harness::new();
    let link = harness.dial_out("b", 1);
    harness.accept_link(node("a", 1), 7);
    let outputs = harness.step(PeersInput::Goodbye { link: LinkId(7) });
    let (peer, why) = (node("a", 1), LinkEnd::Goodbye);
    assert_eq!(outputs[1], PeersOutput::PeerDown { peer, link: LinkId(7), why });
    assert_eq!(dials(&harness.learn(link, &[node("a", 1)])), [], "other nodes may not know yet");
    let fenced = Err(Refusal::Fenced { known: Incarnation(1) });
    assert_eq!(harness.hello(hello(node("a", 1), 8)), fenced);
    assert!(matches!(harness.state("a"), Some(PeerState::Left { .. })));
    assert_eq!(harness.hello(hello(node("a", 2), 9)), Ok(vec![]), "a new incarnation is accepted");
}

#[test]
fn an_unreachable_peer_is_forgotten_after_the_configured_time_but_a_seed_never() {
    let mut harness = Harness::new();
    let seed = harness.dial_out("s", 1);
    harness.accept_link(node("a", 1), 7);
    harness.step(PeersInput::LinkDown { link: LinkId(7), why: broken() });
    harness.step(PeersInput::LinkDown { link: seed, why: broken() });
    while harness.now < secs(7200) {
        if harness.now < secs(3600) {
            assert!(harness.state("a").is_some(), "at {:?}", harness.now);
        }
        for (link, ..) in dials(&harness.wake()) {
            harness.step(PeersInput::DialFailed { link, reason: Reason::cut("no") });
        }
    }
    assert_eq!(harness.state("a"), None);
    assert!(harness.state("s").is_some());
}

#[test]
fn when_another_node_answers_a_dial_the_seed_is_dialled_again() {
    let mut harness = Harness::new();
    let link = harness.dial_out("s", 1);
    harness.now = secs(60);
    let outputs = harness.step(PeersInput::LinkDown { link, why: broken() });
    let outputs = if dials(&outputs).is_empty() { harness.wake() } else { outputs };
    let (link, expect, _) = dialled(&outputs);
    assert_eq!(expect, Some("s".parse().unwrap()));
    let (expected, found) = ("s".parse().unwrap(), "t".parse::<NodeName>().unwrap());
    let refusal = Refusal::WrongNode { expected, found: found.clone() };
    let outputs = harness.step(PeersInput::DialRefused { link, by: found, refusal });
    let (link, expect, _) = dialled(&outputs);
    assert_eq!(expect, None, "any node may answer at the seed");
    harness.link_up(node("t", 1), link.0);
    assert_eq!(harness.peers.view().seeds[0].name, Some("t".parse().unwrap()));
}

#[test]
fn a_data_lane_needs_its_control_lane_and_is_accepted_once() {
    let mut harness = Harness::new();
    let mut data = hello(node("a", 1), 7);
    data.lane = Lane::Data;
    assert_eq!(harness.hello(data.clone()), Err(Refusal::UnknownLink));
    harness.hello(hello(node("a", 1), 7)).unwrap();
    let mut foreign = hello(node("b", 1), 7);
    foreign.lane = Lane::Data;
    assert_eq!(harness.hello(foreign), Err(Refusal::UnknownLink));
    assert_eq!(harness.hello(data.clone()), Ok(vec![]));
    assert_eq!(harness.hello(data), Err(Refusal::AlreadyLinked { link: LinkId(7) }));
}

#[test]
fn a_bulk_lane_needs_its_data_lane_and_can_be_repeated() {
    let mut harness = Harness::new();
    let lane = |name, lane| Hello { lane, ..hello(node(name, 1), 7) };
    assert_eq!(harness.hello(lane("a", Lane::Bulk)), Err(Refusal::UnknownLink));
    harness.hello(lane("a", Lane::Control)).unwrap();
    assert_eq!(harness.hello(lane("a", Lane::Bulk)), Err(Refusal::UnknownLink));
    harness.hello(lane("a", Lane::Data)).unwrap();
    assert_eq!(harness.hello(lane("b", Lane::Bulk)), Err(Refusal::UnknownLink));
    // A dialler that did not receive the welcome tries again.
    assert_eq!(harness.hello(lane("a", Lane::Bulk)), Ok(vec![]));
    assert_eq!(harness.hello(lane("a", Lane::Bulk)), Ok(vec![]));
}

#[test]
fn the_id_of_another_link_is_refused() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    assert_eq!(harness.hello(hello(node("b", 1), 7)), Err(Refusal::LinkTaken));
    let outputs = harness.step(PeersInput::Join { seeds: vec![place("c")] });
    let (link, ..) = dialled(&outputs);
    assert_eq!(harness.hello(hello(node("b", 1), link.0)), Err(Refusal::LinkTaken));
}

#[test]
fn an_unfinished_handshake_times_out() {
    let mut harness = Harness::new();
    let (link, ..) = dialled(&harness.step(PeersInput::Join { seeds: vec![place("a")] }));
    harness.hello(hello(node("b", 1), 7)).unwrap();
    let outputs = harness.wake();
    assert_eq!(harness.now, secs(10));
    let close = PeersOutput::Close { link: LinkId(7), why: LinkEnd::Silent };
    assert!(outputs.contains(&close), "{outputs:?}");
    let late = harness.link_up(node("a", 1), link.0);
    assert_eq!(late, [PeersOutput::Close { link, why: LinkEnd::Unwanted }]);
}

#[test]
fn a_leaving_node_closes_all_links_and_refuses_new_ones() {
    let mut harness = Harness::new();
    harness.accept_link(node("a", 1), 7);
    let (link, ..) = dialled(&harness.step(PeersInput::Join { seeds: vec![place("b")] }));
    let outputs = harness.step(PeersInput::Leave);
    let why = LinkEnd::Leaving;
    let close = PeersOutput::Close { link: LinkId(7), why: why.clone() };
    let down = PeersOutput::PeerDown { peer: node("a", 1), link: LinkId(7), why: why.clone() };
    assert_eq!(outputs, [close, down]);
    assert_eq!(harness.hello(hello(node("c", 1), 8)), Err(Refusal::Leaving));
    assert_eq!(harness.link_up(node("b", 1), link.0), [PeersOutput::Close { link, why }]);
    assert_eq!(harness.peers.next_wakeup(), None);
}

#[test]
fn reported_peers_fill_the_table_to_its_limit_and_make_room_for_real_ones() {
    let config = PeersConfig { peers_max: 8, dials_max: 3, ..PeersConfig::default() };
    let mut harness = Harness::with(config);
    harness.accept_link(node("a", 1), 1);
    let lies: Vec<NodeId> = (0..100).map(|lie| node(&format!("lie{lie}"), 1)).collect();
    for lie in &lies {
        harness.learn(LinkId(1), std::slice::from_ref(lie));
    }
    harness.pass(secs(1));
    assert_eq!(harness.peers.roster.dials.len(), 3, "the number of dials has its own limit");
    assert_eq!(harness.peers.view().peers.len(), 8);
    for link in 2..9 {
        harness.accept_link(node(&format!("real{link}"), 1), link);
        assert_eq!(harness.peers.view().peers.len(), 8);
    }
    let full = Err(Refusal::TooManyPeers { peers_max: 8 });
    assert_eq!(harness.hello(hello(node("real9", 1), 9)), full);
    assert!(harness.is_linked_by("a", LinkId(1)), "a linked peer is never replaced");
}

#[test]
fn a_verified_peer_is_kept_rather_than_a_reported_one() {
    let config = PeersConfig { peers_max: 3, ..PeersConfig::default() };
    let mut harness = Harness::with(config);
    harness.accept_link(node("real", 1), 1);
    harness.accept_link(node("a", 1), 2);
    harness.step(PeersInput::LinkDown { link: LinkId(1), why: broken() });
    harness.now = secs(1);
    harness.learn(LinkId(2), &[node("z", 1)]);
    harness.accept_link(node("b", 1), 3);
    assert_eq!(harness.state("z"), None);
    assert!(harness.state("real").is_some(), "it is kept although it has been unlinked for longer");
}

#[test]
fn seeds_beyond_the_limit_are_dropped_and_reported() {
    let config = PeersConfig { seeds_max: 2, ..PeersConfig::default() };
    let mut harness = Harness::with(config);
    let seeds = ["a", "b", "c"].map(place).to_vec();
    let outputs = harness.step(PeersInput::Join { seeds });
    let (endpoint, why) = (place("c"), SeedDropped::TooMany);
    assert_eq!(outputs[0], PeersOutput::SeedDropped { endpoint, why });
    assert_eq!(dials(&outputs).len(), 2);
}

#[test]
fn reports_never_make_dials_more_frequent_than_the_minimum_backoff() {
    let mut harness = Harness::new();
    let link = harness.dial_out("s", 1);
    let mut made = 0;
    for incarnation in 1..=1000 {
        harness.now += Duration::from_millis(1);
        let outputs = harness.learn(link, &[node("z", incarnation)]);
        for (link, ..) in dials(&outputs) {
            made += 1;
            harness.step(PeersInput::DialFailed { link, reason: Reason::cut("no") });
        }
    }
    assert!((5..=20).contains(&made), "{made} dials in one second");
}

#[test]
fn a_peer_that_closes_each_link_is_dialled_with_increasing_delays() {
    let mut harness = Harness::new();
    let mut link = harness.dial_out("a", 1);
    for _ in 0..20 {
        let mut outputs = harness.step(PeersInput::LinkDown { link, why: broken() });
        while dials(&outputs).is_empty() {
            outputs = harness.wake();
        }
        (link, ..) = dialled(&outputs);
        harness.link_up(node("a", 1), link.0);
    }
    assert!(harness.now > secs(30), "only {:?} for 20 dials", harness.now);
}

#[test]
fn an_invalid_configuration_is_refused() {
    let me = || node(ME, 1);
    let silence_max = secs(1);
    let config = PeersConfig { silence_max, ..PeersConfig::default() };
    let refused = Peers::new(config, me()).unwrap_err();
    assert_eq!(refused, PeersConfigError::SilenceTooShort { silence_max, ping_interval: secs(1) });
    let config = PeersConfig { peers_max: 0, ..PeersConfig::default() };
    assert_eq!(Peers::new(config, me()).unwrap_err(), PeersConfigError::Zero("peers_max"));
}

#[test]
fn a_dial_of_an_unresolved_seed_has_priority_over_the_dial_of_its_node() {
    let mut harness = Harness::new();
    harness.step(PeersInput::Join { seeds: vec![place("z"), place("a")] });
    assert_eq!(harness.hello(hello(node("z", 1), 7)), Err(Refusal::Crossed));
    assert_eq!(harness.hello(hello(node("z", 1), 8)), Ok(vec![]), "once only");
    assert_eq!(harness.hello(hello(node("a", 1), 9)), Ok(vec![]), "the smaller name has priority");
}
