//! The choice of voters.
//!
//! The leader cannot know whether a node that leaves will return. So a leaving voter gives its seat
//! to a spare if there is one. Otherwise it keeps the seat while the others are a majority, and a
//! restart changes nothing. The group shrinks only when a leave would end that majority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use umbel_cluster::protocol::NodeName;

/// Voters: the id of the disk of each node.
pub(crate) type Voters = BTreeMap<NodeName, u64>;

/// Time after which a spare node replaces a voter that is away.
const AWAY_MAX: Duration = Duration::from_secs(600);

/// Number of nodes with disks from which a cluster has five voters.
const LARGE_FROM: usize = 10;

/// Number of nodes with disks down to which a cluster keeps these five voters.
const LARGE_DOWN_TO: usize = 7;

/// The leader's choice of voters.
#[derive(Clone, Debug)]
pub(crate) struct Electorate {
    leader: NodeName,
    /// The number of first voters, or `None` if disks end with their nodes.
    first_voters: Option<usize>,
    away: BTreeMap<NodeName, Duration>,
    stepped_at: Duration,
}

/// The voters and the other nodes, as the leader sees them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Poll {
    /// The voters. During a change, these are the old and the new ones.
    pub(crate) voters: Voters,
    /// True if a change of the voters has begun and is not complete.
    pub(crate) is_changing: bool,
    /// The nodes that could vote now.
    pub(crate) present: Voters,
    /// The nodes that have begun to leave.
    pub(crate) leaving: BTreeSet<NodeName>,
    /// The nodes that an operator has removed.
    pub(crate) removed: BTreeSet<NodeName>,
    /// The spares that an operator wants to get the next free seats.
    pub(crate) preferred: BTreeSet<NodeName>,
    /// The number of voters that an operator has asked for.
    pub(crate) count: Option<u8>,
}

/// The next action of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing is to be done, so the leaving nodes may go.
    Keep,
    /// The leader replaces the voters by these, among which it is.
    Change(Voters),
    /// The leader hands the lead to one of these voters.
    Resign(Voters),
}

/// The claim of a node to a seat. The first one is the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    /// A voter that stays, also with a new disk.
    Voter,
    /// A voter that is away, and is expected back.
    Awaited,
    Preferred,
    Spare,
    /// A voter that leaves, or has been away for long. One of these may make the number odd.
    Departed,
}

impl Electorate {
    /// Creates the electorate of voters that keep their disks when they restart. The group has at
    /// least as many seats as it had `first_voters`. `away` is [`away`](Self::away) of the last leader.
    #[must_use]
    pub(crate) fn durable(
        leader: NodeName,
        first_voters: usize,
        away: BTreeMap<NodeName, Duration>,
    ) -> Self {
        Self { first_voters: Some(first_voters), away, ..Self::temporary(leader) }
    }

    /// Creates the electorate of voters that lose their disks when they end. They lose their seats as
    /// soon as they are away.
    #[must_use]
    pub(crate) fn temporary(leader: NodeName) -> Self {
        Self { leader, first_voters: None, away: BTreeMap::new(), stepped_at: Duration::ZERO }
    }

    /// Returns the time for which voters have been away, up to the time at which a spare replaces them.
    #[must_use]
    pub(crate) fn away(&self) -> &BTreeMap<NodeName, Duration> {
        &self.away
    }

    /// Returns the next action. `now` is the time since the electorate was created.
    ///
    /// The steps end with an odd number of voters, of which a majority stays, if any node does.
    pub(crate) fn step(&mut self, now: Duration, poll: &Poll) -> Step {
        self.count_absences(now, poll);
        let mut able = poll.voters.clone();
        able.retain(|node, id| poll.present.get(node) == Some(id));
        // A change that cannot be committed now would take effect later, when it is outdated.
        if 2 * able.len() <= poll.voters.len() && !poll.is_changing {
            return Step::Keep;
        }
        let Some(mut wanted) = self.choose(poll) else { return Step::Keep };
        if !poll.stays(&self.leader) {
            able.retain(|node, _| poll.stays(node));
            if !able.is_empty() && !poll.is_changing {
                return Step::Resign(able);
            }
            // Only a voter can take the lead, so the leader keeps its seat for one more change.
            wanted.extend(poll.voters.get(&self.leader).map(|id| (self.leader.clone(), *id)));
        }
        if wanted == poll.voters && !poll.is_changing { Step::Keep } else { Step::Change(wanted) }
    }

    fn count_absences(&mut self, now: Duration, poll: &Poll) {
        let passed = now.saturating_sub(std::mem::replace(&mut self.stepped_at, now));
        let absent = poll.voters.keys().filter(|node| !poll.stays(node));
        let away = |node: &NodeName| match self.away.get(node) {
            _ if poll.leaving.contains(node) => AWAY_MAX,
            Some(away) => away.saturating_add(passed).min(AWAY_MAX),
            None => Duration::ZERO,
        };
        self.away = absent.map(|node| (node.clone(), away(node))).collect();
    }

    /// Returns the largest group that has a majority of staying nodes, or `None` if no node stays.
    fn choose(&self, poll: &Poll) -> Option<Voters> {
        let claims = self.claims(poll);
        let nodes = claims.iter().filter(|(claim, ..)| *claim != Claim::Departed).count();
        let large = if poll.voters.len() >= 5 { LARGE_DOWN_TO } else { LARGE_FROM };
        let usual = if nodes >= large { 5 } else { self.first_voters.unwrap_or(0).max(3) };
        let count = poll.count.map_or(usual, usize::from);
        [5, 3, 1].into_iter().filter(|seats| *seats <= count).find_map(|seats| {
            let (mut chosen, mut absent) = (Voters::new(), 0);
            for &(claim, node, id) in &claims {
                let is_absent = matches!(claim, Claim::Awaited | Claim::Departed);
                let is_last_seat = chosen.len() + 1 == seats;
                if (is_absent && absent == seats / 2) || (claim == Claim::Departed && !is_last_seat)
                {
                    continue;
                }
                absent += usize::from(is_absent);
                chosen.insert(node.clone(), id);
                if is_last_seat {
                    return Some(chosen);
                }
            }
            None
        })
    }

    /// Returns the nodes that may get a seat, with their disks, in the order of their claims.
    fn claims<'a>(&self, poll: &'a Poll) -> Vec<(Claim, &'a NodeName, u64)> {
        let mut claims = Vec::new();
        for (node, id) in poll.present.iter().filter(|(node, _)| poll.stays(node)) {
            let spare = if poll.preferred.contains(node) { Claim::Preferred } else { Claim::Spare };
            claims.push((
                if poll.voters.contains_key(node) { Claim::Voter } else { spare },
                node,
                *id,
            ));
        }
        for (node, id) in poll.voters.iter().filter(|(node, _)| !poll.removed.contains(*node)) {
            if let Some(away) = self.away.get(node).filter(|_| self.first_voters.is_some()) {
                let claim = if *away < AWAY_MAX { Claim::Awaited } else { Claim::Departed };
                claims.push((claim, node, *id));
            }
        }
        claims.sort_by_key(|(claim, node, _)| (*claim, **node != self.leader));
        claims
    }
}

impl Poll {
    /// Returns whether a node can vote now and later.
    #[must_use]
    pub(crate) fn stays(&self, node: &NodeName) -> bool {
        self.present.contains_key(node)
            && !self.leaving.contains(node)
            && !self.removed.contains(node)
    }
}

#[cfg(test)]
mod tests;
