//! The histories of the invariants' tests.

use std::time::Duration;

use umbel_cluster::protocol::{Incarnation, InterestView, NodeId, PeersConfig, RegistryView};
use umbel_sims::__private::{Invariant, Judge, Limits, Record, Recorded};
use umbel_sims::Standing;

use crate::observation::{Conclusion, Observation, Step};

pub(super) fn life(name: &str, number: u64) -> NodeId {
    let name = name.parse().expect("tests use names that are ones");
    NodeId { name, incarnation: Incarnation(number) }
}

pub(super) fn standing(machine: usize, name: &str, number: u64) -> Standing {
    Standing {
        machine,
        node: life(name, number),
        awake_since: Duration::ZERO,
        is_paused: false,
        silence_max: PeersConfig::default().silence_max,
        linked: Vec::new(),
        members: Vec::new(),
        registry: RegistryView { entries: Vec::new() },
        topics: InterestView { topics: Vec::new() },
        open_asks: 0,
        unread: Vec::new(),
        unsent: Vec::new(),
        top_level_actors: 0,
        tasks: None,
    }
}

pub(super) fn called(call: &str, request: &str, executions_max: u32) -> Observation {
    let (call, request, deadline) = (call.into(), request.into(), Duration::from_secs(1));
    Observation::Called { call, request, deadline, executions_max, is_sure: false }
}

pub(super) fn returned(call: &str, outcome: Conclusion, executed: Option<bool>) -> Observation {
    Observation::Returned { call: call.into(), outcome, executed }
}

pub(super) fn executed(request: &str, life: &str, step: Step) -> Observation {
    Observation::Executed { request: request.into(), life: life.into(), step }
}

/// Returns the events as if the first process on the first machine had recorded them at the start.
pub(super) fn recorded(events: &[impl Clone + Into<Record>]) -> Vec<Recorded> {
    let records = events.iter().cloned().map(Into::into);
    records.map(|record| Recorded { at: Duration::ZERO, machine: 0, process: 1, record }).collect()
}

fn judge_after<I: Invariant + Default + 'static>(history: &[Recorded]) -> Judge {
    let mut judge = Judge::new(vec![Box::new(I::default())], Limits::ANY);
    for recorded in history {
        judge.hear(recorded.at, std::slice::from_ref(recorded));
    }
    judge
}

/// Returns the number of violations in a history, followed by snapshots at the given seconds.
pub(super) fn judged<I: Invariant + Default + 'static>(
    history: &[Recorded],
    nodes: &[Standing],
    looks: &[u64],
) -> usize {
    let mut judge = judge_after::<I>(history);
    for seconds in looks {
        judge.look(Duration::from_secs(*seconds), nodes);
    }
    judge.violations().len()
}

pub(super) fn looked<I: Invariant + Default + 'static>(
    events: &[impl Clone + Into<Record>],
    nodes: &[Standing],
    looks: &[u64],
) -> usize {
    judged::<I>(&recorded(events), nodes, looks)
}

pub(super) fn found<I: Invariant + Default + 'static>(
    events: &[impl Clone + Into<Record>],
) -> usize {
    looked::<I>(events, &[], &[])
}

/// Returns the number of violations at the end.
pub(super) fn settled<I: Invariant + Default + 'static>(events: &[Observation]) -> usize {
    let mut judge = judge_after::<I>(&recorded(events));
    judge.settle(Duration::ZERO, &[]);
    judge.violations().len()
}
