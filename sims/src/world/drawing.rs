//! The plan of a world: the faults that are listed, or those that its seed draws.

use super::World;
use crate::admission::{NotAdmitted, admit};
use crate::chance::Chance;
use crate::fault::{Faults, Planned};
use crate::network_fault::NetworkFault;
use crate::operation::Operation;
use crate::plan::{AnyFault, Entry, Plan};
use crate::process_fault::ProcessFault;
use crate::store_fault::StoreFault;
use crate::theme;

impl World {
    /// Checks whether the faults can occur in this world.
    ///
    /// # Errors
    /// Returns the first fault that cannot occur, and the reason.
    pub fn admits(&self) -> Result<(), NotAdmitted> {
        let listed = match (&self.plan, &self.faults) {
            (Some(plan), _) => plan.clone(),
            (None, Faults::Planned(faults)) => faults.clone().into(),
            (None, Faults::Random(1..)) if self.programs.is_empty() => {
                return Err(NotAdmitted::NoNodes);
            }
            // Drawn faults always fit.
            (None, Faults::Random(_)) => Plan::new(),
        };
        admit(&listed, self.programs.len(), self.lasts)
    }

    /// Returns the faults of a run of this world that have the type [`Fault`](crate::Fault).
    #[must_use]
    pub fn planned(&self) -> Vec<Planned> {
        self.all_planned().basic()
    }

    /// Returns all faults of a run of this world, in the order of their times.
    #[must_use]
    pub fn all_planned(&self) -> Plan {
        let mut plan = self.plan.clone().unwrap_or_else(|| self.draw());
        plan.0.sort_by_key(|entry| entry.at_ms);
        plan
    }

    fn draw(&self) -> Plan {
        if self.only_upgrades() {
            return Plan(self.draw_upgrade());
        }
        // Each kind has its own random numbers, so that a run with given faults equals the run in
        // which they were drawn.
        let (mut chance, nodes) = (Chance::of(self.seed, &[u64::MAX]), self.programs.len());
        let mut plan = Plan::from(self.faults.plan(&mut chance, nodes, self.lasts));
        if self.explores && self.draws_faults() && nodes > 0 {
            let chance = Chance::of(self.seed, &[u64::MAX - 3]);
            let (span_ms, has_faults) = (self.lasts.as_millis() as u64, !plan.0.is_empty());
            plan = theme::explore(chance, plan, nodes, span_ms);
            if has_faults && (self.has_postgres || self.processes.is_some()) {
                plan =
                    theme::interrupt_writes(Chance::of(self.seed, &[u64::MAX - 11]), plan, span_ms);
            }
        }
        if self.apps == nodes && !self.has_postgres && !self.files_have_faults() {
            plan.remove_store_faults();
        }
        let mut chance = Chance::of(self.seed, &[u64::MAX - 1]);
        plan.0.extend((0..self.network_faults).take_while(|_| nodes > 1).map(|_| Entry {
            at_ms: chance.below(self.lasts.as_millis() as usize) as u64,
            fault: NetworkFault::draw(&mut chance, nodes).into(),
        }));
        let mut chance = Chance::of(self.seed, &[u64::MAX - 2]);
        plan.0.extend((0..self.store_faults).take_while(|_| nodes > 0).map(|_| Entry {
            at_ms: chance.below(self.lasts.as_millis() as usize) as u64,
            fault: StoreFault::draw(&mut chance, nodes).into(),
        }));
        plan.0.extend(self.draw_upgrade());
        plan
    }

    /// Returns whether this seed draws no faults, which would excuse the errors that an upgrade causes.
    fn only_upgrades(&self) -> bool {
        self.processes.is_some()
            && self.draws_faults()
            && !self.upgrades.is_empty()
            && self.seed % 4 == 1
    }

    /// Lets the world of a scenario explore, even if it lists its faults.
    pub(crate) fn exploring_any_plan(self) -> Self {
        let mut plan = self.clone().exploring().all_planned();
        if !self.draws_faults() {
            plan = theme::extend(
                Chance::of(self.seed, &[u64::MAX - 3]),
                plan,
                self.lasts.as_millis() as u64,
            );
        }
        plan.0.retain(|it| !(self.has_deadlines && self.draws_faults() && it.fault.is_busy()));
        for entry in &mut plan.0 {
            if let AnyFault::Process(ProcessFault::SlowTurns {
                percent: percent @ 1..,
                max_ms,
                ..
            }) = &mut entry.fault
            {
                *max_ms = (*max_ms).min(self.stall_ms_max);
                if self.has_deadlines {
                    // Rare stalls stay long.
                    *max_ms = (*max_ms).min(3_200 / u64::from(*percent));
                }
            }
        }
        self.replaying(plan)
    }

    /// Returns whether the test has asked for faults of the store.
    pub(crate) fn asks_store_faults(&self) -> bool {
        let Some(plan) = &self.plan else { return self.store_faults > 0 };
        !self.is_plan_drawn && plan.faults().any(|(_, it)| matches!(it, AnyFault::Store(_)))
    }

    /// Returns whether the faults of the store strike SQLite. Those that a seed draws by default do so only under `search`.
    pub(crate) fn files_have_faults(&self) -> bool {
        self.asks_store_faults() || self.processes.is_some()
    }

    /// Returns the world with a plan from one of its runs, whose faults strike as they did there.
    pub(crate) fn replaying(self, plan: Plan) -> Self {
        Self { is_plan_drawn: !self.asks_store_faults(), plan: Some(plan), ..self }
    }

    /// Draws the operations of [`World::upgrade_to`]. Each version gets some time to write its data.
    fn draw_upgrade(&self) -> Vec<Entry> {
        let mut chance = Chance::of(self.seed, &[u64::MAX - 8]);
        let mut nodes: Vec<_> =
            (0..self.upgrades.len()).filter(|it| !self.spares.contains(it)).collect();
        nodes.sort_by_cached_key(|_| chance.next());
        let rolled_back =
            [nodes.len(), chance.below(nodes.len()).max(1), 0][self.seed as usize % 3];
        let first = || nodes.iter().take(rolled_back);
        let operations: Vec<_> = (first().map(|it| Operation::upgrade(*it)))
            .chain(first().map(|it| Operation::rollback(*it)))
            .chain(nodes.iter().map(|it| Operation::upgrade(*it)))
            .collect();
        let gap = self.lasts.as_millis() as usize / (operations.len() + 2);
        let entry = |(number, it): (usize, Operation)| Entry {
            at_ms: (number * gap + chance.below(gap / 2)) as u64,
            fault: it.into(),
        };
        (1..).zip(operations).map(entry).collect()
    }

    /// Returns whether the test leaves the choice of the faults to the seed.
    pub(crate) fn draws_faults(&self) -> bool {
        self.plan.is_none() && matches!(self.faults, Faults::Random(_))
    }

    /// Returns the world with the plan of a kept failure, unless the test has ruled those faults out.
    pub(crate) fn with_kept(self, plan: Plan) -> Option<Self> {
        use AnyFault::Process;
        use ProcessFault::{Reorder, SlowTurns};
        let lacks_version = |it: &Entry| match it.fault {
            AnyFault::Operation(Operation::Upgrade { node }) => node >= self.upgrades.len(),
            _ => false,
        };
        let is_schedule = plan.faults().all(|(_, it)| {
            matches!(it, Process(Reorder { .. } | SlowTurns { .. }) | AnyFault::Operation(_))
        });
        let has_faults =
            self.faults != Faults::Random(0) || self.network_faults + self.store_faults > 0;
        (self.draws_faults() && (has_faults || is_schedule) && !plan.0.iter().any(lacks_version))
            .then(|| self.replaying(plan))
            .filter(|it| it.admits().is_ok())
    }
}
