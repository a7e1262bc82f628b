//! Load-balancing policies.

use umbel_actors::__private::rendezvous::{self, best, one_of};

use crate::protocol::{Load, NodeId};

/// A load-balancing policy for [`Discovery::pick`](super::Discovery::pick).
///
/// ```
/// use umbel::cluster::{Candidate, LocalFirst, Pick, Random};
///
/// /// Avoids one node unless it is the only one.
/// struct Avoid<P>(String, P);
///
/// impl<P: Pick> Pick for Avoid<P> {
///     fn pick(&mut self, among: &[Candidate], chance: &mut dyn FnMut() -> u64) -> Option<usize> {
///         let others: Vec<usize> =
///             (0..among.len()).filter(|index| among[*index].node.name.as_str() != self.0).collect();
///         match others.len() {
///             0 => self.1.pick(among, chance),
///             count => others.get(chance() as usize % count).copied(),
///         }
///     }
/// }
/// # let _ = Avoid("a".into(), LocalFirst(Random));
/// ```
pub trait Pick {
    /// Returns the index of one of the candidates in `among`, or `None` only if `among` is empty.
    ///
    /// The candidates are ordered by node and age. `chance` returns random numbers from the
    /// system's seeded generator.
    fn pick(&mut self, among: &[Candidate], chance: &mut dyn FnMut() -> u64) -> Option<usize>;
}

/// An actor that a policy can pick.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// The node that the actor runs on.
    pub node: NodeId,
    /// The actor's number on its node.
    pub actor: u64,
    /// The actor's load, as last published by its node.
    pub load: Load,
    /// True if the actor runs on the node that picks.
    pub is_here: bool,
    /// Hash for rendezvous hashing, the same on every node.
    hash: u64,
}

impl Candidate {
    /// Creates a candidate with the given load.
    #[must_use]
    pub fn new(node: NodeId, actor: u64, load: Load, is_here: bool) -> Self {
        let hash = rendezvous::place(format!("{node}/{actor}").as_bytes());
        Self { node, actor, load, is_here, hash }
    }
}

/// Picks the actors in turn. When actors are added or removed, it continues at the same position in
/// the list, which is ordered by node and age.
#[derive(Clone, Debug, Default)]
pub struct RoundRobin {
    next: usize,
}

/// Picks a random actor.
#[derive(Clone, Copy, Debug, Default)]
pub struct Random;

/// Picks a random actor among those with the lowest load.
///
/// Loads are [published](crate::protocol::LOADS_BYTES_MAX) at most once a second, and only in powers
/// of two. All callers therefore pick from the same few actors for up to a second. This policy
/// balances work that takes seconds, but not short bursts.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeastLoaded;

/// Picks only actors of this node if there are any. The inner policy selects one of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocalFirst<P>(pub P);

/// Picks the actor that owns a key, by rendezvous hashing.
///
/// Every node that knows the same actors picks the same one. When an actor stops, only its own keys
/// move. While an actor restarts, other actors own its keys.
#[derive(Clone, Copy, Debug)]
pub struct ByKey<'a>(pub &'a [u8]);

impl Pick for RoundRobin {
    fn pick(&mut self, among: &[Candidate], _: &mut dyn FnMut() -> u64) -> Option<usize> {
        let picked = one_of(0..among.len(), self.next as u64)?;
        self.next = picked + 1;
        Some(picked)
    }
}

impl Pick for Random {
    fn pick(&mut self, among: &[Candidate], chance: &mut dyn FnMut() -> u64) -> Option<usize> {
        one_of(0..among.len(), chance())
    }
}

impl Pick for LeastLoaded {
    fn pick(&mut self, among: &[Candidate], chance: &mut dyn FnMut() -> u64) -> Option<usize> {
        one_of(best(among, |candidate| Some(candidate.load)), chance())
    }
}

impl<P: Pick> Pick for LocalFirst<P> {
    fn pick(&mut self, among: &[Candidate], chance: &mut dyn FnMut() -> u64) -> Option<usize> {
        // The candidates of a node are adjacent.
        let first = among.iter().position(|candidate| candidate.is_here);
        let Some(first) = first else { return self.0.pick(among, chance) };
        let here = among[first..].iter().take_while(|candidate| candidate.is_here).count();
        self.0.pick(&among[first..first + here], chance).map(|picked| first + picked)
    }
}

impl Pick for ByKey<'_> {
    fn pick(&mut self, among: &[Candidate], _: &mut dyn FnMut() -> u64) -> Option<usize> {
        let hashes = among.iter().map(|candidate| candidate.hash);
        rendezvous::owner(self.0, hashes.enumerate())
    }
}

#[cfg(test)]
mod tests;
