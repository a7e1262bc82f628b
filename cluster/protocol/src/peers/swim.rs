//! Failure detection among the members: SWIM, implemented by the crate `foca`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use foca::{Codec, Foca, NoCustomBroadcast, PeriodicParams, PostcardCodec, State, Timer};

mod foca_types;

use self::foca_types::{Effects, FocaRng, MemberIdentity};
use super::backoff::SplitMix64;
use super::member::{Member, MemberEvent, MemberState, MemberView, Profile};
use crate::{CLOCKS_APART_MAX, Incarnation, NodeId, NodeName, PeersConfig};

/// The failure detector and the gossip about members: SWIM with suspicion (Das, Gupta and Motivala,
/// *SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol*, DSN 2002).
///
/// Packets are sent over links. Without a link to the receiver, a packet is lost.
///
/// Links also provide evidence. If a link breaks or becomes quiet, its peer is suspect immediately.
/// While data arrives on a link, no report of other members can make its peer suspect. All nodes
/// are linked, so a link usually shows a failure before a random probe does. And under load, a lost
/// probe is weaker evidence than a link on which data arrives.
///
/// Each node has its own timeout for a suspicion to be refuted, so a single node is enough to
/// declare a member down.
pub(crate) struct Swim {
    foca: Foca<MemberIdentity, PostcardCodec, FocaRng, NoCustomBroadcast>,
    limits: Limits,
    table: BTreeMap<NodeName, MemberRecord>,
    /// The peers with which this node is linked.
    linked: BTreeMap<NodeName, LinkedPeer>,
    timers: BTreeMap<(Duration, u64), Timer<MemberIdentity>>,
    /// The times at which members that are down are forgotten. Each has one timer, even if it goes
    /// down repeatedly.
    removals: BTreeMap<NodeName, (Duration, MemberIdentity)>,
    /// Number of timers so far. It makes the keys of `timers` unique.
    submitted: u64,
    started: Duration,
}

/// The limits of a [`Swim`].
#[derive(Clone, Debug)]
struct Limits {
    suspicion_max: Duration,
    members_max: usize,
}

/// The state of one member.
#[derive(Debug)]
struct MemberRecord {
    member: Member,
    state: MemberState,
    since: Duration,
    /// The member's incarnation number in SWIM, which counts its refutations.
    refuted: foca::Incarnation,
    /// Time at which a suspect is declared down, unless the suspicion is refuted.
    suspect_until: Option<Duration>,
    /// True if this node has ever linked with this member. Otherwise it is known only from reports.
    was_linked: bool,
    said_goodbye: bool,
    /// The node that claims that the member is suspect or down.
    accuser: Option<NodeName>,
}

#[derive(Debug)]
struct LinkedPeer {
    node: NodeId,
    /// True if no data has arrived on the link for a while.
    quiet: bool,
}

/// The output of a step.
#[derive(Debug, Default)]
pub(crate) struct SwimOutput {
    pub(crate) packets: Vec<(NodeId, Vec<u8>)>,
    pub(crate) events: Vec<MemberEvent>,
    /// Members that were already down when this node first heard of them.
    pub(crate) first_seen_down: Vec<Member>,
    /// The peer that has reported that this node is down.
    pub(crate) declared_down_by: Option<NodeName>,
}

/// The error for a packet that a correct member does not send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BadPacket;

/// Maximum size of a packet, in bytes. It has room for several hundred members. Since packets are
/// sent over a stream, the network does not limit their size.
pub(crate) const PACKET_BYTES_MAX: usize = 32 * 1024;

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
            remove_down_after: Some(config.forget_after),
            max_packet_size: NonZeroUsize::new(PACKET_BYTES_MAX).expect("it is not zero"),
            notify_down_members: true,
            periodic_announce: periodic(config.gossip_interval, 1),
            // Not needed, because `Peers` dials members that are down. This heals partitions, and
            // those members learn that they were declared down.
            periodic_announce_to_down_members: None,
            periodic_gossip: periodic(pace / 2, 3),
        };
        Self {
            foca: Foca::new(
                MemberIdentity(me),
                rules,
                FocaRng(SplitMix64::from(seed)),
                PostcardCodec,
            ),
            limits: Limits { suspicion_max: config.suspicion_max(), members_max: config.peers_max },
            table: BTreeMap::new(),
            linked: BTreeMap::new(),
            timers: BTreeMap::new(),
            removals: BTreeMap::new(),
            submitted: 0,
            started: now,
        }
    }

    /// Records that a link with a peer has come up. This proves that the peer is alive.
    pub(crate) fn linked(&mut self, now: Duration, peer: &NodeId) -> SwimOutput {
        let linked = LinkedPeer { node: peer.clone(), quiet: false };
        self.linked.insert(peer.name.clone(), linked);
        let mut effects = Effects::default();
        let to = MemberIdentity(Member { node: peer.clone(), profile: Profile::default() });
        // The peer answers with its profile and all members that it knows.
        let _ = self.foca.announce(to, &mut effects);
        self.finish(now, effects)
    }

    /// Records that the link with a peer has ended. This does not change the state of the peer.
    pub(crate) fn unlinked(&mut self, peer: &NodeId) {
        if self.linked.get(&peer.name).is_some_and(|linked| linked.node == *peer) {
            self.linked.remove(&peer.name);
        }
    }

    /// Records whether the link with a peer is quiet. A quiet link makes its peer suspect.
    pub(crate) fn quiet(&mut self, now: Duration, peer: &NodeId, quiet: bool) -> SwimOutput {
        if let Some(linked) = self.linked.get_mut(&peer.name) {
            linked.quiet = quiet;
        }
        if quiet { self.suspect(now, peer) } else { self.finish(now, Effects::default()) }
    }

    /// Makes a peer suspect, because this node cannot reach it.
    pub(crate) fn suspect(&mut self, now: Duration, peer: &NodeId) -> SwimOutput {
        let mut effects = Effects::default();
        if let Some(known) = self.known(peer).filter(|known| !known.state.is_over()) {
            let suspect = foca::Member::new(
                MemberIdentity(known.member.clone()),
                known.refuted,
                State::Suspect,
            );
            let _ = self.foca.apply_many([suspect].into_iter(), true, &mut effects);
        }
        self.finish(now, effects)
    }

    /// Ends an incarnation of a peer: it left the cluster if `goodbye` is set, otherwise this node
    /// declares it down.
    pub(crate) fn end(&mut self, now: Duration, peer: &NodeId, goodbye: bool) -> SwimOutput {
        let mut effects = Effects::default();
        let known = self.table.get_mut(&peer.name).filter(|known| known.member.node == *peer);
        let member = match known {
            Some(known) => {
                known.said_goodbye |= goodbye;
                known.member.clone()
            }
            None => Member { node: peer.clone(), profile: Profile::default() },
        };
        let over = foca::Member::down(MemberIdentity(member));
        let _ = self.foca.apply_many([over].into_iter(), true, &mut effects);
        self.finish(now, effects)
    }

    /// Processes a packet from the peer at the other end of a link.
    pub(crate) fn received(
        &mut self,
        now: Duration,
        from: &NodeId,
        packet: &[u8],
    ) -> Result<SwimOutput, BadPacket> {
        let mut effects = Effects::default();
        if self.is_acceptable(now, from, packet)? {
            // The remaining errors are about outdated packets, for example for an earlier
            // incarnation of this node. Ignore them.
            let _ = self.foca.handle_data(packet, &mut effects);
        }
        Ok(self.finish_for(now, effects, &from.name))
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
        for (_, (_, member)) in self.removals.extract_if(.., |_, (at, _)| *at <= now) {
            let _ = self.foca.handle_timer(Timer::RemoveDown(member), &mut effects);
        }
        let late = self
            .table
            .values()
            .filter(|known| known.suspect_until.is_some_and(|until| until <= now));
        let late: Vec<_> = late
            .map(|known| {
                foca::Member::new(MemberIdentity(known.member.clone()), known.refuted, State::Down)
            })
            .collect();
        if !late.is_empty() {
            let _ = self.foca.apply_many(late.into_iter(), true, &mut effects);
        }
        self.finish(now, effects)
    }

    /// Extends all suspicions by a time in which this node was not running. Refutations that
    /// arrived in the meantime are still unread.
    pub(crate) fn extend_suspicions(&mut self, time: Duration) {
        for known in self.table.values_mut() {
            known.suspect_until = known.suspect_until.map(|until| until.saturating_add(time));
        }
    }

    /// Returns the time for the next tick.
    pub(crate) fn next_wakeup(&self) -> Option<Duration> {
        let timer = self.timers.keys().next().map(|(at, _)| *at);
        let removal = self.removals.values().map(|(at, _)| *at).min();
        let suspicion = self.table.values().filter_map(|known| known.suspect_until).min();
        [timer, removal, suspicion].into_iter().flatten().min()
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

    /// Returns the node that claims that a member is suspect or down.
    pub(crate) fn accuser(&self, member: &NodeId) -> Option<&NodeName> {
        self.known(member)?.accuser.as_ref()
    }

    /// Returns all members except this node, ordered by name.
    pub(crate) fn view(&self) -> Vec<MemberView> {
        let view = |known: &MemberRecord| MemberView {
            member: known.member.clone(),
            state: known.state,
            since: known.since,
        };
        self.table.values().map(view).collect()
    }

    fn known(&self, node: &NodeId) -> Option<&MemberRecord> {
        self.table.get(&node.name).filter(|known| known.member.node == *node)
    }

    /// Refutes suspicions of peers whose links carry data. This node does so on their behalf,
    /// because they may not know of the suspicion.
    fn refute_suspicions(&mut self, effects: &mut Effects) {
        let linked = &self.linked;
        let is_active = |node: &NodeId| {
            linked.get(&node.name).is_some_and(|linked| linked.node == *node && !linked.quiet)
        };
        let suspects = self.foca.iter_members().filter(|member| member.state() == State::Suspect);
        let refutations: Vec<_> = suspects
            .filter(|member| is_active(&member.id().0.node))
            .map(|member| {
                let refuted = member.incarnation().saturating_add(1);
                foca::Member::new(member.id().clone(), refuted, State::Alive)
            })
            .collect();
        if !refutations.is_empty() {
            let _ = self.foca.apply_many(refutations.into_iter(), true, effects);
        }
    }

    /// Checks a packet. Returns `false` if it should be ignored, because it names too many members
    /// or an incarnation from the future.
    ///
    /// # Errors
    /// [`BadPacket`] if the packet cannot be decoded or names another sender.
    fn is_acceptable(
        &self,
        now: Duration,
        from: &NodeId,
        packet: &[u8],
    ) -> Result<bool, BadPacket> {
        if packet.len() > PACKET_BYTES_MAX {
            return Err(BadPacket);
        }
        let mut rest = packet;
        let header: foca::Header<MemberIdentity> =
            PostcardCodec.decode_header(&mut rest).map_err(|_| BadPacket)?;
        if header.src.0.node != *from {
            return Err(BadPacket);
        }
        let mut members = vec![header.src.0];
        if let Some((count, tail)) = rest.split_first_chunk::<2>() {
            rest = tail;
            for _ in 0..u16::from_be_bytes(*count) {
                let member: foca::Member<MemberIdentity> =
                    PostcardCodec.decode_member(&mut rest).map_err(|_| BadPacket)?;
                members.push(member.id().0.clone());
            }
        }
        if !rest.is_empty() {
            return Err(BadPacket);
        }
        let me = &self.foca.identity().0.node;
        let running = now.saturating_sub(self.started).saturating_add(CLOCKS_APART_MAX);
        let running = u64::try_from(running.as_micros()).unwrap_or(u64::MAX);
        let latest = Incarnation(me.incarnation.0.saturating_add(running));
        let proven =
            |node: &NodeId| self.linked.get(&node.name).is_some_and(|linked| linked.node == *node);
        if members.iter().any(|it| it.node.incarnation > latest && !proven(&it.node)) {
            return Ok(false);
        }
        // Linked peers do not count, so that others cannot keep them out by filling the table.
        let is_new = |name: &NodeName| {
            *name != me.name && !self.table.contains_key(name) && !self.linked.contains_key(name)
        };
        let new_names = members.iter().map(|member| &member.node.name);
        let new_names: BTreeSet<_> = new_names.filter(|name| is_new(name)).collect();
        let room = self.limits.members_max.saturating_sub(self.table.len());
        Ok(new_names.len() <= room)
    }

    fn finish(&mut self, now: Duration, effects: Effects) -> SwimOutput {
        let me = self.foca.identity().0.node.name.clone();
        self.finish_for(now, effects, &me)
    }

    /// Ends a step whose claims come from the node `by`.
    fn finish_for(&mut self, now: Duration, mut effects: Effects, by: &NodeName) -> SwimOutput {
        self.refute_suspicions(&mut effects);
        self.schedule(now, &mut effects);
        let (events, first_seen_down) = self.update_table(now, by);
        SwimOutput {
            packets: effects.packets,
            events,
            first_seen_down,
            declared_down_by: effects.is_declared_down.then(|| by.clone()),
        }
    }

    fn schedule(&mut self, now: Duration, effects: &mut Effects) {
        for (after, timer) in effects.timers.drain(..) {
            let at = now.saturating_add(after);
            match timer {
                Timer::RemoveDown(member) => {
                    self.removals.insert(member.0.node.name.clone(), (at, member));
                }
                // `MemberRecord::suspect_until` is used instead. When this timer expires, foca 2.0
                // tells the suspect that it is down, even if it has refuted the suspicion.
                Timer::ChangeSuspectToDown { .. } => {}
                timer => {
                    self.submitted += 1;
                    self.timers.insert((at, self.submitted), timer);
                }
            }
        }
    }

    /// Updates the table from the state of foca. Returns the changes, and the members that are new
    /// but already down.
    fn update_table(&mut self, now: Duration, by: &NodeName) -> (Vec<MemberEvent>, Vec<Member>) {
        let (mut events, mut first_seen_down) = (Vec::new(), Vec::new());
        let mut before = std::mem::take(&mut self.table);
        for member in self.foca.iter_membership_state() {
            let (MemberIdentity(id), refuted) = (member.id(), member.incarnation());
            let mut was = before.remove(&id.node.name);
            if let Some(earlier) = was.take_if(|was| was.member.node != id.node)
                && !earlier.state.is_over()
            {
                events.push(MemberEvent { member: earlier.member, state: MemberState::Down });
            }
            let was_linked = was.as_ref().is_some_and(|was| was.was_linked)
                || self.linked.get(&id.node.name).is_some_and(|linked| linked.node == id.node);
            let said_goodbye = was.as_ref().is_some_and(|was| was.said_goodbye);
            let state = match member.state() {
                State::Suspect => MemberState::Suspect,
                State::Alive if was_linked => MemberState::Alive,
                State::Alive => MemberState::Joining,
                State::Down if said_goodbye => MemberState::Left,
                State::Down => MemberState::Down,
            };
            let suspect_until = match &was {
                _ if state != MemberState::Suspect => None,
                Some(was) if was.state == state && was.refuted == refuted => was.suspect_until,
                _ => Some(now.saturating_add(self.limits.suspicion_max)),
            };
            let changed = match &was {
                Some(was) => was.state != state || was.member != *id,
                // A member that was already down when it was first reported was never a member
                // here.
                None => !state.is_over(),
            };
            if changed {
                events.push(MemberEvent { member: id.clone(), state });
            } else if was.is_none() {
                first_seen_down.push(id.clone());
            }
            let accuser = match (&was, state) {
                (Some(was), _) if was.state == state => was.accuser.clone(),
                (_, MemberState::Suspect | MemberState::Down) => Some(by.clone()),
                _ => None,
            };
            let since = was.filter(|was| was.state == state).map_or(now, |was| was.since);
            let member = id.clone();
            let known = MemberRecord {
                member,
                state,
                since,
                refuted,
                suspect_until,
                was_linked,
                said_goodbye,
                accuser,
            };
            self.table.insert(id.node.name.clone(), known);
        }
        (events, first_seen_down)
    }
}

impl fmt::Debug for Swim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Swim").field("table", &self.table).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests;
