use std::collections::BTreeMap;

use umbel_cluster::Unsent;
use umbel_cluster::protocol::NodeId;

use super::{Findings, Invariant};
use crate::snapshot::Snapshot;
use crate::standing::Standing;

pub(crate) const NAME: &str = "bounds";

/// Nothing at a node exceeds its limit: mailboxes, unsent data, asks, registry, topics, members,
/// links, actors, tasks. A node is linked with only one incarnation of each name.
pub(super) struct Bounds(pub(super) Limits);

/// The limits of a node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Messages in one mailbox.
    pub unread: u64,
    /// Unsent control data on one link.
    pub control_bytes: u64,
    /// Unsent messages and answers on one link.
    pub data_bytes: u64,
    /// Open asks over one link, in both directions.
    pub asks_per_link: u64,
    /// Registry entries of one incarnation.
    pub entries_per_life: u64,
    /// Topics that the node knows.
    pub topics: u64,
    /// Members that the node knows.
    pub members: u64,
    /// Open links.
    pub links: u64,
    /// Actors without a parent.
    pub top_level_actors: u64,
    /// Tasks of the node's runtime.
    pub tasks: u64,
}

impl Limits {
    /// The documented limits of every node. Mailboxes, actors and tasks depend on the application.
    pub const ANY: Self = Self {
        unread: u64::MAX,
        // `Unsent` documents this limit. If a message exceeds it, the link is closed.
        control_bytes: (64 + 4) << 20,
        data_bytes: (2 * 16 + 16 + 1) << 20,
        asks_per_link: 2 << 16,
        entries_per_life: 65_536,
        topics: 1024 * 65_536,
        members: 1024,
        links: 1024,
        top_level_actors: u64::MAX,
        tasks: u64::MAX,
    };

    /// Returns everything that exceeds its limit.
    fn excess(&self, node: &Standing) -> Vec<String> {
        let mut entries = BTreeMap::<&NodeId, u64>::new();
        for entry in &node.registry.entries {
            *entries.entry(&entry.node).or_default() += 1;
        }
        let unsent = |bytes: fn(&Unsent) -> usize| {
            node.unsent.iter().map(|(_, unsent)| bytes(unsent)).max().unwrap_or(0) as u64
        };
        let links = node.linked.len() as u64;
        let counts = [
            ("unread messages", most(node.unread.iter().map(|(_, count)| *count)), self.unread),
            ("bytes of control", unsent(|it| it.control_bytes), self.control_bytes),
            ("bytes of data", unsent(|it| it.data_bytes), self.data_bytes),
            ("questions", node.open_asks as u64, links * self.asks_per_link),
            ("entries of one life", most(entries.into_values()), self.entries_per_life),
            ("topics", node.topics.topics.len() as u64, self.topics),
            ("members", node.members.len() as u64, self.members),
            ("links", links, self.links),
            ("actors at the top", node.top_level_actors as u64, self.top_level_actors),
            ("tasks", node.tasks.unwrap_or(0) as u64, self.tasks),
        ];
        let excess = counts.into_iter().filter(|(_, count, limit)| count > limit);
        excess
            .map(|(what, count, limit)| format!("{count} {what}, where {limit} is much"))
            .collect()
    }
}

fn most(counts: impl Iterator<Item = u64>) -> u64 {
    counts.max().unwrap_or(0)
}

impl Default for Limits {
    fn default() -> Self {
        Self::ANY
    }
}

impl Invariant for Bounds {
    fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for node in snapshot.nodes {
            for what in self.0.excess(node) {
                findings.report(NAME, format!("{} has {what}", node.node));
            }
            for pair in node.linked.windows(2).filter(|pair| pair[0].name == pair[1].name) {
                let what = format!("{} is linked with {} and {}", node.node, pair[0], pair[1]);
                findings.report(NAME, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{entry, life, looked, standing};
    use super::*;

    impl Default for Bounds {
        fn default() -> Self {
            let (unread, data_bytes, entries_per_life, tasks) = (3, 100, 1, 5);
            Self(Limits { unread, data_bytes, entries_per_life, tasks, ..Limits::ANY })
        }
    }

    fn excess(change: impl FnOnce(&mut Standing)) -> usize {
        let mut node = standing(0, "a", 1);
        change(&mut node);
        looked::<Bounds>(&[], &[node], &[1])
    }

    #[test]
    fn each_exceeded_limit_is_found() {
        let name = || "text".try_into().expect("a short text is one");
        assert_eq!(excess(|node| node.unread = vec![(name(), 3), (name(), 2)]), 0);
        assert_eq!(excess(|node| node.unread = vec![(name(), 4), (name(), 2)]), 1);
        assert_eq!(excess(|node| node.tasks = Some(5)), 0);
        assert_eq!(excess(|node| node.tasks = Some(6)), 1);
        assert_eq!(excess(|node| node.open_asks = 1), 1);
        assert_eq!(excess(|node| node.registry.entries = vec![entry("b", 1), entry("b", 2)]), 0);
        assert_eq!(excess(|node| node.registry.entries = vec![entry("b", 1), entry("b", 1)]), 1);
    }

    #[test]
    fn links_with_two_incarnations_of_one_name_are_found() {
        assert_eq!(excess(|node| node.linked = vec![life("b", 1), life("c", 1)]), 0);
        assert_eq!(excess(|node| node.linked = vec![life("b", 1), life("b", 2)]), 1);
    }
}
