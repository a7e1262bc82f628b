use std::collections::BTreeMap;

use umbel_cluster::protocol::NodeId;
use umbel_sims::__private::Recorded;
use umbel_sims::Snapshot;

use super::{Findings, Invariant};
use crate::observation::Observation;

pub(crate) const NAME: &str = "no-leftovers";

/// At the end, one incarnation of each service is alive in its process, and each node's registry
/// has one entry of it. Nothing of replaced instances is left.
#[derive(Default)]
pub(super) struct NoLeftovers {
    /// The processes by machine.
    processes: BTreeMap<usize, Process>,
}

/// The services of the process on one machine.
#[derive(Default)]
struct Process {
    process: u32,
    /// The service of each incarnation.
    lives: BTreeMap<String, String>,
    /// The number of incarnations of each service.
    services: BTreeMap<String, usize>,
}

impl Process {
    fn leaves(&mut self, life: &str) {
        if let Some(service) = self.lives.remove(life) {
            *self.services.entry(service).or_default() -= 1;
        }
    }
}

impl Invariant for NoLeftovers {
    fn happened(&mut self, what: &Recorded, _: &mut Findings<'_>) {
        let Some(observation @ (Observation::Serves { .. } | Observation::Rests { .. })) =
            Observation::of(&what.record)
        else {
            return;
        };
        let process = self.processes.entry(what.machine).or_default();
        if what.process > process.process {
            *process = Process { process: what.process, ..Process::default() };
        }
        match observation {
            Observation::Serves { life, service, .. } => {
                process.lives.insert(life.clone(), service.clone());
                *process.services.entry(service.clone()).or_default() += 1;
            }
            Observation::Rests { life } => process.leaves(life),
            _ => {}
        }
    }

    fn settled(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for Process { lives, services, .. } in self.processes.values() {
            for (service, count) in services.iter().filter(|(_, count)| **count != 1) {
                let of = lives.iter().filter(|(_, of)| *of == service).map(|(life, _)| life);
                let of: Vec<_> = of.collect();
                findings.report(NAME, format!("{service} has {count} lives in the end: {of:?}"));
            }
        }
        let services = self.processes.values().flat_map(|process| process.services.keys());
        let services: std::collections::BTreeSet<_> = services.collect();
        for node in snapshot.nodes {
            let mut entries = BTreeMap::<(&str, &NodeId), usize>::new();
            for entry in &node.registry.entries {
                let name = entry.name.as_str();
                if services.iter().any(|service| **service == name) {
                    *entries.entry((name, &entry.node)).or_default() += 1;
                }
            }
            for ((name, of), count) in entries.into_iter().filter(|(_, count)| *count != 1) {
                let what = format!("{} has {count} entries of {name} on {of}", node.node);
                findings.report(NAME, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::settled;
    use super::*;

    fn serves(life: &str) -> Observation {
        Observation::Serves { life: life.into(), service: "s".into(), is_broken: false }
    }

    fn rests(life: &str) -> Observation {
        Observation::Rests { life: life.into() }
    }

    #[test]
    fn at_the_end_two_incarnations_and_none_are_found() {
        assert_eq!(settled::<NoLeftovers>(&[serves("s#1"), serves("s#2"), rests("s#1")]), 0);
        assert_eq!(settled::<NoLeftovers>(&[serves("s#1"), serves("s#2")]), 1);
        assert_eq!(settled::<NoLeftovers>(&[serves("s#1"), rests("s#1")]), 1);
    }
}
