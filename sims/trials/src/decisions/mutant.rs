//! Deliberate bugs, which the invariants must catch.

/// A deliberate bug around the state machines or in the network. An invariant that catches none of
/// them is useless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mutant {
    /// The registry is not notified that a peer is down.
    KeepsEntries,
    /// The network brings back an ended incarnation of a node, with its registry entries.
    Ghost,
    /// The network sometimes loses a message on a connection that continues.
    LosesMessages,
    /// Nodes never wake up to check the time.
    NeverWakes,
    /// A peer that is down is not recorded as such.
    ForgetsDown,
    /// Messages to all peers are sent in the order of a hash table with random keys.
    HashOrder,
    /// A node that has declared a peer down claims that all other nodes are on its side, however
    /// few of them it heard.
    TrustsOwnVerdicts,
}

impl Mutant {
    /// All mutants.
    pub const EVERY: &[Self] = &[
        Self::KeepsEntries,
        Self::Ghost,
        Self::LosesMessages,
        Self::NeverWakes,
        Self::ForgetsDown,
        Self::HashOrder,
        Self::TrustsOwnVerdicts,
    ];

    /// The first six mutants. The length is part of the type, so only [`Mutant::EVERY`] grows.
    pub const ALL: [Self; 6] = [
        Self::KeepsEntries,
        Self::Ghost,
        Self::LosesMessages,
        Self::NeverWakes,
        Self::ForgetsDown,
        Self::HashOrder,
    ];
}
