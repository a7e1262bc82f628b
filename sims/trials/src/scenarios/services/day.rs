//! The phase of a scenario, shared by all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use umbel_cluster::protocol::NodeId;
use umbel_services::ServiceMessage;

use super::Office;

/// Interval at which each node looks for services.
const LOOK: Duration = Duration::from_millis(200);

/// Time within which a found service must answer. A connection that was damaged by a fault may lose
/// messages for some time.
const ANSWERS_WITHIN: Duration = Duration::from_millis(300);

/// The phase of a scenario, and what each machine finds. All nodes share it directly, without the
/// network.
#[derive(Default)]
pub(crate) struct Day {
    phase: Phase,
    /// The services that each machine finds.
    found: BTreeMap<usize, Found>,
    /// The machines that have finished.
    resting: BTreeSet<usize>,
}

/// The nodes on which each service was found and has answered.
pub(super) type Found = BTreeMap<&'static str, BTreeSet<NodeId>>;

/// A phase of a scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Faults occur, and requests make services misbehave.
    #[default]
    Rough,
    /// No more faults occur.
    Calm,
    /// All nodes find all services. Calls must be answered, although instances are replaced.
    Peace,
    /// No new work starts.
    Rest,
}

impl Day {
    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn becomes(&mut self, phase: Phase) {
        self.phase = phase;
    }

    pub(super) fn rests(&mut self, machine: usize) {
        self.resting.insert(machine);
    }

    pub(super) fn how_many_rest(&self) -> usize {
        self.resting.len()
    }

    /// Returns what is missing until `machines` machines find every service on `nodes` nodes.
    pub(super) fn amiss(&self, machines: usize, nodes: usize) -> Option<String> {
        if self.found.len() < machines {
            return Some(format!("{} of {machines} machines have looked", self.found.len()));
        }
        let first = self.found.values().next()?;
        if let Some((service, found)) = first.iter().find(|(_, found)| found.len() != nodes) {
            return Some(format!("{service} is found on {found:?}"));
        }
        let other = self.found.iter().find(|(_, found)| *found != first);
        other.map(|(machine, found)| format!("machine {machine} finds {found:?}, others {first:?}"))
    }
}

impl Office {
    /// Reports the services that this node finds, until the rest phase.
    pub(super) async fn look(&self, services: &[&'static str]) {
        while self.phase() != Phase::Rest {
            // The result is only used in this phase.
            if self.phase() == Phase::Calm {
                let found = services.iter().map(|service| self.answering(service));
                let found = join_all(found).await.into_iter().collect();
                self.0.day.lock().found.insert(self.0.host.number(), found);
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Returns the nodes on which a service is found and answers.
    async fn answering(&self, service: &'static str) -> (&'static str, BTreeSet<NodeId>) {
        let found = self.node().discover::<ServiceMessage>(service);
        let asked = found.into_iter().map(|instance| async move {
            let answer = instance.address.ask_within(ANSWERS_WITHIN, ServiceMessage::Figures).await;
            answer.ok().map(|_| instance.node)
        });
        (service, join_all(asked).await.into_iter().flatten().collect())
    }
}
