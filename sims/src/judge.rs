//! Judges a history while it is recorded, of a simulated world or of real processes.

use std::collections::BTreeMap;
use std::time::Duration;

use umbel_cluster::protocol::NodeId;

use crate::invariants::{Check, Findings, Invariant, Invariants, Limits};
use crate::outcome::Violation;
use crate::record::{Record, Recorded};
use crate::shared::Shared;
use crate::snapshot::Snapshot;
use crate::standing::Standing;

/// Passes events and snapshots to the invariants, and collects the violations that they report.
pub struct Judge {
    invariants: Invariants,
    slack: Duration,
    /// The time at which each incarnation ended. Entries are never removed, so the map grows while
    /// real processes are tested for days.
    deaths: BTreeMap<NodeId, Duration>,
    violations: Vec<Violation>,
}

impl Judge {
    /// Creates a judge with the invariants of every node, those of the programs, and the given limits.
    pub fn new(own: Vec<Box<dyn Invariant>>, limits: Limits) -> Self {
        Self {
            invariants: Invariants::new(own, limits),
            slack: Duration::ZERO,
            deaths: BTreeMap::new(),
            violations: Vec::new(),
        }
    }

    /// Extends every time limit by `slack`, because a real machine does other work as well.
    /// Snapshots are judged as if they had been taken that much earlier.
    pub fn slack(mut self, slack: Duration) -> Self {
        self.slack = slack;
        self
    }

    /// Adds the checks of the user.
    pub(crate) fn checking(mut self, checks: &[Check]) -> Self {
        self.invariants.check(checks);
        self
    }

    /// Adds the invariants of [`World::check_network`](crate::World::check_network).
    pub(crate) fn check_network(&mut self) {
        self.invariants.check_network();
    }

    /// Adds `tasks-end`, which cannot tell the tasks of a user from Umbel's.
    pub fn checking_tasks(mut self) -> Self {
        self.invariants.check_tasks();
        self
    }

    /// Passes a snapshot to the user's invariants after a commit.
    pub(crate) fn committed(&mut self, now: Duration, nodes: &[Standing], shared: &Shared) {
        let snapshot = Snapshot { now, nodes, deaths: &self.deaths, shared: Some(shared) };
        self.invariants.committed(&snapshot, &mut Findings { now, found: &mut self.violations });
    }

    /// Passes new records to the invariants, in order.
    pub fn hear(&mut self, now: Duration, records: &[Recorded]) {
        let mut findings = Findings { now, found: &mut self.violations };
        for recorded in records {
            if let Record::Left { node, .. } = &recorded.record {
                self.deaths.insert(node.clone(), recorded.at);
            }
            self.invariants.happened(recorded, &mut findings);
        }
    }

    /// Records that an incarnation of a node has ended.
    pub fn died(&mut self, node: NodeId, at: Duration) {
        self.deaths.insert(node, at);
    }

    /// Passes a snapshot of real processes to the invariants.
    pub fn look(&mut self, now: Duration, nodes: &[Standing]) {
        self.judge(now, nodes, None, false);
    }

    /// Passes a snapshot of real processes to the invariants when the system should be healthy.
    pub fn settle(&mut self, now: Duration, nodes: &[Standing]) {
        self.judge(now, nodes, None, true);
    }

    /// Passes a snapshot of a simulated world to the invariants.
    pub(crate) fn look_at_world(&mut self, now: Duration, nodes: &[Standing], shared: &Shared) {
        self.judge(now, nodes, Some(shared), false);
    }

    /// Passes a snapshot of a simulated world to the invariants when the system should be healthy.
    pub(crate) fn settle_world(&mut self, now: Duration, nodes: &[Standing], shared: &Shared) {
        self.judge(now, nodes, Some(shared), true);
    }

    fn judge(
        &mut self,
        now: Duration,
        nodes: &[Standing],
        shared: Option<&Shared>,
        is_settled: bool,
    ) {
        let (as_of, deaths) = (now.saturating_sub(self.slack), &self.deaths);
        let snapshot = Snapshot { now: as_of, nodes, deaths, shared };
        let mut findings = Findings { now, found: &mut self.violations };
        self.invariants.stands(&snapshot, &mut findings);
        if is_settled {
            self.invariants.settled(&snapshot, &mut findings);
        }
    }

    /// Reports a violation that no invariant can detect.
    pub fn report(&mut self, now: Duration, invariant: &str, what: String) {
        Findings { now, found: &mut self.violations }.report(invariant, what);
    }

    /// Returns the violations so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// Returns all violations.
    pub fn into_violations(self) -> Vec<Violation> {
        self.violations
    }
}
