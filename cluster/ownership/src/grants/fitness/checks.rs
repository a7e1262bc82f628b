//! The leader's record of a node's checks of one store. It adds up failures that are each too short to count.

use std::time::Duration;

/// The time for which a store must work to make up for one unit of downtime.
const RECOVERY: u32 = 10;

/// The time between two reports, which the first one of a failure stands for.
const INTERVAL: Duration = Duration::from_secs(1);

/// The time that a node needs to notice a silent store. It counts for each failure that is more than one report.
const UNNOTICED: Duration = Duration::from_secs(2);

/// The successive reports of one node about one store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checks {
    /// The time for which a defect must last.
    lasting: Duration,
    /// The time of the last report.
    at: Duration,
    /// The number of reports in the present failure, or 0 while the store works.
    failures: u32,
    /// True if an earlier failure was not made up for when the present one began.
    recurs: bool,
    failed_at: Option<Duration>,
    /// The time for which the store has failed only for this node, less the part that it has made up for.
    downtime: Duration,
}

impl Checks {
    /// Begins with a first report. That is no failure, because a node sends it before its first check.
    pub(super) fn new(now: Duration, works: bool, lasting: Duration) -> Self {
        let failures = u32::from(!works);
        Self {
            lasting,
            at: now,
            failures,
            recurs: false,
            failed_at: None,
            downtime: Duration::ZERO,
        }
    }

    pub(super) fn pass(&mut self, now: Duration) {
        self.downtime = self.downtime.saturating_sub(now.saturating_sub(self.at) / RECOVERY);
        self.at = now;
        self.failures = 0;
        self.recurs = !self.downtime.is_zero();
    }

    /// Records a failure while the store is [steady](Self::is_steady) for another node.
    pub(super) fn fail_alone(&mut self, now: Duration) {
        let unnoticed = if self.failures == 1 { UNNOTICED } else { Duration::ZERO };
        let downtime = self.downtime + now.saturating_sub(self.at) + unnoticed;
        self.downtime = downtime.min(self.downtime_max());
        self.note_failure(now);
    }

    /// Records a failure that may be the store's own. The earlier ones may then have been its own too.
    pub(super) fn fail(&mut self, now: Duration) {
        self.downtime = Duration::ZERO;
        self.recurs = false;
        self.note_failure(now);
    }

    fn note_failure(&mut self, now: Duration) {
        self.at = now;
        self.failures = self.failures.saturating_add(1);
        self.failed_at = Some(now);
    }

    pub(super) fn works(&self) -> bool {
        self.failures == 0
    }

    /// Returns whether no check has failed for as long as a defect needs to be forgotten.
    pub(super) fn is_steady(&self) -> bool {
        self.failed_at.is_none_or(|failed_at| self.at >= failed_at + 2 * self.lasting)
    }

    /// Returns whether the store fails again, and its failures add up to a lasting defect.
    pub(super) fn flaps(&self) -> bool {
        !self.works() && self.recurs && self.downtime >= self.downtime_max()
    }

    fn downtime_max(&self) -> Duration {
        self.lasting + INTERVAL
    }
}
