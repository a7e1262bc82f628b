//! The places at which a simulation delays and records the turns of all kinds of actors.
//!
//! `umbel-sims` switches on the feature `simulation`. Without it, these places compile to nothing.

#[cfg(feature = "simulation")]
mod text;
#[cfg(feature = "simulation")]
mod turn;

#[cfg(feature = "simulation")]
pub use self::{text::*, turn::*};

/// Returns whether this thread runs simulated processes, which must leave the state of the real one alone.
#[must_use]
pub fn is_simulated() -> bool {
    #[cfg(feature = "simulation")]
    return simulator().is_some();
    #[cfg(not(feature = "simulation"))]
    false
}

/// The place of a store's tables.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tables {
    /// A new database in memory.
    Memory,
    /// A file of SQLite.
    File(std::path::PathBuf),
    /// A schema of PostgreSQL, by its name in SQL.
    Schema(String),
}

/// Returns a simulation's observer of a store.
#[must_use]
pub fn database_probe(tables: &Tables) -> Option<Box<dyn std::any::Any>> {
    #[cfg(feature = "simulation")]
    return Some(simulator()?.database_probe(tables));
    #[cfg(not(feature = "simulation"))]
    Some(tables).and(None)
}

/// The description of a turn that is about to begin.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// The full name of the actor's type.
    pub of_type: &'static str,
    /// The name of the actor or of its kind, with the key if it has one.
    pub actor: String,
    /// The name of the message.
    pub message: &'static str,
    /// The number under which a durable turn is committed.
    pub stored: Option<u64>,
}

impl About {
    /// Describes a turn of the type `A`.
    pub fn of<A>(actor: impl Into<String>, message: &'static str) -> Self {
        Self { of_type: std::any::type_name::<A>(), actor: actor.into(), message, stored: None }
    }
}

/// Lets a simulation delay and record the future of a turn. It evaluates the [`About`] first, and only there.
#[cfg(not(feature = "simulation"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __simulated {
    (lazy: $about:expr, $future:expr) => {
        $future
    };
    ($about:expr, $future:expr $(,)?) => {
        $future
    };
}

/// Reports the arguments or the answer of a method to a simulation.
#[cfg(not(feature = "simulation"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __report {
    ($($anything:tt)*) => {};
}
