//! The decision which of two sides with different databases stops. `docs/internals/belonging.md` has the argument.

use std::cmp::Reverse;

use crate::table::roster::Leadership;

/// A leader, and the number of nodes that follow it.
pub(super) struct Side {
    pub(super) leader: Leadership,
    pub(super) nodes: usize,
}

/// A node's knowledge of a leader that has another database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// The node has no other leader to go on with, or its own log was taken over from this one.
    Senior,
    /// The leader has had a session in the node's table.
    Member,
    /// The leader has never been a member.
    Stranger,
}

impl Side {
    /// Returns whether this side must stop.
    pub(super) fn is_outranked_by(&self, other: &Self, relation: Relation) -> bool {
        let is_copy = self.leader.epoch.group == other.leader.epoch.group;
        let looks_stray = self.nodes == 1 || self.leader.epoch.group > other.leader.epoch.group;
        match relation {
            Relation::Senior => true,
            Relation::Member => self.rank() < other.rank(),
            Relation::Stranger => !is_copy && looks_stray && self.rank() < other.rank(),
        }
    }

    fn rank(&self) -> impl Ord {
        (self.nodes, Reverse((self.leader.epoch, &self.leader.node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::packet::LeaderEpoch;

    fn side(nodes: usize, group: u64, number: u64, leader: &str) -> Side {
        let epoch = LeaderEpoch { group, number };
        Side { nodes, leader: Leadership { node: leader.parse().unwrap(), epoch } }
    }

    #[test]
    fn the_original_never_stops_for_a_copy_of_any_size_and_the_copy_always_does() {
        let (original, copy) = (side(1, 7, 90, "z"), side(5, 7, 20, "a"));
        assert!(!original.is_outranked_by(&copy, Relation::Stranger));
        assert!(copy.is_outranked_by(&original, Relation::Senior));
    }

    #[test]
    fn of_two_sides_of_former_members_exactly_one_stops() {
        let ascending =
            [side(1, 7, 9, "a"), side(1, 7, 8, "c"), side(1, 7, 8, "b"), side(2, 7, 10, "d")];
        for (own_rank, own) in ascending.iter().enumerate() {
            for (other_rank, other) in ascending.iter().enumerate() {
                assert_eq!(own.is_outranked_by(other, Relation::Member), own_rank < other_rank);
            }
        }
    }

    #[test]
    fn several_nodes_never_stop_for_a_younger_group_of_any_size() {
        let (old, young) = (side(2, 7, 9, "b"), side(3, 8, 1, "a"));
        assert!(!old.is_outranked_by(&young, Relation::Stranger));
        assert!(!young.is_outranked_by(&old, Relation::Stranger));
    }

    #[test]
    fn a_younger_group_stops_for_one_as_large_and_a_single_node_for_any_larger_one() {
        let (old, young, large) = (side(1, 7, 9, "b"), side(1, 8, 1, "a"), side(2, 9, 1, "c"));
        for (loser, winner) in [(&young, &old), (&old, &large)] {
            assert!(loser.is_outranked_by(winner, Relation::Stranger));
            assert!(!winner.is_outranked_by(loser, Relation::Stranger));
        }
    }
}
