//! The roles of a world's machines, and the harm that planned operations have done to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::watch;

use crate::disk::TimedSyncs;

/// No node loses its lease during planned operations, or because an application is busy.
pub(crate) const LEASES_KEPT: &str = "leases-kept";

/// A node that leaves as planned reports no loss.
pub(crate) const LEAVES_CLEAN: &str = "leaves-clean";

/// Number of machines through which the others join.
const SEEDS: usize = 2;

/// The roles of a world's machines, and the harm that planned operations have done to them.
#[derive(Debug, Default)]
pub(crate) struct Fleet {
    /// The first voters of an ownership that names none.
    pub(crate) voters: Vec<usize>,
    /// The number of the first machine of a client.
    pub(crate) clients_from: usize,
    /// The machines that are neither spare nor removed, including those of clients.
    pub(crate) in_service: BTreeSet<usize>,
    /// True from the first fault on that is neither an operation nor a slow disk.
    pub(crate) is_disturbed: bool,
    /// True once an application was busy. That excuses late answers, but neither a lost lease nor an unclean leave.
    pub(crate) was_busy: bool,
    /// True if each process has a second runtime for its control thread. Only a busy application tells them apart, so
    /// other worlds save its time.
    pub(crate) has_control_threads: bool,
    /// True under [`check`](crate::check()).
    pub(crate) is_checked: bool,
    /// The host name of each machine, including those outside the cluster.
    pub(crate) names: Vec<String>,
    /// Whether the process of each machine has got SIGTERM, if it has asked for signals.
    pub(crate) signals: BTreeMap<usize, watch::Sender<bool>>,
    /// The time by which all wall clocks are about to be moved.
    pub(crate) skipped: Duration,
    /// The names of the applications that a client may call.
    #[cfg(feature = "app")]
    pub(crate) apps: BTreeSet<String>,
    /// True under `search`.
    pub(crate) is_searched: bool,
    /// True if no thread outside the world can hold a lock.
    pub(crate) is_alone: bool,
    /// The machines of a `Client`, whose sockets follow `SO_LINGER`.
    pub(crate) resetting: BTreeSet<usize>,
    pub(crate) timed_syncs: TimedSyncs,
    harm: BTreeMap<&'static str, String>,
}

impl Fleet {
    pub(crate) fn new(nodes: usize, clients: usize, spares: &BTreeSet<usize>) -> Self {
        let in_service: BTreeSet<_> =
            (0..nodes + clients).filter(|machine| !spares.contains(machine)).collect();
        let mut voters: Vec<_> = in_service.range(..nodes).copied().collect();
        voters.truncate(if voters.len() < 3 { 1 } else { 3 });
        let names = (0..nodes + clients).map(|it| format!("n{it}")).collect();
        Self { names, voters, clients_from: nodes, in_service, ..Self::default() }
    }

    /// Returns the machines through which a node joins.
    pub(crate) fn seeds(&self) -> Vec<usize> {
        self.in_service.iter().copied().take(SEEDS).collect()
    }

    /// Records a violation, unless a fault excuses it.
    pub(crate) fn harmed(&mut self, invariant: &'static str, what: String) {
        if !self.is_disturbed {
            self.harm.entry(invariant).or_insert(what);
        }
    }

    pub(crate) fn holds(&self, invariant: &str) -> Result<(), String> {
        self.harm.get(invariant).cloned().map_or(Ok(()), Err)
    }
}
