use std::collections::BTreeMap;
use std::time::Duration;

use umbel_sims::__private::{Record, Recorded};
use umbel_sims::Snapshot;

use super::{Findings, Invariant};
use crate::observation::{Conclusion, Observation};

pub(crate) const NAME: &str = "asks-end";

/// Maximum time for which an ask may stay open after its deadline while its process is running. It
/// allows for clocks that are 1 % too slow, and for busy machines.
const OVERDUE_MAX: Duration = Duration::from_secs(1);

/// Each ask ends once, by its deadline, and never with the answer to another ask. Calls of services
/// are asks as well. The asks of an ended process are ignored.
#[derive(Default)]
pub(super) struct AsksEnd {
    /// The processes by machine.
    asked: BTreeMap<usize, Asked>,
}

/// The asks of the process on one machine.
#[derive(Default)]
struct Asked {
    process: u32,
    /// The deadline of each open ask.
    open: BTreeMap<String, Duration>,
}

impl Invariant for AsksEnd {
    fn happened(&mut self, what: &Recorded, findings: &mut Findings<'_>) {
        let Asked { process, open } = self.asked.entry(what.machine).or_default();
        if what.process > *process {
            (*process, *open) = (what.process, BTreeMap::new());
        }
        if let Record::Left { .. } = what.record {
            open.clear();
        }
        let Some(observation) = Observation::of(&what.record) else { return };
        match observation {
            Observation::Asked { question, deadline }
            | Observation::Called { call: question, deadline, .. } => {
                open.insert(question.clone(), what.at + *deadline);
            }
            Observation::Concluded { question, outcome }
            | Observation::Returned { call: question, outcome, .. } => {
                if open.remove(question).is_none() {
                    let what = format!("{question} ends once more: {outcome:?}");
                    findings.report(NAME, what);
                }
                if let Conclusion::Wrong(answer) = outcome {
                    let what =
                        format!("{question} is answered {answer:?}, which is not its answer");
                    findings.report(NAME, what);
                }
            }
            _ => {}
        }
    }

    fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for node in snapshot.nodes.iter().filter(|node| !node.is_paused) {
            let asked = self.asked.get(&node.machine);
            for (question, due) in asked.into_iter().flat_map(|asked| &asked.open) {
                let overdue = snapshot.now.saturating_sub((*due).max(node.awake_since));
                if overdue > OVERDUE_MAX {
                    let what = format!("{question} is open {overdue:?} after its deadline");
                    findings.report(NAME, what);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, judged, looked, recorded, standing};
    use super::*;

    fn asked() -> Observation {
        Observation::Asked { question: "q".into(), deadline: Duration::from_secs(1) }
    }

    fn concluded(outcome: Conclusion) -> Observation {
        Observation::Concluded { question: "q".into(), outcome }
    }

    #[test]
    fn a_second_outcome_and_a_wrong_answer_are_found() {
        let failed = || concluded(Conclusion::Failed("late".into()));
        assert_eq!(found::<AsksEnd>(&[asked(), failed()]), 0);
        assert_eq!(found::<AsksEnd>(&[asked(), failed(), failed()]), 1);
        assert_eq!(found::<AsksEnd>(&[asked(), concluded(Conclusion::Wrong("p".into()))]), 1);
    }

    #[test]
    fn an_ask_that_stays_open_is_found_unless_its_process_is_paused_or_has_ended() {
        let mut node = standing(0, "a", 1);
        assert_eq!(looked::<AsksEnd>(&[asked()], std::slice::from_ref(&node), &[1, 2]), 0);
        assert_eq!(looked::<AsksEnd>(&[asked()], std::slice::from_ref(&node), &[3]), 1);
        let mut other = recorded(&[asked(), asked()]);
        (other[1].process, other[1].at) = (2, Duration::from_secs(3));
        assert_eq!(judged::<AsksEnd>(&other, std::slice::from_ref(&node), &[3]), 0);
        node.awake_since = Duration::from_secs(2);
        assert_eq!(looked::<AsksEnd>(&[asked()], std::slice::from_ref(&node), &[3]), 0);
        node.is_paused = true;
        assert_eq!(looked::<AsksEnd>(&[asked()], &[node], &[9]), 0);
    }
}
