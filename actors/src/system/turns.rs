//! The order in which a shutdown stops the actors and trees directly under a system.

use std::collections::BTreeMap;
use std::time::Duration;

use super::shutdown::SHUTDOWN_PER_ACTOR;

/// The number of actors from which a type is a *crowd*, such as the sessions of a server.
const CROWD: usize = 64;

/// Maximum time for which the actors of a crowd stop one by one.
const CROWD_IN_ORDER: Duration = Duration::from_millis(100);

/// The time for which the actors of one turn stop one by one. All times count from its beginning.
///
/// The stages of a pipeline need the order, and slow independent actors need to stop together. A
/// shutdown cannot distinguish them, so it keeps the order while its deadline allows that.
pub(super) struct Pace {
    /// The time that the turn can spare, even if its actors then have to stop together.
    spare: Duration,
    /// The time by which all actors must have stopped, if they stop one by one.
    whole: Duration,
}

impl Pace {
    /// Creates the pace of `count` actors, from the times until the deadline and the end of drains.
    pub(super) fn new(count: usize, to_end: Duration, to_drains_end: Duration) -> Self {
        if count >= CROWD {
            return Self { spare: CROWD_IN_ORDER.min(to_end / 100), whole: Duration::ZERO };
        }
        let spare = (to_end.saturating_sub(SHUTDOWN_PER_ACTOR) / 2).max(to_end / 10);
        Self { spare, whole: to_drains_end }
    }

    /// Returns how long the older actors wait for the youngest of the `left` ones.
    pub(super) fn wait(&self, elapsed: Duration, left: usize) -> Duration {
        let share = self.whole.saturating_sub(elapsed).div_f64(left as f64);
        share.max(self.spare.saturating_sub(elapsed))
    }
}

/// Returns the places of the parts, turn by turn. `kinds` has the type of each
/// actor and `None` for each tree, the youngest first.
///
/// An actor may need an older one until it has stopped, so the youngest stops first. Neighbours of
/// one type share a turn and its [`Pace`]. So do the members of crowds that were started in turns, as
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
    fn neighbours_of_one_type_share_a_turn_and_each_tree_has_its_own() {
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
