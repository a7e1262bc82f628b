//! The order in which a shutdown stops the actors and trees directly under a system.

use std::collections::BTreeMap;

/// The number of actors from which a type is a *crowd*, such as the sessions of a server.
const CROWD: usize = 64;

/// Returns the places of the parts that stop together, turn by turn. `kinds` has the type of each
/// actor and `None` for each tree, the youngest first.
///
/// An actor may need an older one until it has stopped, so the youngest stops first. Neighbours of
/// one type are taken to be independent. So are the members of crowds that were started in turns, as
/// the reader and the writer of each connection are: these stop type by type.
pub(super) fn turns(kinds: &[Option<&str>]) -> Vec<Vec<usize>> {
    let mut counts = BTreeMap::<_, usize>::new();
    for row in kinds.chunk_by(|one, other| one == other) {
        *counts.entry(row[0]).or_default() += row.len();
    }
    let is_crowd = |kind: &Option<&str>| kind.is_some() && counts[kind] >= CROWD;
    let go_together = |one: &Option<&str>, other: &Option<&str>| {
        (one.is_some() && one == other) || (is_crowd(one) && is_crowd(other))
    };
    let (mut turns, mut places) = (Vec::new(), 0..);
    for row in kinds.chunk_by(go_together) {
        let mut by_kind = BTreeMap::<_, Vec<_>>::new();
        for (kind, place) in row.iter().zip(&mut places) {
            by_kind.entry(kind).or_default().push(place);
        }
        let first = turns.len();
        turns.extend(by_kind.into_values());
        turns[first..].sort_by_key(|turn| turn.last().copied());
    }
    turns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_of_one_type_stop_together_and_each_tree_alone() {
        let kinds = [Some("a"), Some("a"), Some("b"), Some("a"), None, None];
        assert_eq!(turns(&kinds), [vec![0, 1], vec![2], vec![3], vec![4], vec![5]]);
    }

    #[test]
    fn crowds_that_were_started_in_turns_stop_type_by_type_and_smaller_groups_one_by_one() {
        let pairs =
            |count| [[Some("writer"), Some("reader")].repeat(count), vec![Some("db")]].concat();
        let of_crowds = turns(&pairs(CROWD));
        let firsts: Vec<_> = of_crowds.iter().map(|turn| (turn[0], turn.len())).collect();
        assert_eq!(firsts, [(0, CROWD), (1, CROWD), (2 * CROWD, 1)]);
        assert_eq!(turns(&pairs(CROWD - 1)).len(), 2 * CROWD - 1);
    }
}
