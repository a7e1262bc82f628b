//! The members as this node sees them, and the evidence that its links provide.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use foca::State;

use super::SwimOutput;
use super::foca_types::{MemberIdentity, Report};
use super::health::LocalHealth;
use crate::protocol::peers::agenda::Agenda;
use crate::protocol::{
    Member, MemberEvent, MemberState, MemberView, NodeId, NodeName, PeersConfig, Side,
};

/// The state of each member. It follows the list of `foca`, and adds what only this node knows.
#[derive(Debug)]
pub(super) struct Table {
    config: PeersConfig,
    records: BTreeMap<NodeName, Record>,
    /// Number of members that have not ended.
    living: usize,
    /// The peers with which this node is linked.
    links: BTreeMap<NodeName, LinkedPeer>,
    /// The linked peers that have not ended and whose links are not quiet.
    heard: BTreeSet<NodeName>,
    health: LocalHealth,
    /// The times at which suspects are declared down. A suspect with a link has none.
    verdicts: Agenda<NodeName>,
    /// The times at which members that have ended are forgotten.
    removals: Agenda<NodeName>,
}

/// The state of one member.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) member: Member,
    pub(super) state: MemberState,
    pub(super) since: Duration,
    /// The member's incarnation number in SWIM, which counts its refutations.
    refuted: foca::Incarnation,
    /// Earliest time at which a suspect is declared down, unless the suspicion is refuted.
    pub(super) suspect_until: Option<Duration>,
    /// True if this node has ever linked with this member. Otherwise it is known only from reports.
    was_linked: bool,
    pub(super) said_goodbye: bool,
    /// The node that claims that the member is suspect or down.
    pub(super) accuser: Option<NodeName>,
    /// For a member that has ended, the value of [`Table::doubt_about`] at that time.
    doubt: Option<usize>,
}

#[derive(Debug)]
struct LinkedPeer {
    node: NodeId,
    /// True if no data has arrived on the link for a while.
    quiet: bool,
}

impl Record {
    /// Returns a report that the member has this state.
    pub(super) fn as_report(&self, state: State) -> Report {
        Report::new(MemberIdentity(self.member.clone()), self.refuted, state)
    }

    /// Returns the member's state in SWIM.
    pub(super) fn swim_state(&self) -> State {
        match self.state {
            MemberState::Joining | MemberState::Alive => State::Alive,
            MemberState::Suspect => State::Suspect,
            MemberState::Down | MemberState::Left => State::Down,
        }
    }
}

impl Table {
    pub(super) fn new(config: &PeersConfig) -> Self {
        Self {
            config: config.clone(),
            records: BTreeMap::new(),
            living: 0,
            links: BTreeMap::new(),
            heard: BTreeSet::new(),
            health: LocalHealth::default(),
            verdicts: Agenda::default(),
            removals: Agenda::default(),
        }
    }

    /// Returns the latest incarnation of a node.
    pub(super) fn get(&self, name: &NodeName) -> Option<&Record> {
        self.records.get(name)
    }

    /// Returns exactly this incarnation of a node.
    pub(super) fn known(&self, node: &NodeId) -> Option<&Record> {
        self.get(&node.name).filter(|known| known.member.node == *node)
    }

    /// Changes the record of an incarnation, if there is one.
    pub(super) fn amend(&mut self, node: &NodeId, change: impl FnOnce(&mut Record)) {
        if let Some(known) = self.records.get_mut(&node.name).filter(|it| it.member.node == *node) {
            change(known);
            self.index(&node.name);
        }
    }

    pub(super) fn view(&self) -> Vec<MemberView> {
        let view = |known: &Record| MemberView {
            member: known.member.clone(),
            state: known.state,
            since: known.since,
        };
        self.records.values().map(view).collect()
    }

    /// Returns whether there is room for all these members. Linked peers need none, so that others
    /// cannot keep them out by filling the table.
    pub(super) fn has_room_for<'a>(&self, names: impl Iterator<Item = &'a NodeName>) -> bool {
        let is_new =
            |it: &&NodeName| !self.records.contains_key(it) && !self.links.contains_key(it);
        let new: BTreeSet<_> = names.filter(is_new).collect();
        new.len() <= self.config.peers_max.saturating_sub(self.records.len())
    }

    /// Records that there is a link with a peer, and whether it is quiet.
    pub(super) fn link(&mut self, peer: &NodeId, quiet: bool) {
        self.links.insert(peer.name.clone(), LinkedPeer { node: peer.clone(), quiet });
        self.index(&peer.name);
    }

    pub(super) fn unlink(&mut self, peer: &NodeId) {
        if self.is_linked(peer) {
            self.links.remove(&peer.name);
            self.index(&peer.name);
        }
    }

    pub(super) fn link_count(&self) -> usize {
        self.links.len()
    }

    pub(super) fn is_linked(&self, node: &NodeId) -> bool {
        self.links.get(&node.name).is_some_and(|link| link.node == *node)
    }

    /// Returns whether data arrives from an incarnation that has not ended.
    pub(super) fn hears(&self, node: &NodeId) -> bool {
        self.heard.contains(&node.name) && self.is_linked(node)
    }

    /// Returns whether a report overrides what this node knows, by the order of SWIM.
    pub(super) fn is_news(&self, report: &Report) -> bool {
        let node = &report.id().0.node;
        let Some(known) = self.get(&node.name) else { return true };
        match node.incarnation.cmp(&known.member.node.incarnation) {
            Ordering::Greater => true,
            Ordering::Less => false,
            Ordering::Equal => match (known.swim_state(), report.state()) {
                (State::Down, _) => false,
                (_, State::Down) => true,
                (State::Alive, State::Suspect) => report.incarnation() >= known.refuted,
                _ => report.incarnation() > known.refuted,
            },
        }
    }

    /// Stores the state that `foca` has for a member. A new claim in it comes from the node `by`.
    pub(super) fn update(
        &mut self,
        now: Duration,
        report: &Report,
        by: &NodeName,
        output: &mut SwimOutput,
    ) {
        let (MemberIdentity(member), refuted) = (report.id(), report.incarnation());
        let name = &member.node.name;
        let doubt = self.doubt_about(now, &member.node);
        let mut was = self.records.remove(name);
        self.living -= usize::from(was.as_ref().is_some_and(|was| !was.state.is_over()));
        if let Some(earlier) = was.take_if(|was| was.member.node != member.node)
            && !earlier.state.is_over()
        {
            output.events.push(MemberEvent { member: earlier.member, state: MemberState::Down });
        }
        let was_linked =
            was.as_ref().is_some_and(|was| was.was_linked) || self.is_linked(&member.node);
        let said_goodbye = was.as_ref().is_some_and(|was| was.said_goodbye);
        let state = match report.state() {
            State::Suspect => MemberState::Suspect,
            State::Alive if was_linked => MemberState::Alive,
            State::Alive => MemberState::Joining,
            State::Down if said_goodbye => MemberState::Left,
            State::Down => MemberState::Down,
        };
        let same = was.as_ref().filter(|was| was.state == state);
        if was.is_none() && state.is_over() {
            // A member that was already down when it was first reported was never a member here.
            output.first_seen_down.push(member.clone());
        } else if same.is_none() {
            output.events.push(MemberEvent { member: member.clone(), state });
        }
        let suspect_until = match same {
            _ if state != MemberState::Suspect => None,
            Some(was) if was.refuted == refuted => was.suspect_until,
            _ => Some(now.saturating_add(self.config.quiet_max())),
        };
        let is_claim = matches!(state, MemberState::Suspect | MemberState::Down);
        let record = Record {
            member: member.clone(),
            state,
            since: same.map_or(now, |was| was.since),
            refuted,
            suspect_until,
            was_linked,
            said_goodbye,
            accuser: same.map_or_else(|| is_claim.then(|| by.clone()), |was| was.accuser.clone()),
            doubt: doubt.filter(|_| state.is_over()),
        };
        self.living += usize::from(!state.is_over());
        self.records.insert(name.clone(), record);
        self.index(name);
    }

    /// Brings the indexes up to date after the record or the link of a node has changed.
    fn index(&mut self, name: &NodeName) {
        let (record, link) = (self.records.get(name), self.links.get(name));
        let has_ended = |node: &NodeId| {
            record.is_some_and(|known| {
                (known.member.node.incarnation, known.state.is_over()) > (node.incarnation, false)
            })
        };
        if link.is_some_and(|link| !link.quiet && !has_ended(&link.node)) {
            self.heard.insert(name.clone());
        } else {
            self.heard.remove(name);
        }
        let unlinked = record.filter(|known| link.is_none_or(|it| it.node != known.member.node));
        self.verdicts.set(name, unlinked.and_then(|known| known.suspect_until));
        let ended_at = record.filter(|known| known.state.is_over()).map(|known| known.since);
        self.removals.set(name, ended_at.map(|at| at.saturating_add(self.config.forget_after)));
    }

    /// Returns the suspects whose time is up.
    pub(super) fn late_suspects(&self, now: Duration) -> impl Iterator<Item = &Record> {
        self.verdicts.due(now).filter_map(|name| self.get(name))
    }

    /// Removes the members that have ended `forget_after` ago, and returns them.
    pub(super) fn forget_due(&mut self, now: Duration) -> Vec<Member> {
        let mut forgotten = Vec::new();
        for name in self.removals.take_due(now) {
            forgotten.extend(self.records.remove(&name).map(|known| known.member));
            self.index(&name);
        }
        forgotten
    }

    pub(super) fn next_wakeup(&self) -> Option<Duration> {
        self.verdicts.first().into_iter().chain(self.removals.first()).min()
    }

    /// Extends all suspicions by a time in which this node was not running.
    pub(super) fn paused(&mut self, now: Duration, time: Duration) {
        self.health.paused(now, self.heard.len());
        let suspects = self.records.values().filter(|known| known.suspect_until.is_some());
        for node in suspects.map(|known| known.member.node.clone()).collect::<Vec<_>>() {
            self.amend(&node, |known| {
                known.suspect_until = known.suspect_until.map(|until| until.saturating_add(time));
            });
        }
    }

    /// Updates the local health. Call it at the end of each step.
    pub(super) fn observe_health(&mut self, now: Duration) {
        self.health.observe(now, self.heard.len(), self.living);
    }

    /// Returns the smallest number of peers that this node heard, if it has lacked a majority at
    /// any time of its suspicion of a member. Its verdict on that member is then doubtful.
    pub(super) fn doubt_about(&self, now: Duration, node: &NodeId) -> Option<usize> {
        match self.known(node) {
            Some(known) if known.state.is_over() => known.doubt,
            Some(known) if known.state == MemberState::Suspect => {
                self.health.doubt_since(known.since)
            }
            _ => self.health.doubt_since(now),
        }
    }

    /// Returns the side of the node `me` in a dispute with a peer.
    ///
    /// Links that have returned since a doubtful verdict add no weight to it. A node that has heard
    /// a majority all along counts itself too, so it wins against a node that has not.
    pub(super) fn side_against(&self, now: Duration, me: &NodeName, peer: &NodeName) -> Side {
        let heard = self.heard.len();
        let recently = now.saturating_sub(self.config.silence_max);
        let linked = match self.get(peer).and_then(|known| known.doubt) {
            Some(heard_min) => heard.min(heard_min),
            None => heard + usize::from(self.health.doubt_since(recently).is_none()),
        };
        Side {
            linked: u32::try_from(linked).unwrap_or(u32::MAX),
            first: self.heard.first().map_or(me, |first| first.min(me)).clone(),
        }
    }
}
