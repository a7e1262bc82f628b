//! The observations of a run for which its [`Outcome`](crate::Outcome) has no field.

use serde::{Deserialize, Serialize};

use crate::assertions::Conditions;
use crate::turns::Coverage;

/// The observations of a run for which its [`Outcome`](crate::Outcome) has no field.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub(crate) coverage: Coverage,
    pub(crate) conditions: Conditions,
    /// The first call to the operating system that the world could not serve.
    pub(crate) refused: Option<String>,
    /// The text about the first statement that depends on real time.
    pub(crate) unrepeatable: Option<String>,
    /// The text about the last process that has ignored SIGTERM.
    pub(crate) overdue: Option<String>,
    /// The reason why a program last failed to start.
    pub(crate) failed_start: Option<String>,
    /// True if faults were drawn, and ended before any program had started or any turn had begun.
    pub(crate) starts_late: bool,
    /// `None` unless an invariant has asked for durable states. True if the world has seen a store.
    pub(crate) has_states: Option<bool>,
    /// `None` unless the test has asked for faults of the store. True if they could strike a database.
    pub(crate) has_store_faults: Option<bool>,
    /// The file for Perfetto, if the world has asked for it.
    pub(crate) perfetto: Option<String>,
}
