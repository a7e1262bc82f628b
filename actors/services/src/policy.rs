//! Choosing one of several instances for a call.

use serde::Deserialize;
use umbel_actors::__private::rendezvous;

/// The policy by which calls are distributed over the instances of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Policy {
    /// Takes the instances in turn.
    #[default]
    RoundRobin,
    /// Chooses at random, with the system's seeded generator.
    Random,
    /// Chooses the instance with the fewest calls in flight from this caller. Several such
    /// instances take turns. The length of the mailbox is not used, because requests wait in a
    /// queue behind it.
    LeastLoaded,
    /// Prefers instances on this node. Several such instances take turns.
    LocalFirst,
    /// Chooses the instance by the call's [key](crate::CallOptions::key), with rendezvous hashing:
    /// if an instance stops, only its own keys move. Calls without a key take the instances in
    /// turn.
    ByKey,
}

/// The nodes on which a service may be called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    /// On any node.
    #[default]
    Anywhere,
    /// Only on this node.
    Local,
    /// Only on other nodes. A host of this service is not started here.
    Remote,
}

impl Placement {
    pub(crate) fn allows(self, candidate: &Candidate) -> bool {
        match self {
            Self::Anywhere => true,
            Self::Local => candidate.is_here,
            Self::Remote => !candidate.is_here,
        }
    }
}

/// The properties of an instance that a policy considers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) place: u64,
    pub(crate) is_here: bool,
    pub(crate) in_flight: u64,
    /// True if the instance has just failed. Others are preferred.
    pub(crate) is_avoided: bool,
    /// True if the instance has stopped answering. Even one that has just failed is preferred.
    pub(crate) is_silent: bool,
}

impl Policy {
    /// Returns the index of the chosen candidate. `turn` counts the calls.
    pub(crate) fn pick(
        self,
        placement: Placement,
        among: &[Candidate],
        key: Option<&[u8]>,
        turn: u64,
        chance: impl FnOnce() -> u64,
    ) -> Option<usize> {
        let best = rendezvous::best(among, |one| {
            let is_far = self == Self::LocalFirst && !one.is_here;
            let load = if self == Self::LeastLoaded { one.in_flight } else { 0 };
            placement.allows(one).then_some((one.is_silent, one.is_avoided, is_far, load))
        });
        match (self, key) {
            (Self::ByKey, Some(key)) => {
                rendezvous::owner(key, best.map(|index| (index, among[index].place)))
            }
            (Self::Random, _) => rendezvous::one_of(best, chance()),
            _ => rendezvous::one_of(best, turn),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(count: u64) -> Vec<Candidate> {
        let candidate = |place| Candidate {
            place,
            is_here: place == 1,
            in_flight: 10 - place,
            is_avoided: false,
            is_silent: false,
        };
        (0..count).map(candidate).collect()
    }

    fn pick(policy: Policy, among: &[Candidate], key: Option<&[u8]>, turn: u64) -> Option<usize> {
        policy.pick(Placement::Anywhere, among, key, turn, || 2)
    }

    #[test]
    fn each_policy_picks_the_documented_instance() {
        let among = candidates(3);
        let turns: Vec<_> =
            (0..4).map(|turn| pick(Policy::RoundRobin, &among, None, turn)).collect();
        assert_eq!(turns, [Some(0), Some(1), Some(2), Some(0)]);
        assert_eq!(pick(Policy::Random, &among, None, 0), Some(2));
        assert_eq!(pick(Policy::LeastLoaded, &among, None, 0), Some(2));
        assert_eq!(pick(Policy::LocalFirst, &among, None, 7), Some(1));
        assert_eq!(pick(Policy::LocalFirst, &among[..1], None, 7), Some(0));
        assert_eq!(pick(Policy::RoundRobin, &[], None, 0), None);
    }

    #[test]
    fn placement_excludes_the_instances_of_other_nodes_or_of_this_one() {
        let among = candidates(3);
        let pick = |placement, turn| Policy::RoundRobin.pick(placement, &among, None, turn, || 0);
        assert!((0..9).all(|turn| pick(Placement::Local, turn) == Some(1)));
        assert!((0..9).all(|turn| pick(Placement::Remote, turn) != Some(1)));
        let none = Policy::RoundRobin.pick(Placement::Remote, &among[1..2], None, 0, || 0);
        assert_eq!(none, None);
    }

    #[test]
    fn a_failed_instance_is_picked_only_if_there_is_no_other() {
        let mut among = candidates(2);
        among[0].is_avoided = true;
        for policy in [Policy::RoundRobin, Policy::Random, Policy::LeastLoaded, Policy::ByKey] {
            assert_eq!(pick(policy, &among, Some(b"key"), 0), Some(1));
            assert_eq!(pick(policy, &among[..1], Some(b"key"), 0), Some(0));
        }
    }

    #[test]
    fn when_an_instance_stops_only_its_own_keys_move() {
        let (before, mut after) = (candidates(5), candidates(5));
        let stopped = after.remove(2).place;
        let mut held = [0; 5];
        for number in 0..1000_u32 {
            let key = number.to_le_bytes();
            let owner = |among: &[Candidate]| {
                among[pick(Policy::ByKey, among, Some(&key), 0).unwrap()].place
            };
            held[owner(&before) as usize] += 1;
            assert!(owner(&before) == stopped || owner(&before) == owner(&after));
        }
        assert!(held.iter().all(|held| (100..300).contains(held)), "{held:?}");
    }
}
