//! The nodes that get no rows for balance, because a row of the same kind has failed there.

use std::collections::BTreeMap;
use std::time::Duration;

use umbel_cluster::protocol::NodeName;

use crate::grants::row::Kind;

/// Length of the first quarantine. Each further one is twice as long.
const FIRST: Duration = Duration::from_secs(10);
/// Maximum length of a quarantine. A node that then has no failure for as long begins anew.
const LONGEST: Duration = Duration::from_secs(300);

/// The latest quarantine of each kind on each node.
#[derive(Clone, Debug, Default)]
pub(super) struct Quarantine(BTreeMap<(Kind, NodeName), Term>);

#[derive(Clone, Copy, Debug, Default)]
struct Term {
    length: Duration,
    ends_at: Duration,
}

impl Quarantine {
    /// Records a failure. All failures during one quarantine count as one.
    pub(super) fn add(&mut self, now: Duration, kind: &Kind, node: &NodeName) {
        let term = self.0.entry((kind.clone(), node.clone())).or_default();
        if now >= term.ends_at {
            term.length = (2 * term.length).clamp(FIRST, LONGEST);
            term.ends_at = now + term.length;
        }
    }

    pub(super) fn excludes(&self, now: Duration, kind: &Kind, node: &NodeName) -> bool {
        self.0.get(&(kind.clone(), node.clone())).is_some_and(|term| now < term.ends_at)
    }

    /// Removes the quarantines that ended long ago.
    pub(super) fn forget(&mut self, now: Duration) {
        self.0.retain(|_, term| now < term.ends_at + LONGEST);
    }
}
