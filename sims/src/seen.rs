//! The observations of a run for which its [`Outcome`](crate::Outcome) has no field.

use std::collections::BTreeMap;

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
    /// The first request of a client that has got the status 500, and was repeated.
    pub(crate) server_error: Option<String>,
    /// The text about the last process that has ignored SIGTERM.
    pub(crate) overdue: Option<String>,
    /// The reason why a program last failed to start.
    pub(crate) failed_start: Option<String>,
    /// True if faults were drawn, and ended before any program had started or any turn had begun.
    pub(crate) starts_late: bool,
    /// `None` unless an invariant has asked for durable states. True if the world has seen a store.
    pub(crate) has_states: Option<bool>,
    /// The rows that invariants have found in a real database, by the type that they have asked for.
    pub(crate) rows: BTreeMap<String, RowsSeen>,
    /// `None` unless the test has asked for faults of the store. True if they could strike a database.
    pub(crate) has_store_faults: Option<bool>,
    /// The file for Perfetto, if the world has asked for it.
    pub(crate) perfetto: Option<String>,
}

/// The kinds of rows that the snapshots of one type have had.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct RowsSeen {
    pub(crate) has_states: bool,
    pub(crate) has_unreadable: bool,
    pub(crate) has_mail: bool,
}

impl RowsSeen {
    pub(crate) fn add(&mut self, other: Self) {
        self.has_states |= other.has_states;
        self.has_unreadable |= other.has_unreadable;
        self.has_mail |= other.has_mail;
    }
}
