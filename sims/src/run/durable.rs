//! The part of a run that judges durable actors.

use std::collections::{BTreeMap, BTreeSet};

use super::{LOOK, Run};
use crate::invariants::{FEEDS_CATCH_UP, FEEDS_EXACT, disagreement};
use crate::plan::AnyFault;
use crate::process_fault::Point;
use crate::seen::Seen;
use crate::standing::Standing;
use crate::store::wall_ms;
use crate::store_fault::StoreFault;

impl Run<'_> {
    /// Lets the store carry out its calls, and checks the user's invariants after each commit.
    pub(super) fn advance_store(&mut self) {
        let (shared, now, mut nodes) = (self.shared.clone(), self.now, None);
        for (machine, turns) in
            std::iter::from_fn(|| shared.store().advance(now, &mut shared.network()))
        {
            shared.turns().commit_reaches(Point::Commit, machine, &turns);
            if !self.world.checks.is_empty() && self.judge.violations().is_empty() {
                let nodes = nodes.get_or_insert_with(|| self.standings());
                self.judge.committed(now, nodes, &shared);
            }
        }
        self.interrupt();
    }

    /// Checks the user's invariants if the real databases have more commits than these.
    pub(super) fn judge_commits_since(&mut self, commits: u64) {
        let has_committed = {
            let databases = &self.shared.store().databases;
            databases.commits() > commits && databases.have_store()
        };
        if has_committed && !self.world.checks.is_empty() && self.judge.violations().is_empty() {
            self.judge.committed(self.now, &self.standings(), &self.shared);
        }
    }

    /// Fails a run whose plan restores a database that the world cannot restore.
    pub(super) fn refuse_real_restore(&mut self) {
        let is_restore = |it: &AnyFault| matches!(it, AnyFault::Store(StoreFault::Restored { .. }));
        if self.uses_only_real_databases() && self.plan.faults().any(|(_, it)| is_restore(it)) {
            self.report(
                "faults",
                "only `Host::store` can be restored, and no real database".into(),
            );
        }
    }

    /// Notes whether the states and the faults that the test has asked for have had a database.
    pub(super) fn note_use_of_store(&self, seen: &mut Seen) {
        let needs_commit = |it: &AnyFault| match it {
            AnyFault::Store(it) => {
                matches!(it, StoreFault::LosesAnswers { .. } | StoreFault::Delays { .. })
            }
            _ => true,
        };
        let store = self.shared.store();
        let databases = &store.databases;
        let can_strike = store.is_called()
            || databases.commits() > 0
            || databases.are_used && !self.plan.faults().all(|(_, it)| needs_commit(it));
        seen.has_states = store.is_read.then(|| store.is_called() || databases.have_store());
        if !store.is_called() {
            seen.rows = store.rows_seen.iter().map(|(name, it)| (name.to_string(), *it)).collect();
        }
        seen.has_store_faults = self.world.asks_store_faults().then_some(can_strike);
    }

    /// Removes the faults that have spared SQLite. They would strike it in a test that lists the plan of this run.
    pub(super) fn forget_spared_faults(&mut self) {
        let world = self.world;
        // `check` replays a seed by itself.
        if !(world.is_checked || world.has_postgres || world.asks_store_faults())
            && self.uses_only_real_databases()
        {
            self.plan.remove_store_faults();
        }
    }

    fn uses_only_real_databases(&self) -> bool {
        let store = self.shared.store();
        store.databases.are_used && !store.is_called()
    }

    /// Checks the stored mail, once in each [`LOOK`].
    pub(super) fn look_at_mail(&self, nodes: &[Standing]) {
        self.shared.store().data.compare_mail();
        let clocks = self.slowest_clocks();
        if !clocks.is_empty()
            && self.shared.faults_over()
            && nodes.len() >= self.shared.fleet().in_service.len()
            && disagreement(nodes).is_none()
        {
            let runs = |place| self.shared.network().runs(place);
            self.shared.store().data.ledger.wait(LOOK, &clocks, runs);
        }
    }

    /// Reports the violations that the ledger has found.
    pub(super) fn hear_ledger(&mut self) {
        let violations = self.shared.store().data.ledger.take_violations();
        violations.into_iter().for_each(|(invariant, what)| self.report(invariant, what));
        let of_feeds = self.shared.store().data.feeds.take_violation();
        if let Some(what) = of_feeds {
            self.report(FEEDS_EXACT, what);
        }
    }

    /// Runs on until each reader that waits has the events that are now committed.
    pub(super) fn outlast_feeds(&mut self) {
        let deadline = self.now + self.world.settles_within;
        let lags = self.shared.store().data.feeds.lags();
        for lag in lags {
            while let Some(what) = lag.describe().filter(|_| self.judge.violations().is_empty()) {
                if self.now >= deadline {
                    return self.report(FEEDS_CATCH_UP, what);
                }
                self.step();
            }
        }
    }

    /// Runs on until the mail that is now due has had its turn. A long backlog is no violation.
    pub(super) fn outlast_mail(&mut self) {
        let (clocks, deadline) = (self.slowest_clocks(), self.now + self.world.settles_within);
        let mut due = self.shared.store().data.ledger.due(&clocks);
        while !due.is_empty() && self.now < deadline && self.judge.violations().is_empty() {
            self.step();
            if self.now.as_millis().is_multiple_of(LOOK.as_millis()) {
                due = &due & &self.shared.store().data.ledger.due(&clocks);
            }
        }
    }

    /// Returns the time of each kind: that of the slowest running machine that has ever claimed it.
    fn slowest_clocks(&self) -> BTreeMap<String, i64> {
        let slowest = |(kind, machines): (&String, &BTreeSet<usize>)| {
            let machines = machines.iter().map(|it| &self.machines[*it]).filter(|it| it.is_up());
            Some((kind.clone(), machines.map(|it| wall_ms(it.clock())).min()?))
        };
        self.shared.store().claimants.iter().filter_map(slowest).collect()
    }
}
