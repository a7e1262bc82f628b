//! The choice of voters.

use std::collections::BTreeMap;
use std::time::Duration;

use umbel_protocol::NodeName;

/// Voters: the id of the disk of each node.
pub type Voters = BTreeMap<NodeName, u64>;

/// Time after which a spare node replaces a voter that is away.
const AWAY_MAX: Duration = Duration::from_secs(600);

/// Number of nodes with disks from which a cluster has five voters.
const LARGE_CLUSTER: usize = 10;

/// The leader's choice of voters.
#[derive(Clone, Debug)]
pub struct Electorate {
    leader: NodeName,
    has_durable_disks: bool,
    away_since: BTreeMap<NodeName, Duration>,
}

impl Electorate {
    /// Creates the electorate of voters that keep their disks when they restart.
    #[must_use]
    pub fn durable(leader: NodeName) -> Self {
        Self { leader, has_durable_disks: true, away_since: BTreeMap::new() }
    }

    /// Creates the electorate of voters that lose their disks when they end. Those that are away
    /// are dropped at once.
    #[must_use]
    pub fn temporary(leader: NodeName) -> Self {
        Self { has_durable_disks: false, ..Self::durable(leader) }
    }

    /// Returns the voters that the group should have, always an odd number. `present` has the nodes
    /// that could vote now, and `count` is the wish of an operator.
    pub fn step(
        &mut self,
        now: Duration,
        current: &Voters,
        present: &Voters,
        count: Option<u8>,
    ) -> Voters {
        self.away_since.retain(|node, _| current.contains_key(node) && !present.contains_key(node));
        // The lowest ranks win. A node that is present with a new disk keeps its rank.
        let mut ranked = Vec::new();
        for (node, id) in present {
            ranked.push((if current.contains_key(node) { 0 } else { 2 }, node, id));
        }
        for (node, id) in current {
            if self.has_durable_disks && !present.contains_key(node) {
                let since = *self.away_since.entry(node.clone()).or_insert(now);
                ranked.push((if now.saturating_sub(since) < AWAY_MAX { 1 } else { 3 }, node, id));
            }
        }
        if ranked.is_empty() {
            return current.clone();
        }
        ranked.sort_by_key(|(rank, node, _)| (*rank, **node != self.leader));
        let is_large = current.len() >= 5 || present.len() >= LARGE_CLUSTER;
        let count = count.map_or(if is_large { 5 } else { 3 }, usize::from).min(ranked.len());
        let odd = count.saturating_sub(1) | 1;
        ranked.into_iter().take(odd).map(|(_, node, id)| (node.clone(), *id)).collect()
    }
}
