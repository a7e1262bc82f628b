//! Bounded readings of a tree, for the observer of a node.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Backoff, Intensity, SupervisorRef, SupervisorSnapshot};

/// Number of failures that a tree remembers.
const INCIDENTS_MAX: usize = 64;

/// Maximum size of a failure's text in a reading.
const TEXT_BYTES_MAX: usize = 512;

/// One supervisor with some of its children.
#[derive(Debug)]
pub struct Outline {
    /// The supervisor, and the selected children in their start order.
    pub supervisor: SupervisorSnapshot,
    /// The back-off of each selected child, in the same order.
    pub backoffs: Vec<Backoff>,
    /// The running supervisors among the selected children.
    pub below: Vec<SupervisorRef>,
    /// Number of restarts that count against the intensity now.
    pub restarts_used: u32,
    /// Number of children that were not selected.
    pub others: u64,
    /// Number of those that do not run.
    pub others_not_running: u64,
    /// Sum of their restarts.
    pub others_restarts: u64,
}

/// A failure of a child, or of a supervisor that gave up.
#[derive(Clone, Debug)]
pub struct Incident {
    /// The time of the failure.
    pub at: Instant,
    /// The path of the supervisor.
    pub supervisor: Arc<str>,
    /// The child, or `None` if the supervisor gave up.
    pub child: Option<Arc<str>>,
    /// The beginning of the failure's text.
    pub text: String,
    /// Number of restarts that counted against the intensity before.
    pub restarts_used: u32,
    /// The supervisor's intensity.
    pub intensity: Intensity,
}

/// The number of all failures in a tree, and the latest ones. Unlike a subscription to the tree's
/// events, this costs nothing while children start and end normally.
#[derive(Clone, Debug, Default)]
pub(crate) struct Incidents(Arc<Mutex<(u64, VecDeque<Incident>)>>);

impl Incidents {
    pub(crate) fn record(&self, incident: Incident) {
        let (count, latest) = &mut *self.0.lock();
        *count += 1;
        if latest.len() == INCIDENTS_MAX {
            latest.pop_front();
        }
        latest.push_back(incident);
    }

    pub(crate) fn take(&self) -> (u64, VecDeque<Incident>) {
        std::mem::take(&mut self.0.lock())
    }
}

/// Returns the beginning of a failure's text.
pub(crate) fn beginning(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}
