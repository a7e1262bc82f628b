use std::collections::BTreeMap;
use std::time::Duration;

use umbel_sims::__private::{Record, Recorded};
use umbel_sims::Snapshot;

use super::{Findings, Invariant};
use crate::observation::{Conclusion, Observation};

pub(crate) const NAME: &str = "sure-calls";

/// A call that meets no fault is answered, although instances are replaced meanwhile. A call may
/// fail if its own node pauses, leaves or ends.
#[derive(Default)]
pub(super) struct SureCalls {
    /// The processes by machine.
    processes: BTreeMap<usize, Process>,
}

#[derive(Default)]
struct Process {
    process: u32,
    is_leaving: bool,
    /// The start of each open call that must be answered.
    open: BTreeMap<String, Duration>,
    /// The calls that failed since the last snapshot, with their start.
    failed: Vec<(String, Duration)>,
}

impl Invariant for SureCalls {
    fn happened(&mut self, what: &Recorded, _: &mut Findings<'_>) {
        let known = self.processes.entry(what.machine).or_default();
        if what.process > known.process {
            *known = Process { process: what.process, ..Process::default() };
        }
        known.is_leaving |= matches!(what.record, Record::Leaves { .. });
        let Some(observation) = Observation::of(&what.record) else { return };
        match observation {
            Observation::Called { call, is_sure: true, .. } => {
                known.open.insert(call.clone(), what.at);
            }
            Observation::Returned { call, outcome, .. } => {
                let Some(begun) = known.open.remove(call) else { return };
                if *outcome != Conclusion::Answered && !known.is_leaving {
                    known.failed.push((format!("{call} is not answered: {outcome:?}"), begun));
                }
            }
            _ => {}
        }
    }

    fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for (machine, process) in &mut self.processes {
            let failed = std::mem::take(&mut process.failed);
            let node = snapshot.nodes.iter().find(|node| node.machine == *machine);
            let Some(node) = node.filter(|node| !node.is_paused) else { continue };
            for (what, _) in failed.into_iter().filter(|(_, begun)| *begun >= node.awake_since) {
                findings.report(NAME, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{judged, recorded, returned, standing};
    use super::*;

    fn sure() -> Observation {
        let (call, request, deadline) = ("q".to_owned(), "q".to_owned(), Duration::from_secs(1));
        Observation::Called { call, request, deadline, executions_max: 1, is_sure: true }
    }

    fn looked(
        told: &[impl Clone + Into<Record>],
        change: impl FnOnce(&mut umbel_sims::Standing),
    ) -> usize {
        let mut node = standing(0, "a", 1);
        change(&mut node);
        judged::<SureCalls>(&recorded(told), &[node], &[1])
    }

    #[test]
    fn an_unanswered_call_is_found_unless_its_node_pauses_or_leaves() {
        let lost = || returned("q", Conclusion::Failed("lost".into()), None);
        let well = || returned("q", Conclusion::Answered, Some(true));
        assert_eq!(looked(&[sure(), well()], |_| {}), 0);
        assert_eq!(looked(&[sure(), lost()], |_| {}), 1);
        assert_eq!(looked(&[lost()], |_| {}), 0, "nobody was sure of it");
        assert_eq!(looked(&[sure(), lost()], |node| node.is_paused = true), 0);
        let woken = |node: &mut umbel_sims::Standing| node.awake_since = Duration::from_secs(1);
        assert_eq!(looked(&[sure(), lost()], woken), 0);
        let leaves = Record::Leaves { node: standing(0, "a", 1).node };
        assert_eq!(looked(&[sure().into(), leaves, lost().into()], |_| {}), 0);
    }
}
