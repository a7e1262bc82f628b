//! Umbel's own simulations: the scenarios of the command `umbel-sim`, their invariants, and the bugs that those must catch.
//! This package is not published. To simulate a program of your own, use [`umbel_sims`].
//!
//! | type or module | purpose |
//! |---|---|
//! | [`Scenario`], [`scenarios`] | the worlds of the command |
//! | [`Mutant`], [`Plant`] | the deliberate bugs in worlds of whole nodes |
//! | [`decisions`] | simulation of the cluster's state machines alone, which is faster |
//! | `chaos` | real processes under real faults, judged by the same invariants |
//!
//! The tests of this package also test the simulator itself. `docs/internals/invariants.md` lists the invariants.

#[cfg(unix)]
pub mod chaos;
pub mod decisions;
mod invariants;
mod mutant;
mod observation;
mod scenarios;

pub use mutant::{Mutant, Plant};
pub use scenarios::{Options, Scenario, scenarios};
