//! A node's knowledge of the other nodes, and its choice of the leader and of the path to it.

mod belonging;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;
use umbel_cluster::protocol::{NodeId, NodeName};

pub(crate) use self::belonging::Leadership;
use crate::grants::SESSIONS_MAX;
use crate::table::packet::{Absence, LeaderEpoch, Path, Status};

/// Time without a status after which a node counts as absent.
const SILENCE_MAX: Duration = Duration::from_millis(2500);

/// Maximum number of nodes through which a node seeks the leader: the other four of five voters.
const RELAYS_MAX: usize = 4;

/// The statuses of the nodes, as one node has heard them.
pub(crate) struct Roster {
    me: NodeName,
    pub(crate) own: Status,
    /// The linked nodes that can carry packets.
    pub(crate) linked: BTreeMap<NodeName, NodeId>,
    heard: BTreeMap<NodeName, (Instant, Status)>,
    /// The nodes that have another shared log. They are heard, and count as absent.
    outsiders: BTreeMap<NodeName, (Instant, Status)>,
    /// True if this node has a shared log, and so follows only the leader that it has accepted.
    pub(crate) checks_leaders: bool,
    accepted: Option<Leadership>,
    /// True if this node could not check the accepted leader.
    is_unchecked: bool,
    /// The nodes that have been heard on their current link, even if they are silent now.
    once_heard: BTreeSet<NodeName>,
    /// The incarnations that were present, and no longer are.
    lost: BTreeMap<NodeId, Absence>,
    /// The best answer in the current round of seeking.
    best: Option<Finding>,
    /// The best answer of the last round that had one, if it came through a relay.
    detour: Option<Finding>,
    /// The newest leader that this node has known, with its last status.
    last_leader: Option<(NodeName, Status)>,
    /// The newest recovery that any node has announced.
    recovery: Option<LeaderEpoch>,
}

/// A leader's answer to a seek. It proves that a path works in both directions.
pub(crate) struct Finding {
    pub(crate) at: Instant,
    pub(crate) path: Path,
    pub(crate) round: u64,
    pub(crate) status: Status,
}

/// The reason why a node reaches no leader, as far as the node can know it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// These voters are absent or have no disk, so the others are no majority.
    NoMajority(Vec<NodeName>),
    /// A majority of the voters is present, but the last known leader is not.
    LeaderAbsent(NodeName),
    /// A majority of the voters is present, and none of them leads.
    NoLeader,
    /// The cluster has no voters. Contains the failure of this node's calls of the database.
    SharedLog(Option<String>),
    /// This node does not hear the node that writes its shared log.
    WriterAbsent(String),
    /// This node's log lacks the writes of the last leader that it has asked.
    OtherLog(String),
    /// This node has given up its group for the one that this leader has.
    Yielded(NodeName),
}

impl Roster {
    pub(crate) fn new(me: NodeName) -> Self {
        let (own, linked, heard, lost, best, detour, last_leader, recovery) = Default::default();
        let once_heard = BTreeSet::new();
        Self {
            me,
            own,
            linked,
            heard,
            outsiders: BTreeMap::new(),
            checks_leaders: false,
            accepted: None,
            is_unchecked: false,
            once_heard,
            lost,
            best,
            detour,
            last_leader,
            recovery,
        }
    }

    /// Returns the status of each node that is present, including this one.
    pub(crate) fn statuses(&self) -> impl Iterator<Item = (&NodeName, &Status)> {
        let others = self.heard.iter().map(|(node, (_, status))| (node, status));
        others.chain([(&self.me, &self.own)])
    }

    /// Returns the status of a node that is present.
    pub(crate) fn status(&self, node: &NodeName) -> Option<&Status> {
        if *node == self.me { Some(&self.own) } else { self.heard.get(node).map(|(_, it)| it) }
    }

    /// Returns whether this incarnation of another node is present.
    pub(crate) fn has(&self, node: &NodeId) -> bool {
        self.heard.contains_key(&node.name) && self.linked.get(&node.name) == Some(node)
    }

    /// Returns whether a node is this one, or has been heard on its current link.
    pub(crate) fn has_heard(&self, node: &NodeName) -> bool {
        *node == self.me || self.once_heard.contains(node)
    }

    /// Returns whether an incarnation was present, and no longer is.
    pub(crate) fn has_lost(&self, node: &NodeId) -> bool {
        self.lost.contains_key(node) && !self.has(node)
    }

    /// Returns the arrival of the last status of another node that is present.
    pub(crate) fn heard_at(&self, node: &NodeName) -> Option<Instant> {
        self.heard.get(node).map(|(at, _)| *at)
    }

    /// Returns the way in which an incarnation was lost, unless it is linked or never was.
    pub(crate) fn absence(&self, node: &NodeId) -> Option<Absence> {
        match self.linked.get(&node.name) {
            Some(linked) if linked.incarnation <= node.incarnation => None,
            Some(_) if self.heard.contains_key(&node.name) => Some(Absence::Gone),
            _ => self.lost.get(node).copied(),
        }
    }

    /// Records that nothing listens at the address of a node.
    pub(crate) fn dial_refused(&mut self, node: &NodeName) {
        for (_, absence) in self.lost.iter_mut().filter(|(lost, _)| lost.name == *node) {
            *absence = Absence::Gone;
        }
    }

    /// Returns the last leader, while this node has none.
    pub(crate) fn missing_leader(&self) -> Option<&NodeName> {
        self.last_leader.as_ref().map(|(node, _)| node).filter(|_| self.leader().is_none())
    }

    /// Records the status of a linked node. Returns its previous one.
    pub(crate) fn hear(&mut self, now: Instant, node: NodeName, status: Status) -> Option<Status> {
        if let Some(outsider) = self.outsiders.get_mut(&node) {
            return Some(std::mem::replace(outsider, (now, status)).1);
        }
        let known = self.recovery.into_iter().chain(status.recovery);
        self.recovery = known.max_by_key(|it| it.number);
        self.once_heard.insert(node.clone());
        self.heard.insert(node, (now, status)).map(|(_, before)| before)
    }

    /// Records a link, and forgets any other incarnation of the node.
    pub(crate) fn link(&mut self, peer: &NodeId) {
        if let Some(earlier) = self.linked.get(&peer.name).filter(|it| *it != peer).cloned() {
            self.unlink(&earlier);
        }
        self.linked.insert(peer.name.clone(), peer.clone());
    }

    /// Forgets a node whose link has ended.
    pub(crate) fn unlink(&mut self, peer: &NodeId) {
        if self.linked.get(&peer.name) == Some(peer) {
            self.linked.remove(&peer.name);
            self.heard.remove(&peer.name);
            self.outsiders.remove(&peer.name);
            self.once_heard.remove(&peer.name);
            self.lose(peer.clone());
            self.detour.take_if(|it| it.path.via.as_ref() == Some(&peer.name));
        }
    }

    /// Forgets the nodes that have been silent for too long.
    pub(crate) fn forget_silent(&mut self, now: Instant) {
        let silent = self.heard.extract_if(.., |_, (at, _)| now - *at >= SILENCE_MAX);
        let silent: Vec<_> =
            silent.filter_map(|(node, _)| self.linked.get(&node).cloned()).collect();
        silent.into_iter().for_each(|node| self.lose(node));
        self.outsiders.retain(|_, (at, _)| now - *at < SILENCE_MAX);
        self.detour.take_if(|it| now - it.at >= SILENCE_MAX);
    }

    fn lose(&mut self, node: NodeId) {
        if self.lost.len() >= SESSIONS_MAX {
            self.lost.pop_first();
        }
        self.lost.insert(node, Absence::Silent);
    }

    /// Begins a round of seeking. Returns the nodes to ask: the last leader and some relays.
    pub(crate) fn begin_round(&mut self) -> Vec<NodeName> {
        self.best = None;
        let (leader, voters) =
            self.last_leader.as_ref().map(|(node, it)| (node, &it.voters)).unzip();
        let mut relays: Vec<_> =
            self.heard.iter().filter(|(node, _)| Some(*node) != leader).collect();
        relays.sort_by_key(|(node, (_, status))| {
            let votes = voters.is_some_and(|all| all.contains(node));
            Reverse((votes, status.has_log, status.disk.is_some()))
        });
        let relays = relays.into_iter().take(RELAYS_MAX).map(|(node, _)| node);
        leader.into_iter().chain(relays).cloned().collect()
    }

    /// Records an answer. The best one is of the newest leader epoch, and then of the newest round. Among
    /// these, the direct path wins, and then the relay that is in use.
    pub(crate) fn find(&mut self, finding: Finding) {
        let rank = |it: &Finding| {
            let is_used = self.detour.as_ref().is_some_and(|used| used.path == it.path);
            self.rank(&it.status)
                .map(|leader_epoch| (leader_epoch, it.round, it.path.via.is_none(), is_used))
        };
        if !self.outsiders.contains_key(&finding.path.node)
            && rank(&finding) > self.best.as_ref().and_then(rank)
        {
            self.best = Some(finding);
        }
    }

    /// Ends a round of seeking. Without any answer, the path stays as it is.
    pub(crate) fn end_round(&mut self) {
        if let Some(best) = self.best.take() {
            self.detour = best.path.via.is_some().then_some(best);
        }
    }

    /// Returns the leader whose best answer since `began` has come through a relay.
    pub(crate) fn relayed_since(&self, began: Instant) -> Option<NodeName> {
        self.detour.as_ref().filter(|it| it.at >= began).map(|it| it.path.node.clone())
    }

    /// Returns the path to the leader of this node's group, and the leader's status.
    pub(crate) fn leader(&self) -> Option<(Path, &Status)> {
        let direct = self.statuses().map(|(node, status)| (node, None, status));
        let detour = self.detour.iter().map(|it| (&it.path.node, it.path.via.as_ref(), &it.status));
        // A leader can be heard although it hears nothing, so the detour wins within a leader epoch.
        let (_, (node, via, status)) = direct
            .chain(detour)
            .filter(|(node, _, status)| self.may_follow(node, status))
            .filter_map(|it| Some(((self.rank(it.2)?, it.1.is_some()), it)))
            .max_by_key(|(rank, _)| *rank)?;
        Some((Path { node: node.clone(), via: via.cloned() }, status))
    }

    /// Returns the path to the leader and its epoch, and remembers the leader.
    pub(crate) fn choose_leader(&mut self) -> Option<(Path, LeaderEpoch)> {
        let (path, status) = self.leader()?;
        let leader_epoch = status.leads?;
        let status = status.clone();
        self.last_leader = Some((path.node.clone(), status));
        Some((path, leader_epoch))
    }

    /// Returns the voters as the last leader has named them. Before that, the newest disk counts, and
    /// without any `first_voters`.
    pub(crate) fn known_voters(&self, first_voters: &BTreeSet<NodeName>) -> Vec<NodeName> {
        let on_disk = || self.statuses().map(|(_, it)| &it.voters_on_disk).max();
        let led = self.last_leader.as_ref().map(|(_, status)| &status.voters);
        match led.or_else(|| on_disk().map(|(_, voters)| voters)) {
            Some(voters) if !voters.is_empty() => voters.clone(),
            _ => first_voters.iter().cloned().collect(),
        }
    }

    /// Returns the time for which voters have been away, as the last leader has counted it.
    pub(crate) fn absences(&self) -> BTreeMap<NodeName, Duration> {
        let away = self.last_leader.iter().flat_map(|(_, it)| &it.away_seconds);
        away.map(|(node, seconds)| (node.clone(), Duration::from_secs(*seconds))).collect()
    }

    /// Explains why there is no leader.
    pub(crate) fn outage(&self, first_voters: &BTreeSet<NodeName>) -> Outage {
        let mut voters = self.known_voters(first_voters);
        let count = voters.len();
        voters.retain(|voter| self.status(voter).is_none_or(|it| it.disk.is_none()));
        match &self.last_leader {
            _ if 2 * voters.len() >= count => Outage::NoMajority(voters),
            Some((node, _)) if self.status(node).is_none() => Outage::LeaderAbsent(node.clone()),
            _ => Outage::NoLeader,
        }
    }

    /// Returns the rank of a leader that this node may follow: older groups and newer leader epochs win.
    fn rank(&self, status: &Status) -> Option<(Reverse<u64>, u64)> {
        let LeaderEpoch { group, number } = status.leads?;
        let mut recoveries = self.recovery.iter().chain(&self.own.recovery);
        let is_outdated = recoveries.any(|it| it.group == group && it.number > number);
        let is_own = self.own.group.is_none_or(|own| own == group);
        (is_own && !is_outdated).then_some((Reverse(group), number))
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoMajority(missing) => {
                let missing: Vec<_> = missing.iter().map(NodeName::as_str).collect();
                write!(f, "no majority of the voters (missing: {})", missing.join(", "))
            }
            Self::LeaderAbsent(leader) => write!(f, "no link with the leader {leader}"),
            Self::Yielded(leader) => write!(
                f,
                "no quorum (it has yielded to that of {leader}, which it joins after a restart)"
            ),
            Self::NoLeader => f.write_str("no leader among the voters that it reaches"),
            Self::SharedLog(Some(why)) | Self::OtherLog(why) => {
                write!(f, "no use of the shared log ({why})")
            }
            Self::WriterAbsent(leader) => write!(
                f,
                "no link with a node that leads by the shared log: {leader} does, so check the path \
                 to it, and that both have the same authority"
            ),
            Self::SharedLog(None) => {
                f.write_str("no link with a node that leads by the shared log")
            }
        }
    }
}

#[cfg(test)]
mod tests;
