use super::*;
use crate::protocol::MemberState;

/// Encodes a gossip packet about members.
pub(crate) fn gossip(from: &Member, to: &Member, members: &[(Member, State)]) -> Vec<u8> {
    let report =
        |(member, state): &(Member, State)| Report::new(MemberIdentity(member.clone()), 0, *state);
    Packet::gossip(&MemberIdentity(from.clone()), &to.node, members.iter().map(report).collect())
        .encode()
}

/// Encodes the packet with which a member notifies another one that it is down.
pub(crate) fn notice_of_down(from: &Member, to: &NodeId) -> Vec<u8> {
    let mut packet = Packet::gossip(&MemberIdentity(from.clone()), to, Vec::new());
    packet.header.message = Message::TurnUndead;
    packet.encode()
}

/// Encodes a suspicion of its receiver with the greatest count of refutations.
pub(crate) fn last_suspicion(from: &Member, to: &NodeId) -> Vec<u8> {
    let suspect = MemberIdentity(Member { node: to.clone(), profile: Profile::default() });
    let report = Report::new(suspect, foca::Incarnation::MAX, State::Suspect);
    Packet::gossip(&MemberIdentity(from.clone()), to, vec![report]).encode()
}

/// Decodes a packet. Returns whether it asks for all members, and its reports.
pub(crate) fn read(packet: &[u8]) -> (bool, Vec<(NodeId, State)>) {
    let Packet { header, reports } = Packet::decode(packet).unwrap();
    let reports = reports.iter().map(|report| (report.id().0.node.clone(), report.state()));
    (header.message == Message::Announce, reports.collect())
}

fn node(name: &str, incarnation: u64) -> NodeId {
    NodeId { name: name.parse().unwrap(), incarnation: Incarnation(incarnation) }
}

fn member(name: &str, incarnation: u64) -> Member {
    Member { node: node(name, incarnation), profile: Profile::default().role("test").unwrap() }
}

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Returns the failure detector of `me`, which is linked with `a` and knows it as a member.
fn swim() -> Swim {
    let config = PeersConfig { peers_max: 4, ..PeersConfig::default() };
    let mut swim = Swim::new(&config, member("me", 1), 7, Duration::ZERO);
    swim.linked(Duration::ZERO, &node("a", 1), false);
    hear(&mut swim, Duration::ZERO, &[]);
    swim
}

fn hear(swim: &mut Swim, now: Duration, members: &[(Member, State)]) -> SwimOutput {
    let packet = gossip(&member("a", 1), &member("me", 1), members);
    swim.received(now, &node("a", 1), &packet).unwrap()
}

fn state(swim: &Swim, name: &str) -> Option<MemberState> {
    swim.view().iter().find(|it| it.member.node.name.as_str() == name).map(|it| it.state)
}

/// Lets time pass without packets. The link with `a` is not quiet.
fn pass(swim: &mut Swim, from: Duration, until: Duration) -> Vec<MemberEvent> {
    let mut events = Vec::new();
    while let Some(at) = swim.next_wakeup().filter(|at| *at <= until) {
        events.extend(swim.tick(at.max(from)).events);
    }
    events
}

#[test]
fn a_suspect_that_does_not_refute_the_suspicion_in_time_is_down() {
    let mut swim = swim();
    let output = hear(&mut swim, secs(1), &[(member("b", 1), State::Suspect)]);
    assert_eq!(
        output.events,
        [MemberEvent { member: member("b", 1), state: MemberState::Suspect }]
    );
    pass(&mut swim, secs(1), secs(4) - Duration::from_nanos(1));
    assert_eq!(state(&swim, "b"), Some(MemberState::Suspect));
    pass(&mut swim, secs(1), secs(4));
    assert_eq!(state(&swim, "b"), Some(MemberState::Down));
}

#[test]
fn a_pause_of_this_node_extends_all_suspicions() {
    let mut swim = swim();
    hear(&mut swim, secs(1), &[(member("b", 1), State::Suspect)]);
    swim.paused(secs(61), secs(60));
    pass(&mut swim, secs(61), secs(62));
    assert_eq!(state(&swim, "b"), Some(MemberState::Suspect));
}

#[test]
fn a_refuted_suspicion_has_no_effect() {
    let config = PeersConfig::default();
    let mut both = ["a", "b"].map(|name| Swim::new(&config, member(name, 1), 7, Duration::ZERO));
    let ids = [node("a", 1), node("b", 1)];
    let mut now = Duration::ZERO;
    let mut wire: Vec<(usize, Vec<u8>)> = Vec::new();
    let mut is_declared_down = false;
    for at in 0..2 {
        let output = both[at].linked(now, &ids[1 - at], false);
        wire.extend(output.packets.into_iter().map(|(_, packet)| (1 - at, packet)));
    }
    for round in 0..200 {
        // During the second second, no packet from `a` reaches `b`, and their link is quiet.
        let cut = (10..20).contains(&round);
        if round == 10 {
            both[1].quiet(now, &ids[0]);
        } else if round == 20 {
            both[1].heard(now, &ids[0]);
        }
        for (to, packet) in std::mem::take(&mut wire) {
            if cut && to == 1 {
                continue;
            }
            let output = both[to].received(now, &ids[1 - to], &packet).unwrap();
            is_declared_down |= output.declared_down_by.is_some();
            wire.extend(output.packets.into_iter().map(|(_, packet)| (1 - to, packet)));
        }
        now += Duration::from_millis(100);
        for (at, swim) in both.iter_mut().enumerate() {
            let output = swim.tick(now);
            is_declared_down |= output.declared_down_by.is_some();
            wire.extend(output.packets.into_iter().map(|(_, packet)| (1 - at, packet)));
        }
    }
    assert!(!is_declared_down, "no node learns that it was declared down");
    assert_eq!(state(&both[1], "a"), Some(MemberState::Alive));
}

#[test]
fn members_beyond_the_limit_are_ignored_unless_they_are_linked() {
    let mut swim = swim();
    for lie in 0..100 {
        hear(&mut swim, secs(1), &[(member(&format!("lie{lie}"), 1), State::Alive)]);
    }
    assert_eq!(swim.view().len(), 4);
    let z = node("z", 1);
    swim.linked(secs(2), &z, false);
    let packet = gossip(&member("z", 1), &member("me", 1), &[]);
    swim.received(secs(2), &z, &packet).unwrap();
    assert_eq!(state(&swim, "z"), Some(MemberState::Alive));
}

#[test]
fn an_incarnation_from_the_future_is_ignored_unless_it_is_proven() {
    let mut swim = swim();
    let future = member("b", u64::MAX);
    for claimed in [State::Alive, State::Down] {
        hear(&mut swim, secs(1), &[(future.clone(), claimed)]);
        assert_eq!(state(&swim, "b"), None);
    }
    swim.linked(secs(2), &future.node, false);
    let packet = gossip(&future, &member("me", 1), &[]);
    swim.received(secs(2), &future.node, &packet).unwrap();
    assert_eq!(state(&swim, "b"), Some(MemberState::Alive));
}

#[test]
fn a_member_that_went_down_repeatedly_is_forgotten_in_time() {
    let mut swim = swim();
    for incarnation in 1..1000 {
        hear(&mut swim, secs(1), &[(member("b", incarnation), State::Alive)]);
        hear(&mut swim, secs(1), &[(member("b", incarnation), State::Down)]);
    }
    assert_eq!(swim.ended_incarnation(&"b".parse().unwrap()), Some(Incarnation(999)));
    assert!(swim.timers.len() < 8, "{} timers", swim.timers.len());
    pass(&mut swim, secs(1), secs(3602));
    assert_eq!(state(&swim, "b"), None);
}

#[test]
fn the_profile_of_a_new_incarnation_is_known_after_an_earlier_one_has_ended() {
    let mut swim = swim();
    swim.declare_down(secs(1), &node("b", 3));
    let output = hear(&mut swim, secs(1), &[(member("b", 3), State::Alive)]);
    assert_eq!(output.events, [], "down is final");
    let output = hear(&mut swim, secs(1), &[(member("b", 4), State::Alive)]);
    assert_eq!(
        output.events,
        [MemberEvent { member: member("b", 4), state: MemberState::Joining }]
    );
    assert!(swim.view().iter().any(|it| it.member.profile.has_role("test")));
}

#[test]
fn the_reports_that_do_not_fit_into_a_packet_are_left_out() {
    let members: Vec<_> = (0..5000).map(|it| (member("b", it), State::Alive)).collect();
    let packet = gossip(&member("a", 1), &member("me", 1), &members);
    assert!((PACKET_BYTES_MAX - 20..=PACKET_BYTES_MAX).contains(&packet.len()));
    assert!(read(&packet).1.len() > 1000);
}
