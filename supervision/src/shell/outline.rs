use tokio::time::Instant;

use super::Shell;
use crate::{
    ChildKind,
    engine::{ChildId, State},
    inspect::{Incident, Outline, beginning},
};

impl Shell {
    /// Selects children: first those on the path `focus`, then those that do not run, then those
    /// that were restarted.
    pub(super) fn outline(&self, children_max: usize, focus: &str) -> Outline {
        let mut ranks = [const { Vec::new() }; 4];
        let (mut others, mut others_not_running, mut others_restarts) = (0, 0, 0);
        for (id, child) in self.engine.children() {
            let is_up = child.state() == State::Up;
            let rank = match focus.strip_prefix(&**child.name()) {
                Some(rest) if rest.is_empty() || rest.starts_with('/') => 0,
                _ if !is_up => 1,
                _ if child.restarts() > 0 => 2,
                _ => 3,
            };
            if ranks[rank].len() < children_max {
                ranks[rank].push((id, child));
            }
            others += 1;
            others_not_running += u64::from(!is_up);
            others_restarts += child.restarts();
        }
        let (mut selected, mut below) = (Vec::new(), Vec::new());
        for (id, child) in ranks.into_iter().flatten().take(children_max) {
            selected.insert(selected.partition_point(|(other, _)| *other < id), (id, child));
            // The search hashes the name, which can be long.
            if self.members[&id].spec.start.kind() == ChildKind::Supervisor {
                below.extend(self.find_supervisor(child.name()));
            }
            others -= 1;
            others_not_running -= u64::from(child.state() != State::Up);
            others_restarts -= child.restarts();
        }
        let backoffs = selected.iter().map(|(id, _)| self.members[id].spec.rules.backoff).collect();
        let supervisor = self.snapshot_of(&mut selected.into_iter(), beginning);
        let restarts_used = self.engine.restarts_used(self.now());
        Outline {
            supervisor,
            backoffs,
            below,
            restarts_used,
            others,
            others_not_running,
            others_restarts,
        }
    }

    /// Records the last failure of a child.
    pub(super) fn record_failure(&self, child: ChildId) {
        let member = &self.members[&child];
        self.record_incident(Some(child), member.last_failure.as_deref().unwrap_or_default());
    }

    pub(super) fn record_incident(&self, child: Option<ChildId>, text: &str) {
        self.ancestors.incidents.record(Incident {
            at: Instant::now(),
            supervisor: self.ancestors.path.clone(),
            child: child.map(|child| self.members[&child].spec.name.clone()),
            text: beginning(text),
            restarts_used: self.engine.restarts_used(self.now()),
            intensity: self.config.intensity,
        });
    }
}
