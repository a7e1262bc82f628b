//! The effects of membership changes on links, and of links on the membership.

use std::time::Duration;

use super::backoff::Backoff;
use super::roster::Peer;
use super::swim::{Swim, SwimOutput};
use super::{Peers, StepContext};
use crate::protocol::{
    CLOCKS_APART_MAX, Incarnation, LinkEnd, LinkId, Member, MemberEvent, NodeId, NodeName, Over,
    PeersOutput, Reason, Refusal, Side,
};

impl Peers {
    /// Runs one step of the failure detector and processes its output.
    pub(super) fn swim(
        &mut self,
        cx: &mut StepContext,
        step: impl FnOnce(&mut Swim, std::time::Duration) -> SwimOutput,
    ) {
        let output = step(self.detector(cx), cx.now);
        self.apply_swim(cx, output);
    }

    fn detector(&mut self, cx: &mut StepContext) -> &mut Swim {
        let me = || Member { node: self.me.clone(), profile: self.profile.clone() };
        let config = &self.config;
        self.swim.get_or_insert_with(|| Swim::new(config, me(), cx.rng.next(), cx.now))
    }

    /// Processes a membership packet from a link.
    pub(super) fn packet(&mut self, cx: &mut StepContext, link: LinkId, packet: &[u8]) {
        let Some(from) = self.linked_by(link) else { return };
        let now = cx.now;
        match self.detector(cx).received(now, &from, packet) {
            Ok(output) => self.apply_swim(cx, output),
            Err(_) => {
                let why = Reason::cut("invalid membership packet");
                self.link_down(cx, link, LinkEnd::Violation(why));
            }
        }
    }

    fn apply_swim(&mut self, cx: &mut StepContext, output: SwimOutput) {
        for (to, packet) in output.packets {
            // Without a link, the packet is lost. SWIM tolerates lost packets.
            if let Some(link) = self.link_with(&to) {
                cx.outputs.push(PeersOutput::Swim { link, packet });
            }
        }
        // Only a peer that is not a member can be forgotten, so these deadlines change.
        let members =
            output.events.iter().map(|event| &event.member).chain(&output.first_seen_down);
        for name in members.map(|member| &member.node.name).chain(&output.forgotten) {
            self.roster.peers.touch(name);
        }
        for event in output.events {
            self.member_changed(cx, event);
        }
        // These members may be alive, although others declared them down. Dial them, so that they
        // learn it and can continue as new incarnations.
        for member in output.first_seen_down {
            self.unlink_ended(cx, &member.node);
            self.learn_of(cx, &member);
        }
        if let Some(by) = output.declared_down_by {
            // The failure detector reports this only once, and then stops working. So if it is too
            // early for another incarnation, the node has to come back to it.
            self.renewal_due = Some((self.earliest_renewal(), by));
            self.renew_if_due(cx);
        }
    }

    /// Begins a new incarnation if this one was declared down and the pause has passed.
    pub(super) fn renew_if_due(&mut self, cx: &mut StepContext) {
        if let Some((_, by)) = self.renewal_due.take_if(|(at, _)| *at <= cx.now) {
            self.renew(cx, self.me.incarnation, &by);
        }
    }

    /// Returns the earliest time for another incarnation. The rate is limited to that of repeated
    /// dials, since a claim that this node is down may be false.
    fn earliest_renewal(&self) -> Duration {
        self.renewed_at.map_or(Duration::ZERO, |at| at.saturating_add(self.config.backoff_max))
    }

    fn link_with(&self, node: &NodeId) -> Option<LinkId> {
        let peer = self.roster.peers.get(&node.name)?;
        let link = peer.link.as_ref().filter(|link| link.up)?;
        (peer.incarnation == Some(node.incarnation)).then_some(link.id)
    }

    fn member_changed(&mut self, cx: &mut StepContext, event: MemberEvent) {
        if event.state.is_over() {
            self.unlink_ended(cx, &event.member.node);
        } else {
            self.learn_of(cx, &event.member);
        }
        cx.outputs.push(PeersOutput::Member(event));
    }

    /// Ends any link with an incarnation that has ended or with an earlier one, also a link that is
    /// still being opened.
    fn unlink_ended(&mut self, cx: &mut StepContext, node: &NodeId) {
        let peer = self.roster.peers.get_mut(&node.name);
        let Some(peer) = peer.filter(|peer| peer.incarnation <= Some(node.incarnation)) else {
            return;
        };
        peer.ended_at.get_or_insert(cx.now);
        match peer.link.as_ref().map(|link| (link.id, link.up)) {
            Some((link, true)) => self.end_link_of_ended_peer(cx, &node.name, link),
            Some(_) => self.end_link(cx, &node.name, LinkEnd::Down),
            None => {}
        }
    }

    /// Ends the link with a peer that has ended. If data still arrives on the link, it ends only
    /// after some time: the peer's goodbye may be on its way, or the peer may learn that it is down
    /// and close the link itself.
    fn end_link_of_ended_peer(&mut self, cx: &mut StepContext, name: &NodeName, link: LinkId) {
        if self.heartbeats.is_quiet(link) {
            return self.end_link(cx, name, LinkEnd::Down);
        }
        let ends_at = cx.now.saturating_add(self.config.suspicion_max());
        let link = self.roster.peers.get_mut(name).and_then(|peer| peer.link.as_mut());
        if let Some(link) = link {
            link.ends_at = link.ends_at.or(Some(ends_at));
        }
    }

    /// Processes what other members reported about a peer while it was linked. They may have
    /// reported a later incarnation and its endpoint, and they do so only once.
    pub(super) fn learn_again(&mut self, cx: &mut StepContext, name: &NodeName) {
        if let Some(member) = self.swim.as_ref().and_then(|swim| swim.member(name)).cloned() {
            self.learn_of(cx, &member);
        }
    }

    /// Processes a report about a member. If this node is not linked with it, it will dial it.
    fn learn_of(&mut self, cx: &mut StepContext, member: &Member) {
        let NodeId { name, incarnation } = &member.node;
        let Some(endpoint) = member.profile.endpoint().cloned() else { return };
        if let Some(peer) = self.roster.peers.get_mut(name) {
            if peer.link.is_some() || peer.fence_against(*incarnation).is_some() {
                return;
            }
            let later = Some(*incarnation) > peer.reported_incarnation.max(peer.incarnation);
            peer.reported_incarnation = peer.reported_incarnation.max(Some(*incarnation));
            if peer.endpoints.add_reported(endpoint) || later {
                peer.backoff.hasten(&self.config);
            }
        } else if self.roster.peers.len() < self.config.peers_max {
            let mut peer = Peer::new(cx.now);
            peer.reported_incarnation = Some(*incarnation);
            peer.endpoints.add_reported(endpoint);
            peer.backoff = Backoff::at_once(cx.now);
            // The other node learns of this one at the same time. The smaller name dials first.
            if self.me.name > *name {
                peer.backoff.wait(&self.config, cx.now, true, cx.rng.next());
            }
            self.roster.peers.insert(name.clone(), peer);
        }
    }

    /// Returns the latest incarnation of a node, if it was declared down or left the cluster.
    pub(super) fn ended_incarnation(&self, name: &NodeName) -> Option<Incarnation> {
        self.swim.as_ref()?.ended_incarnation(name)
    }

    /// Returns the reported incarnation that has recently replaced a proven one.
    ///
    /// If a clock was set back, the reported one is dead, and is soon declared down. Until then the replaced one
    /// must not link again, because it is no member. The time is limited, since a report may be false.
    pub(super) fn recent_successor(&self, node: &NodeId) -> Option<Incarnation> {
        let peer = self
            .roster
            .peers
            .get(&node.name)
            .filter(|it| it.incarnation == Some(node.incarnation))?;
        let until = peer.ended_at?.saturating_add(self.config.silence_max.saturating_mul(2));
        let latest = self.swim.as_ref()?.member(&node.name)?.node.incarnation;
        (latest > node.incarnation && self.now < until).then_some(latest)
    }

    /// Returns the side of this node in a dispute with a peer.
    pub(super) fn side_against(&self, peer: &NodeName) -> Side {
        let alone = || Side { linked: 0, first: self.me.name.clone() };
        self.swim.as_ref().map_or_else(alone, |swim| swim.side_against(self.now, peer))
    }

    /// Checks whether this node and a dialler may link. They may not if one of them knows the
    /// other's incarnation as ended. In that case, one of them first has to begin a new
    /// incarnation.
    pub(super) fn check_down_claims(
        &mut self,
        cx: &mut StepContext,
        dialler: &NodeId,
        over: Option<&Over>,
    ) -> Result<(), Refusal> {
        let latest = self.latest_incarnation(cx.now);
        if let Some(over) = over.filter(|it| it.life >= self.me.incarnation && it.life <= latest) {
            if self.yields(&dialler.name, over) {
                self.renew(cx, over.life, &dialler.name);
                return Err(Refusal::Renewing);
            }
            self.swim(cx, |swim, now| swim.declare_down(now, dialler));
        }
        match self.ended_incarnation(&dialler.name).filter(|life| dialler.incarnation <= *life) {
            Some(life) => Err(Refusal::Over(Over { life, side: self.side_against(&dialler.name) })),
            None => Ok(()),
        }
    }

    /// Processes a refused dial whose peer claims that this node's incarnation is down.
    pub(super) fn refused_as_down(&mut self, cx: &mut StepContext, by: &NodeName, over: &Over) {
        if over.life < self.me.incarnation {
            return;
        }
        if over.life > self.latest_incarnation(cx.now) {
            let (by, known) = (by.clone(), over.life);
            return cx.outputs.push(PeersOutput::Superseded { by, known });
        }
        if self.yields(by, over) {
            return self.renew(cx, over.life, by);
        }
        // Use the latest known incarnation of the peer, even if this node was never linked with it.
        let latest = |peer: &Peer| peer.reported_incarnation.max(peer.incarnation);
        // A link is younger than the dial, so the refusal may be from an earlier incarnation.
        let known = self.roster.peers.get(by).filter(|peer| peer.link.is_none()).and_then(latest);
        if let Some(incarnation) = known {
            let by = NodeId { name: by.clone(), incarnation };
            self.swim(cx, |swim, now| swim.declare_down(now, &by));
        }
    }

    /// Returns the latest incarnation that this node can have, if all clocks are right. Claims
    /// about later ones are false. If this node accepted one, it could not choose an even later
    /// incarnation.
    fn latest_incarnation(&self, now: Duration) -> Incarnation {
        let ahead = now.saturating_add(CLOCKS_APART_MAX).as_micros();
        Incarnation(
            self.first_incarnation.0.saturating_add(u64::try_from(ahead).unwrap_or(u64::MAX)),
        )
    }

    /// Returns whether this node begins a new incarnation because `by` claims that the current one
    /// is down.
    ///
    /// It always does if the claim is about a later incarnation. In that case, the node's clock was
    /// set back since then.
    fn yields(&self, by: &NodeName, over: &Over) -> bool {
        over.life > self.me.incarnation || self.yields_to(by, &over.side)
    }

    /// Returns whether this node yields to a peer that claims that this node is down.
    ///
    /// The smaller side yields, so a single isolated node cannot make all others begin new
    /// incarnations. If both sides are equal and each node knows the other as down, the names
    /// decide. Otherwise the node that receives the claim yields.
    pub(super) fn yields_to(&self, by: &NodeName, theirs: &Side) -> bool {
        let ours = self.side_against(by);
        match ours.linked.cmp(&theirs.linked) {
            std::cmp::Ordering::Greater => false,
            std::cmp::Ordering::Less => true,
            // Both sides may consist of the same nodes. Then the names of the two nodes decide.
            std::cmp::Ordering::Equal => {
                self.ended_incarnation(by).is_none()
                    || (&ours.first, &self.me.name) > (&theirs.first, by)
            }
        }
    }

    /// Begins a new incarnation, later than `over`. Closes all links and forgets which members were
    /// down, as a restart does.
    fn renew(&mut self, cx: &mut StepContext, over: Incarnation, by: &NodeName) {
        if cx.now < self.earliest_renewal() {
            return;
        }
        self.renewed_at = Some(cx.now);
        self.renewal_accuser = Some(by.clone());
        let names: Vec<_> = self.roster.peers.keys().cloned().collect();
        for name in &names {
            self.end_link(cx, name, LinkEnd::Renewed);
        }
        for link in self.roster.cancel_dials() {
            cx.outputs.push(PeersOutput::Close { link, why: LinkEnd::Renewed });
        }
        for peer in self.roster.peers.values_mut() {
            peer.ended_at = None;
            peer.backoff.attempts = 0;
            peer.backoff.wait(&self.config, cx.now, false, cx.rng.next());
        }
        // Incarnations are times in microseconds since 1970, so they must grow with the clock.
        let passed = u64::try_from(cx.now.as_micros()).unwrap_or(u64::MAX);
        let clock = self.first_incarnation.0.saturating_add(passed);
        let next = over.max(self.me.incarnation).0.saturating_add(1).max(clock);
        self.me.incarnation = Incarnation(next);
        self.swim = None;
        self.renewal_due = None;
        cx.outputs.push(PeersOutput::Renewed { me: self.me.clone() });
    }
}
