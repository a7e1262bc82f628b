//! The voters as a program sees and steers them.

mod commands;
mod survivor;

use std::collections::BTreeSet;
use std::fmt;

use umbel_cluster::protocol::NodeName;

pub use self::commands::VoterError;
pub(crate) use self::commands::{admit, remove, replace, transfer_lead};
pub(crate) use self::survivor::floor_above;
pub use self::survivor::{RecoverError, Survivor};
use crate::condition::awaits_links;
use crate::holding::shared::Shared;
use crate::ownership::Ownership;
use crate::table::packet::Status;

/// The way out of two quorums.
pub(crate) const SECOND_QUORUM_ADVICE: &str = "Restart the nodes that yield. If none does, stop the \
    nodes of the younger quorum, empty their directories, and start them with seeds in the older one. \
    Then name three voters, or use `OwnershipBuilder::join_only`.";

/// The way on for a node that has yielded to another quorum.
pub(crate) const RESTART_ADVICE: &str = "Restart the nodes that have yielded: they run no owned actors \
    until they join the other quorum. If other systems store epochs, raise them by `umbel voters recover`.";

/// A node that votes or could vote, as another node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VoterState {
    /// The name of the node.
    pub node: String,
    /// Its part in the quorum.
    pub role: VoterRole,
    /// Its ability to vote.
    pub health: VoterHealth,
}

/// The part of a node in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VoterRole {
    /// The voter that leads the others.
    Leader,
    /// Any other voter.
    Voter,
    /// A node with a storage that does not vote now.
    Spare,
    /// A node that [`Ownership::remove_voter`] keeps out.
    Removed,
}

/// The ability of a node to vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VoterHealth {
    /// The node is present, and its disk works.
    Healthy,
    /// The voter has not caught up with the leader since its start.
    Behind,
    /// The node has begun to leave.
    Leaving,
    /// The node has no disk that works.
    NoDisk,
    /// The observing node does not hear it.
    Away,
}

/// A group of voters other than this node's.
pub(crate) struct SecondQuorum {
    /// The leader of the other group.
    pub(crate) leader: NodeName,
    pub(crate) is_own_younger: bool,
}

impl Ownership {
    /// Returns the voters, the spares and the removed nodes, ordered by name.
    ///
    /// This is the view of this node, so it needs no quorum. Without a leader, it has the voters that
    /// were last known.
    #[must_use]
    pub fn voter_states(&self) -> Vec<VoterState> {
        states(&self.shared)
    }

    /// Returns whether this node has a lease, does not leave, and has caught up if it is a voter. A node that gives way,
    /// because it cannot write to its database or lacks a link, is not ready either. Nor is a new one that still waits for a link.
    ///
    /// A rolling restart should wait for this before it stops the next node.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        unready(&self.shared).is_none()
    }
}

/// Returns the nodes that vote or could vote.
pub(crate) fn states(shared: &Shared) -> Vec<VoterState> {
    let links = &shared.links;
    let (voters, mut present) = (links.known_voters(&shared.first_voters), links.present());
    present.entry(links.me.clone()).or_default().is_caught_up = is_caught_up(shared);
    let removed = shared.state.lock().table.settings().removed.clone();
    let leader = links.leader.borrow().as_ref().map(|(path, _)| path.node.clone());
    let with_disks = present.iter().filter(|(_, it)| it.disk.is_some()).map(|(node, _)| node);
    let nodes: BTreeSet<_> = with_disks.chain(&voters).chain(&removed).collect();
    let state = |node: &NodeName| {
        let role = match node {
            _ if leader.as_ref() == Some(node) => VoterRole::Leader,
            _ if voters.contains(node) => VoterRole::Voter,
            _ if removed.contains(node) => VoterRole::Removed,
            _ => VoterRole::Spare,
        };
        let health = match present.get(node) {
            None => VoterHealth::Away,
            Some(Status { disk: None, .. }) => VoterHealth::NoDisk,
            Some(it) if it.leaves() => VoterHealth::Leaving,
            Some(it) if role == VoterRole::Voter && !it.is_caught_up => VoterHealth::Behind,
            Some(_) => VoterHealth::Healthy,
        };
        VoterState { node: node.to_string(), role, health }
    };
    nodes.into_iter().map(state).collect()
}

/// Returns the number of further voters that may fail, or `None` if no majority is left.
pub(crate) fn failures_tolerated(states: &[VoterState]) -> Option<usize> {
    let voters = states.iter().filter(|it| it.role.votes());
    let healthy = voters.clone().filter(|it| it.health == VoterHealth::Healthy).count();
    healthy.checked_sub(voters.count() / 2 + 1)
}

/// Returns the reason why the cluster cannot count on this node yet.
pub(crate) fn unready(shared: &Shared) -> Option<String> {
    let (links, own) = (&shared.links, shared.links.own());
    let votes = links.known_voters(&shared.first_voters).contains(&links.me);
    let has_lease = shared.state.lock().lease().is_some();
    let gives_way = shared.state.lock().gives_way().is_some();
    let reason = match own {
        _ if shared.defeat.get().is_some() => "this node has yielded to another quorum: restart it",
        _ if own.leaves() => "this node is leaving",
        _ if !has_lease => "this node has no lease",
        _ if gives_way => "this node gives way",
        _ if awaits_links(shared) => "this node has no link with another node yet",
        Status { disk: None, .. } if votes => "the disk of this voter does not work",
        _ if votes && !is_caught_up(shared) => "this voter has not caught up with the leader",
        _ => return None,
    };
    Some(reason.to_owned())
}

/// Returns whether this node's disk votes, and has the log up to the opening of the node's session.
/// The goal is fixed, so load does not turn the answer back.
pub(crate) fn is_caught_up(shared: &Shared) -> bool {
    let session = shared.state.lock().session();
    let voter = shared.links.receivers.read().voter.upgrade();
    session.zip(voter).is_some_and(|(session, voter)| {
        voter.voters().iter().any(|it| it.id == voter.id())
            && voter.read(|table| table.grants.index()) >= session.0
    })
}

/// Returns the oldest other group whose leader this node hears, or the one to which it has yielded.
pub(crate) fn second_quorum(shared: &Shared) -> Option<SecondQuorum> {
    if let Some(defeat) = shared.defeat.get() {
        return Some(SecondQuorum {
            leader: defeat.leader.clone(),
            is_own_younger: defeat.is_own_younger,
        });
    }
    let own = shared.links.own().group?;
    let leaders = shared.links.present().into_iter();
    let groups = leaders.filter_map(|(node, status)| Some((status.leads?.group, node)));
    let (group, leader) = groups.filter(|(group, _)| *group != own).min()?;
    Some(SecondQuorum { leader, is_own_younger: group < own })
}

impl VoterRole {
    /// Returns whether the node has a vote.
    #[must_use]
    pub fn votes(self) -> bool {
        matches!(self, Self::Leader | Self::Voter)
    }
}

impl fmt::Display for VoterRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Spare => "spare",
            Self::Removed => "removed",
        })
    }
}

impl fmt::Display for VoterHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Healthy => "healthy",
            Self::Behind => "behind",
            Self::Leaving => "leaving",
            Self::NoDisk => "no disk",
            Self::Away => "away",
        })
    }
}
