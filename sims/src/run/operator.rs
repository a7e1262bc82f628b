//! Carries out the planned operations of a run, one after the other.

use std::collections::VecDeque;
use std::time::Duration;

use super::Run;
use crate::episode::Episode;
use crate::operation::Operation;

/// The cluster is ready for the next operation within `settles_within`.
const OPERATIONS_END: &str = "operations-end";

/// Maximum time for a node to leave, which is the grace period of a pod in Kubernetes.
const LEAVE_WITHIN: Duration = Duration::from_secs(30);

/// The operations that are due.
#[derive(Default)]
pub(super) struct Operator {
    waiting: VecDeque<Operation>,
    /// The time since which the operator waits for the cluster. `None` if nothing is left to do.
    since: Option<Duration>,
}

impl Operator {
    pub(super) fn add(&mut self, now: Duration, operation: Operation) {
        self.waiting.push_back(operation);
        self.since.get_or_insert(now);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.since.is_some()
    }
}

impl Run<'_> {
    /// Begins the next operation, if the cluster is ready for it.
    pub(super) fn operate(&mut self) {
        let Some(since) = self.operator.since else { return };
        let is_starting = |machine: &usize| self.machines[*machine].node().is_none();
        let starting = self.shared.fleet().in_service.iter().copied().find(is_starting);
        let within = self.world.settles_within;
        match self.leaving.keys().next().copied().or(starting) {
            Some(machine) if self.now > since + within => {
                let mut what =
                    format!("machine {machine} has not left or started within {within:?}");
                what.extend(
                    self.failure.iter().filter(|it| it.0 == machine).flat_map(|it| ["; ", &it.1]),
                );
                self.report(OPERATIONS_END, what);
            }
            Some(_) => {}
            None => {
                let next = self.operator.waiting.pop_front();
                self.operator.since = next.is_some().then_some(self.now);
                next.into_iter().for_each(|operation| self.begin(&operation));
            }
        }
    }

    fn begin(&mut self, operation: &Operation) {
        let down_ms = operation.down_ms();
        let Some(node) = operation.machine() else {
            for node in (0..self.world.programs.len()).rev() {
                self.operator.waiting.push_front(Operation::Restart { node, down_ms });
            }
            return;
        };
        match (operation, self.world.upgrades.get(node)) {
            (Operation::Upgrade { .. }, Some(new)) => self.machines[node].install(new.clone()),
            (Operation::Upgrade { .. }, None) => {
                return self.report("faults", format!("{operation:?} needs `World::upgrade_to`"));
            }
            (Operation::Rollback { .. }, _) => {
                self.machines[node].install(self.world.programs[node].clone())
            }
            _ => {}
        }
        let adds = matches!(operation, Operation::Add { .. });
        if self.shared.fleet().in_service.contains(&node) == adds {
            return;
        }
        self.shared.network().note(format_args!("{operation:?} begins"));
        self.shared.oracle::<Episode>().lock().ended(node);
        if adds {
            self.shared.fleet().in_service.insert(node);
            return self.start(node);
        }
        match operation {
            Operation::Remove { .. } => _ = self.shared.fleet().in_service.remove(&node),
            Operation::ReplaceDisk { .. } => self.machines[node].replace_disk(),
            _ => {}
        }
        self.machines[node].leave(LEAVE_WITHIN);
        self.leaving.insert(node, Duration::from_millis(down_ms));
    }
}
