//! The entries that left the registry because the link to their node was lost.

use std::collections::VecDeque;

use tokio::time::Instant;

use crate::protocol::{Entry, EntryName, NodeName, Query, RegistryEvent, ReplicaEventKind};

/// Maximum number of lost entries that a node remembers.
const LOST_MAX: usize = 1024;

/// The latest entries that were lost with a link, until their node is linked again.
#[derive(Default)]
pub(crate) struct LostEntries(VecDeque<Lost>);

struct Lost {
    node: NodeName,
    name: EntryName,
    entry: Entry,
    at: Instant,
}

impl LostEntries {
    /// Records an event that the end of a link has caused.
    pub(crate) fn record(&mut self, event: RegistryEvent, at: Instant) {
        let ReplicaEventKind::Removed { was: entry } = event.kind else { return };
        if self.0.len() == LOST_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Lost { node: event.origin.name, name: event.key.name, entry, at });
    }

    /// Forgets the entries of a node that is linked again, and reports its entries itself.
    pub(crate) fn forget(&mut self, node: &NodeName) {
        self.0.retain(|lost| lost.node != *node);
    }

    /// Returns the node that last had an entry for `query`, and the time at which its link was lost.
    pub(super) fn find(&self, query: &Query) -> Option<(NodeName, Instant)> {
        let lost = self.0.iter().rfind(|lost| query.matches(&lost.name, &lost.entry))?;
        Some((lost.node.clone(), lost.at))
    }
}
