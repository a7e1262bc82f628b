//! Failure detection among the members: SWIM, implemented by the crate `foca`.

use std::collections::BTreeMap;
use std::fmt;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use foca::{Foca, Message, NoCustomBroadcast, PeriodicParams, PostcardCodec, State, Timer};

mod foca_types;
mod health;
mod packet;
mod table;

use self::foca_types::{Effects, FocaRng, MemberIdentity, Report};
use self::packet::{BadPacket, PACKET_BYTES_MAX, Packet};
use self::table::Table;
use super::backoff::SplitMix64;
use super::member::{Member, MemberEvent, MemberView, Profile, Side};
use crate::protocol::{CLOCKS_APART_MAX, Incarnation, LinkEnd, NodeId, NodeName, PeersConfig};

/// Number of links on which a node always asks for the full list of members. Asking every peer
/// would make the cost of joining quadratic.
const LISTS_ASKED_MAX: usize = 8;

/// The failure detector and the gossip about members: SWIM with suspicion (Das, Gupta and Motivala,
/// *SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol*, DSN 2002).
///
/// Packets are sent over links. Without a link to the receiver, a packet is lost.
///
/// Links are stronger evidence than reports. If a link breaks or becomes quiet, its peer is suspect
/// immediately. While data arrives on a link, no report can make its peer suspect. While a link is
/// open, neither a report nor a timeout can make its peer down.
///
/// Each node has its own timeout for a suspicion to be refuted. It spreads its verdict only if it
/// has heard a majority of the members during the whole suspicion.
pub(crate) struct Swim {
    foca: Foca<MemberIdentity, PostcardCodec, FocaRng, NoCustomBroadcast>,
    table: Table,
    suspicion_max: Duration,
    timers: BTreeMap<(Duration, u64), Timer<MemberIdentity>>,
    /// Number of timers so far. It makes the keys of `timers` unique.
    submitted: u64,
    started: Duration,
}

/// The output of a step.
#[derive(Debug, Default)]
pub(crate) struct SwimOutput {
    pub(crate) packets: Vec<(NodeId, Vec<u8>)>,
    pub(crate) events: Vec<MemberEvent>,
    /// Members that were already down when this node first heard of them.
    pub(crate) first_seen_down: Vec<Member>,
    /// Nodes that have ended long ago, and are no longer members.
    pub(crate) forgotten: Vec<NodeName>,
    /// The peer that has reported a suspicion of this node which cannot be refuted, because the
    /// count of refutations is at its maximum.
    pub(crate) declared_down_by: Option<NodeName>,
}

impl Swim {
    pub(crate) fn new(config: &PeersConfig, me: Member, seed: u64, now: Duration) -> Self {
        let pace = config.ping_interval.max(Duration::from_millis(1));
        let periodic = |frequency, members| {
            let num_members = NonZeroUsize::new(members)?;
            Some(PeriodicParams { frequency, num_members })
        };
        let rules = foca::Config {
            probe_period: pace,
            probe_rtt: pace / 3,
            // Three and ten are the values that foca uses for a local network.
            num_indirect_probes: NonZeroUsize::new(3).expect("three is not zero"),
            max_transmissions: NonZeroU8::new(10).expect("ten is not zero"),
            suspect_to_down_after: config.suspicion_max(),
            // The table decides when a member is forgotten.
            remove_down_after: None,
            max_packet_size: NonZeroUsize::new(PACKET_BYTES_MAX).expect("it is not zero"),
            notify_down_members: true,
            periodic_announce: periodic(config.gossip_interval, 1),
            // Not needed, because `Peers` dials members that are down. This heals partitions, and
            // those members learn that they were declared down.
            periodic_announce_to_down_members: None,
            periodic_gossip: periodic(pace / 2, 3),
        };
        let rng = FocaRng(SplitMix64::from(seed));
        Self {
            foca: Foca::new(MemberIdentity(me), rules, rng, PostcardCodec),
            table: Table::new(config),
            suspicion_max: config.suspicion_max(),
            timers: BTreeMap::new(),
            submitted: 0,
            started: now,
        }
    }

    /// Records that a link with a peer has come up, and sends the peer this node's profile.
    ///
    /// `is_seed` is set if this node has dialled the peer as a seed. A seed may belong to another
    /// part of the cluster, so it is always asked for its members.
    pub(crate) fn linked(&mut self, now: Duration, peer: &NodeId, is_seed: bool) -> SwimOutput {
        let mut output = self.heard(now, peer);
        let mut greeting = Packet::gossip(self.foca.identity(), peer, Vec::new());
        if is_seed || self.table.link_count() <= LISTS_ASKED_MAX {
            greeting.header.message = Message::Announce;
        }
        output.packets.push((peer.clone(), greeting.encode()));
        output
    }

    /// Records that data arrives on the link with a peer. This proves that the peer is alive.
    pub(crate) fn heard(&mut self, now: Duration, peer: &NodeId) -> SwimOutput {
        self.table.link(peer, false);
        let mut effects = Effects::default();
        if let Some(known) = self.table.known(peer) {
            let report = known.as_report(known.swim_state());
            self.store(now, report, &peer.name, &mut effects);
        }
        self.finish(now, effects)
    }

    /// Records that the link with a peer has become quiet, which makes the peer suspect.
    pub(crate) fn quiet(&mut self, now: Duration, peer: &NodeId) -> SwimOutput {
        self.table.link(peer, true);
        self.suspect(now, peer)
    }

    /// Records that the link with a peer has ended. The effect depends on the reason.
    pub(crate) fn unlinked(&mut self, now: Duration, peer: &NodeId, why: &LinkEnd) -> SwimOutput {
        self.table.unlink(peer);
        let output = match why {
            LinkEnd::Goodbye | LinkEnd::Fenced { .. } => {
                self.table.amend(peer, |known| known.said_goodbye |= *why == LinkEnd::Goodbye);
                let mut effects = Effects::default();
                self.apply(self.down(peer), true, &mut effects);
                let output = self.finish(now, effects);
                // The end is a fact, and not a claim of any node.
                self.table.amend(peer, |known| known.accuser = None);
                output
            }
            LinkEnd::Broken(_)
            | LinkEnd::Violation(_)
            | LinkEnd::Silent
            | LinkEnd::Untrusted(_)
            | LinkEnd::Aged
            | LinkEnd::Stalled { .. }
            | LinkEnd::Parted(_) => self.suspect(now, peer),
            LinkEnd::Replaced { .. }
            | LinkEnd::Leaving
            | LinkEnd::Unwanted
            | LinkEnd::Down
            | LinkEnd::Renewed => self.finish(now, Effects::default()),
        };
        // A silent peer has had its time. After any other end, a suspect has time to link again.
        let again = now.saturating_add(self.suspicion_max);
        let limit =
            |until: Duration| if *why == LinkEnd::Silent { until.min(again) } else { again };
        self.table.amend(peer, |known| known.suspect_until = known.suspect_until.map(limit));
        output
    }

    /// Declares a peer down that has lost a dispute with this node.
    pub(crate) fn declare_down(&mut self, now: Duration, peer: &NodeId) -> SwimOutput {
        let mut effects = Effects::default();
        self.pass_verdict(now, peer, &mut effects);
        self.finish(now, effects)
    }

    /// Processes a packet from the peer at the other end of a link.
    ///
    /// # Errors
    /// [`BadPacket`] if the packet cannot be decoded or names another sender.
    pub(crate) fn received(
        &mut self,
        now: Duration,
        from: &NodeId,
        bytes: &[u8],
    ) -> Result<SwimOutput, BadPacket> {
        let mut packet = Packet::decode(bytes)?;
        if packet.header.src.0.node != *from {
            return Err(BadPacket);
        }
        // A peer that takes this node for down will close the link. The next handshake then decides
        // which of the two begins a new incarnation.
        if packet.header.message == Message::TurnUndead || !self.is_plausible(now, &packet) {
            return Ok(SwimOutput::default());
        }
        let claims = packet.reports.iter().filter(|report| report.state() == State::Suspect);
        let suspects: Vec<NodeId> = claims.map(|report| report.id().0.node.clone()).collect();
        packet.reports.retain(|report| self.believes(report));
        let mut effects = Effects::default();
        effects.changed.extend(packet.reports.iter().map(|it| it.id().0.node.name.clone()));
        let header = &packet.header;
        if self.table.is_news(&Report::new(
            header.src.clone(),
            header.src_incarnation,
            State::Alive,
        )) {
            effects.changed.insert(from.name.clone());
        }
        // foca searches its whole list for each packet and each report, so it gets only news.
        if header.message != Message::Gossip || !effects.changed.is_empty() {
            // The remaining errors are about outdated packets, for example for an earlier
            // incarnation of this node. Ignore them.
            let _ = self.foca.handle_data(&packet.encode(), &mut effects);
        }
        let mut output = self.finish_for(now, effects, &from.name);
        output.packets.extend(self.vouch(from, &suspects));
        Ok(output)
    }

    /// Runs the timers that are due.
    pub(crate) fn tick(&mut self, now: Duration) -> SwimOutput {
        let mut effects = Effects::default();
        while let Some(entry) = self.timers.first_entry().filter(|entry| entry.key().0 <= now) {
            let timer = entry.remove();
            // If a timer of a probe was late, foca returns an error and starts a new probe.
            let _ = self.foca.handle_timer(timer, &mut effects);
            self.schedule(now, &mut effects);
        }
        for member in self.table.forget_due(now) {
            effects.output.forgotten.push(member.node.name.clone());
            let _ = self.foca.handle_timer(Timer::RemoveDown(MemberIdentity(member)), &mut effects);
        }
        let late = self.table.late_suspects(now);
        let late: Vec<_> = late.map(|it| (it.member.node.clone(), it.accuser.clone())).collect();
        for (suspect, _) in &late {
            self.pass_verdict(now, suspect, &mut effects);
        }
        let output = self.finish(now, effects);
        // The verdict only confirms the claim of the node that raised the suspicion.
        for (suspect, accuser) in late {
            self.table.amend(&suspect, |known| known.accuser = accuser);
        }
        output
    }

    /// Extends all suspicions by a time in which this node was not running. Refutations that
    /// arrived in the meantime are still unread.
    pub(crate) fn paused(&mut self, now: Duration, time: Duration) {
        self.table.paused(now, time);
    }

    /// Returns the time for the next tick.
    pub(crate) fn next_wakeup(&self) -> Option<Duration> {
        let timer = self.timers.keys().next().map(|(at, _)| *at);
        timer.into_iter().chain(self.table.next_wakeup()).min()
    }

    /// Returns the latest incarnation of a node, if it has ended.
    pub(crate) fn ended_incarnation(&self, name: &NodeName) -> Option<Incarnation> {
        let known = self.table.get(name).filter(|known| known.state.is_over())?;
        Some(known.member.node.incarnation)
    }

    /// Returns the latest incarnation of a node as a member, whether it has ended or not.
    pub(crate) fn member(&self, name: &NodeName) -> Option<&Member> {
        self.table.get(name).map(|known| &known.member)
    }

    /// Returns whether news of a later incarnation than `node` has arrived after `time`.
    pub(crate) fn is_replaced_after(&self, node: &NodeId, time: Duration) -> bool {
        let known = self.table.get(&node.name);
        known.is_some_and(|it| it.member.node.incarnation > node.incarnation && it.since > time)
    }

    /// Returns the node that claims that a member is suspect or down.
    pub(crate) fn accuser(&self, member: &NodeId) -> Option<&NodeName> {
        self.table.known(member)?.accuser.as_ref()
    }

    /// Returns the side of this node in a dispute with a peer.
    pub(crate) fn side_against(&self, now: Duration, peer: &NodeName) -> Side {
        self.table.side_against(now, &self.me().name, peer)
    }

    /// Returns all members except this node, ordered by name.
    pub(crate) fn view(&self) -> Vec<MemberView> {
        self.table.view()
    }

    fn me(&self) -> &NodeId {
        &self.foca.identity().0.node
    }

    /// Makes a peer suspect, because this node cannot reach it.
    fn suspect(&mut self, now: Duration, peer: &NodeId) -> SwimOutput {
        let mut effects = Effects::default();
        if let Some(known) = self.table.known(peer).filter(|known| !known.state.is_over()) {
            self.apply(known.as_report(State::Suspect), true, &mut effects);
            let me = self.me().name.clone();
            self.table.amend(peer, |known| known.accuser = Some(me));
        }
        self.finish(now, effects)
    }

    /// Declares a member down. Other members learn of it only if the verdict is not doubtful.
    fn pass_verdict(&mut self, now: Duration, peer: &NodeId, effects: &mut Effects) {
        let spreads = self.table.doubt_about(now, peer).is_none();
        self.apply(self.down(peer), spreads, effects);
    }

    /// Returns the report that an incarnation has ended.
    fn down(&self, node: &NodeId) -> Report {
        let unknown = || Member { node: node.clone(), profile: Profile::default() };
        let member = self.table.known(node).map_or_else(unknown, |known| known.member.clone());
        Report::down(MemberIdentity(member))
    }

    fn apply(&mut self, report: Report, spreads: bool, effects: &mut Effects) {
        effects.changed.insert(report.id().0.node.name.clone());
        let _ = self.foca.apply_many([report].into_iter(), spreads, effects);
    }

    /// Returns whether this node acts on a report of a peer, and passes it on.
    fn believes(&self, report: &Report) -> bool {
        let node = &report.id().0.node;
        if node.name == self.me().name {
            // foca refutes the suspicion.
            return node == self.me() && report.state() == State::Suspect;
        }
        self.table.is_news(report) && !(report.state() == State::Down && self.table.is_linked(node))
    }

    /// Returns `false` if a packet names too many members, or an incarnation from the future.
    fn is_plausible(&self, now: Duration, packet: &Packet) -> bool {
        let running = now.saturating_sub(self.started).saturating_add(CLOCKS_APART_MAX);
        let running = u64::try_from(running.as_micros()).unwrap_or(u64::MAX);
        let latest = Incarnation(self.me().incarnation.0.saturating_add(running));
        let nodes = || packet.reports.iter().map(|report| &report.id().0.node);
        let others = nodes().map(|node| &node.name).filter(|name| **name != self.me().name);
        nodes().all(|node| node.incarnation <= latest || self.table.is_linked(node))
            && self.table.has_room_for(others)
    }

    /// Returns a packet for a peer that has reported suspects, if this node hears any of them.
    /// Gossip alone could take longer to reach that peer than its suspicion lasts.
    fn vouch(&self, to: &NodeId, suspects: &[NodeId]) -> Option<(NodeId, Vec<u8>)> {
        let heard = suspects.iter().filter(|node| self.table.hears(node));
        let heard = heard.filter_map(|node| self.table.known(node));
        let reports: Vec<_> = heard.map(|known| known.as_report(State::Alive)).collect();
        let encode = |reports| Packet::gossip(self.foca.identity(), to, reports).encode();
        (!reports.is_empty()).then(|| (to.clone(), encode(reports)))
    }

    fn finish(&mut self, now: Duration, effects: Effects) -> SwimOutput {
        let me = self.me().name.clone();
        self.finish_for(now, effects, &me)
    }

    /// Ends a step whose claims come from the node `by`.
    fn finish_for(&mut self, now: Duration, mut effects: Effects, by: &NodeName) -> SwimOutput {
        if !effects.changed.is_empty() {
            let all = self.foca.iter_membership_state();
            let changed = all.filter(|report| effects.changed.contains(&report.id().0.node.name));
            for report in changed.cloned().collect::<Vec<_>>() {
                self.store(now, report, by, &mut effects);
            }
        }
        self.schedule(now, &mut effects);
        self.table.observe_health(now);
        let declared_down_by = effects.is_declared_down.then(|| by.clone());
        SwimOutput { declared_down_by, ..effects.output }
    }

    /// Stores the state of a member. If it is a suspect whose link carries data, this node refutes
    /// the suspicion on its behalf, because the peer may not know of it.
    fn store(&mut self, now: Duration, mut report: Report, by: &NodeName, effects: &mut Effects) {
        if report.state() == State::Suspect
            && self.table.hears(&report.id().0.node)
            && let Some(refuted) = report.incarnation().checked_add(1)
        {
            report = Report::new(report.id().clone(), refuted, State::Alive);
            let _ = self.foca.apply_many([report.clone()].into_iter(), true, &mut *effects);
        }
        self.table.update(now, &report, by, &mut effects.output);
    }

    fn schedule(&mut self, now: Duration, effects: &mut Effects) {
        for (after, timer) in effects.timers.drain(..) {
            self.submitted += 1;
            self.timers.insert((now.saturating_add(after), self.submitted), timer);
        }
    }
}

impl fmt::Debug for Swim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Swim").field("table", &self.table).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests;
