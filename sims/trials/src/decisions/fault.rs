//! The faults of a run.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_sims::__private::Chance;

/// A fault. Nodes are numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// The process is killed, and its machine resets its connections.
    Kill {
        /// The node.
        node: usize,
    },
    /// The machine loses its power. Peers see no error.
    PowerLoss {
        /// The node.
        node: usize,
    },
    /// The node is started as a new incarnation. If it is running, it is killed first.
    Restart {
        /// The node.
        node: usize,
        /// True if the node uses another address from now on.
        elsewhere: bool,
    },
    /// The node is paused. Afterwards it processes everything that has arrived.
    Pause {
        /// The node.
        node: usize,
        /// The duration.
        millis: u64,
    },
    /// Nothing gets through in one direction. Data arrives afterwards, as with TCP.
    Cut {
        /// The sending node.
        from: usize,
        /// The receiving node.
        to: usize,
        /// The duration.
        millis: u64,
    },
    /// Nothing gets through between these nodes and the others, in both directions.
    Partition {
        /// The nodes on one side.
        side: Vec<usize>,
        /// The duration.
        millis: u64,
    },
    /// All connections between two nodes are reset.
    Reset {
        /// The first node.
        a: usize,
        /// The second node.
        b: usize,
    },
    /// The node leaves the cluster and ends.
    Leave {
        /// The node.
        node: usize,
    },
}

/// A fault and its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Planned {
    /// The time in milliseconds from the start.
    pub at_millis: u64,
    /// The fault.
    pub fault: Fault,
}

impl Planned {
    /// Returns the time of the fault.
    #[must_use]
    pub fn at(&self) -> Duration {
        Duration::from_millis(self.at_millis)
    }
}

/// Draws the faults of a run, in order and all before `end`.
pub(crate) fn plan(chance: &mut Chance, nodes: usize, end: Duration) -> Vec<Planned> {
    let count = 3 + chance.below(10);
    let mut plan: Vec<_> = (0..count)
        .map(|_| Planned {
            at_millis: chance.below(end.as_millis() as usize) as u64,
            fault: draw(chance, nodes),
        })
        .collect();
    plan.sort_by_key(|planned| planned.at_millis);
    plan
}

/// Draws faults of the host `node` alone, which begin within `during`. All other nodes keep
/// reaching each other.
pub(crate) fn plan_for_host(
    chance: &mut Chance,
    nodes: usize,
    node: usize,
    during: Range<Duration>,
) -> Vec<Planned> {
    let mut plan = Vec::new();
    for _ in 0..=chance.below(3) {
        let at_millis = chance.between(during.start, during.end).as_millis() as u64;
        // Faults of about `silence_max` are the hardest, because only some links survive them.
        let millis = 1000 + chance.below(6000) as u64;
        let fault = match chance.below(8) {
            0 => Fault::Pause { node, millis },
            1 => Fault::Restart { node, elsewhere: chance.one_in(2) },
            2..4 => Fault::Partition { side: vec![node], millis },
            kind => {
                // The host is deaf, mute or both. Each direction fails and returns at its own time.
                let others = (0..nodes).filter(|other| *other != node);
                let deaf = others.clone().map(|other| (other, node)).filter(|_| kind != 4);
                let mute = others.map(|other| (node, other)).filter(|_| kind >= 6 || kind == 4);
                for (from, to) in deaf.chain(mute) {
                    let [later, longer] = [(); 2].map(|()| chance.below(1500) as u64);
                    let fault = Fault::Cut { from, to, millis: millis + longer };
                    plan.push(Planned { at_millis: at_millis + later, fault });
                }
                continue;
            }
        };
        plan.push(Planned { at_millis, fault });
    }
    plan.sort_by_key(|planned| planned.at_millis);
    plan
}

fn draw(chance: &mut Chance, nodes: usize) -> Fault {
    let node = chance.below(nodes);
    let other = (node + 1 + chance.below(nodes - 1)) % nodes;
    let millis = 1 + chance.below(12_000) as u64;
    match chance.below(16) {
        0..2 => Fault::Kill { node },
        2..4 => Fault::PowerLoss { node },
        4..8 => Fault::Restart { node, elsewhere: chance.one_in(2) },
        8..10 => Fault::Pause { node, millis },
        10 => Fault::Cut { from: node, to: other, millis },
        11..13 => {
            let side = (0..nodes).filter(|_| chance.one_in(2)).collect();
            Fault::Partition { side, millis }
        }
        13..15 => Fault::Reset { a: node, b: other },
        _ => Fault::Leave { node },
    }
}
