//! The leader that a node's shared log has confirmed, and the nodes that have another log.

use umbel_cluster::protocol::{NodeId, NodeName};

use super::Roster;
use crate::table::packet::{LeaderEpoch, Path, Status};

/// A node's announcement that it leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Leadership {
    pub(crate) node: NodeName,
    pub(crate) epoch: LeaderEpoch,
}

impl Leadership {
    fn of(node: &NodeName, status: &Status) -> Option<Self> {
        Some(Self { node: node.clone(), epoch: status.leads? })
    }
}

impl Roster {
    /// Returns the other nodes that announce a lead, each with the path to it. The last path to a node is the best.
    pub(crate) fn leaderships(&self) -> impl Iterator<Item = (Leadership, Path)> {
        let direct = self.heard.iter().chain(&self.outsiders).filter_map(|(node, (_, status))| {
            Some((Leadership::of(node, status)?, Path::direct(node.clone())))
        });
        let relayed = (self.detour.iter())
            .filter_map(|it| Some((Leadership::of(&it.path.node, &it.status)?, it.path.clone())));
        direct.chain(relayed)
    }

    /// Returns the leader that this node follows, which may be itself.
    pub(crate) fn followed(&self) -> Option<Leadership> {
        self.leader().and_then(|(path, status)| Leadership::of(&path.node, status))
    }

    /// Returns the leader that this node follows without a check. Its table may be that of another log.
    pub(crate) fn unchecked(&self) -> Option<Leadership> {
        self.followed().filter(|it| self.is_unchecked && self.accepted.as_ref() == Some(it))
    }

    /// Lets this node follow a leader whose write it has read. The check of an [unchecked](Self::unchecked) one comes first.
    pub(crate) fn accept(&mut self, leader: &Leadership) {
        if self.unchecked().is_none_or(|it| it == *leader) {
            self.admit(&leader.node);
            (self.accepted, self.is_unchecked) = (Some(leader.clone()), false);
        }
    }

    /// Lets this node follow a leader that it cannot check, unless it has one, or another group.
    pub(crate) fn trust(&mut self, leader: &Leadership) {
        if self.own.group.is_none_or(|own| own == leader.epoch.group)
            && self.leader().is_none()
            && !self.outsiders.contains_key(&leader.node)
        {
            (self.accepted, self.is_unchecked) = (Some(leader.clone()), true);
        }
    }

    /// Counts a node as absent, because it has another log.
    pub(crate) fn exclude(&mut self, node: &NodeName) {
        self.outsiders.extend(self.heard.remove_entry(node));
    }

    /// Excludes the followers of an outsider, and admits the outsiders that have become members.
    ///
    /// `is_member` returns whether this node's table has a session of a linked node.
    pub(crate) fn sort_out(&mut self, is_member: impl Fn(&NodeId, &Status) -> bool) {
        let accepted = self.accepted.as_ref().map(|it| &it.node);
        let peers = self.heard.iter().chain(&self.outsiders);
        let mut changes = Vec::new();
        for (node, (_, status)) in peers.filter(|(node, _)| Some(*node) != accepted) {
            let is_member = self.linked.get(node).is_some_and(|it| is_member(it, status));
            let has_other_group = status.group.is_some() && status.group != self.own.group;
            // Only a comparison decides about a leader.
            if status.leads.is_none() && (is_member || status.session.is_some() || has_other_group)
            {
                changes.push((node.clone(), is_member));
            }
        }
        for (node, is_member) in changes {
            if is_member { self.admit(&node) } else { self.exclude(&node) }
        }
    }

    /// Returns the nodes that have another log, with their statuses.
    pub(crate) fn outsiders(&self) -> impl Iterator<Item = (&NodeName, &Status)> {
        self.outsiders.iter().map(|(node, (_, status))| (node, status))
    }

    /// Returns the number of present nodes that follow this node's group. It is zero before this node does.
    pub(crate) fn reach(&self) -> usize {
        self.statuses().filter(|(_, it)| it.group.is_some() && it.group == self.own.group).count()
    }

    /// Returns whether this node may follow a node that leads. Voters need no check.
    pub(super) fn may_follow(&self, node: &NodeName, status: &Status) -> bool {
        let is_accepted = |it: &Leadership| it.node == *node && status.leads == Some(it.epoch);
        !self.checks_leaders
            || status.has_log
            || *node == self.me
            || self.accepted.as_ref().is_some_and(is_accepted)
    }

    fn admit(&mut self, node: &NodeName) {
        self.heard.extend(self.outsiders.remove_entry(node));
    }
}
