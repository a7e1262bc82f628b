//! The cluster's decisions alone: the real [`Peers`](umbel_cluster::protocol::Peers) and
//! [`Registry`](umbel_cluster::protocol::Registry) state machines with the real handshake, on simulated
//! machines and a simulated network. Without runtimes and bytes, it runs thousands of seeds a
//! minute.
//!
//! ```
//! use umbel_trials::decisions::Decisions;
//!
//! let run = Decisions::new().run(7);
//! assert!(run.ok, "{:?}", run.violations);
//! ```

mod fault;
mod invariants;
mod mutant;
mod network;
mod node;
mod scenario;
mod shell;
#[cfg(test)]
mod tests;
mod world;

pub use fault::{Fault, Planned};
pub use mutant::Mutant;
pub use scenario::Decisions;
