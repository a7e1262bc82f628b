//! The state of a running test, for its progress line.

use std::fmt;

/// The step that a test is in.
pub(super) enum Progress {
    Starting,
    Kept(u64),
    Only(u64),
    Seeds { done: u64, all: u64 },
    Failed(u64),
    Reducing(u64),
    Repeating,
}

impl Progress {
    /// Counts a seed that has passed, unless another one has failed.
    pub(super) fn count(&mut self) {
        if let Self::Seeds { done, .. } = self {
            *done += 1;
        }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("the world is being built"),
            Self::Kept(seed) => write!(f, "the kept failure of seed {seed} is running"),
            Self::Only(seed) => write!(f, "seed {seed} is still running"),
            Self::Seeds { done, all: u64::MAX } => write!(f, "{done} seeds have run"),
            Self::Seeds { done, all } => write!(f, "{done} of {all} seeds have run"),
            Self::Failed(seed) => write!(f, "seed {seed} has failed, and others are still running"),
            Self::Reducing(seed) => write!(f, "seed {seed} is being reduced"),
            Self::Repeating => f.write_str("seed 0 is running twice to check determinism"),
        }
    }
}
