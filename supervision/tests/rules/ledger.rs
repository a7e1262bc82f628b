use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use umbel_supervision::{
    Intensity, Restart, Strategy,
    engine::{ChildId, Config},
};

/// Keeps account of what OTP's rules demand after each failure, whatever else happens at the same
/// time. The rule numbers are those of `supervision/tests/rules/model.rs`.
///
/// A failure affects only the failed child (S3), all children (S4), or the failed child and those
/// after it (S5). An affected child is *doomed* until it is started again. This includes a child
/// that was started before the failure and is still running. The following rules then hold for any
/// number of overlapping group restarts:
///
/// * A child is stopped only if it is doomed, if its termination was requested (S11), or if the
///   supervisor ends (S7).
/// * When nothing is in progress, no child is doomed. Each child was started after the last failure
///   that affected it, or is down for a later reason (S6, S11, S12).
/// * The end of a doomed child is not a separate failure, because it was about to be stopped with
///   its group. Any other end that leads to a restart is a failure, and so is a failed restart
///   (P1). Only failures count towards the intensity (S7).
pub(crate) struct Ledger {
    strategy: Strategy,
    intensity: Intensity,
    /// The number of the last event.
    moment: u64,
    failures: Vec<(u64, ChildId)>,
    started: BTreeMap<ChildId, u64>,
    /// The event after which a child stays down.
    down: BTreeMap<ChildId, u64>,
    terminated: BTreeSet<ChildId>,
    restarts: Vec<Duration>,
    give_up_due: Option<ChildId>,
}

impl Ledger {
    pub(crate) fn new(config: Config) -> Self {
        Self {
            strategy: config.strategy,
            intensity: config.intensity,
            moment: 0,
            failures: vec![],
            started: BTreeMap::new(),
            down: BTreeMap::new(),
            terminated: BTreeSet::new(),
            restarts: vec![],
            give_up_due: None,
        }
    }

    fn last_failure(&self, id: ChildId) -> u64 {
        let concerns = |failed: ChildId| match self.strategy {
            Strategy::OneForOne => failed == id,
            Strategy::OneForAll => true,
            Strategy::RestForOne => failed <= id,
        };
        let concerning = self.failures.iter().rev().find(|(_, failed)| concerns(*failed));
        concerning.map_or(0, |(moment, _)| *moment)
    }

    /// Returns whether the child is running only until its group is restarted.
    pub(crate) fn is_doomed(&self, id: ChildId) -> bool {
        self.started.get(&id).copied().unwrap_or_default() < self.last_failure(id)
    }

    fn failure(&mut self, id: ChildId, now: Duration) {
        self.restarts.retain(|then| *then + self.intensity.period >= now);
        self.restarts.push(now);
        if self.restarts.len() > self.intensity.restarts as usize {
            self.give_up_due.get_or_insert(id);
        }
        self.doom(id);
    }

    /// Records a restart without counting it.
    pub(crate) fn doom(&mut self, id: ChildId) {
        self.moment += 1;
        self.failures.push((self.moment, id));
    }

    fn stays_down(&mut self, id: ChildId) {
        self.moment += 1;
        self.down.insert(id, self.moment);
    }

    /// Records the end of a running child.
    pub(crate) fn ended(&mut self, id: ChildId, restart: Restart, abnormal: bool, now: Duration) {
        if self.is_doomed(id) {
            return;
        }
        match restart {
            Restart::Permanent => self.failure(id, now),
            Restart::Transient if abnormal => self.failure(id, now),
            Restart::Transient | Restart::Temporary => self.stays_down(id),
        }
    }

    /// Records a failed start. It is a failure unless a caller had requested the start.
    pub(crate) fn start_failed(&mut self, id: ChildId, asked_for: bool, now: Duration) {
        if asked_for { self.stays_down(id) } else { self.failure(id, now) }
    }

    pub(crate) fn terminated(&mut self, id: ChildId) {
        self.terminated.insert(id);
        self.stays_down(id);
    }

    pub(crate) fn started(&mut self, id: ChildId) {
        self.moment += 1;
        self.started.insert(id, self.moment);
        self.terminated.remove(&id);
    }

    pub(crate) fn may_stop(&self, id: ChildId) -> bool {
        self.is_doomed(id) || self.terminated.contains(&id)
    }

    /// Returns the child whose restart exceeded the limit, if there is one.
    pub(crate) fn give_up_due(&self) -> Option<ChildId> {
        self.give_up_due
    }

    pub(crate) fn may_rest(&self, id: ChildId, up: bool) -> bool {
        let last = self.last_failure(id);
        let since = if up { &self.started } else { &self.down };
        since.get(&id).is_some_and(|moment| *moment > last)
    }
}
