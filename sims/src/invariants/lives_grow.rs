use std::collections::BTreeMap;

use umbel_cluster::protocol::{Incarnation, NodeId, NodeName};

use super::{Findings, Invariant};
use crate::record::{Record, Recorded};

pub(crate) const NAME: &str = "lives-grow";

/// A node that continues as another incarnation continues as a later one. No two processes are the
/// same incarnation. No node is notified that an earlier incarnation is alive after a later one
/// was.
///
/// A process may start as an earlier incarnation than the one before it, because its machine's
/// clock may have been set back. Then the other nodes refuse it until its clock has caught up.
#[derive(Default)]
pub(super) struct LivesGrow {
    /// The last incarnation of the process on each machine.
    last: BTreeMap<usize, NodeId>,
    /// All incarnations so far.
    lived: BTreeMap<NodeId, usize>,
    /// The latest incarnation of each name of which each node was notified.
    told: BTreeMap<(NodeId, NodeName), Incarnation>,
}

impl LivesGrow {
    fn lives(&mut self, node: &NodeId, machine: usize, findings: &mut Findings<'_>) {
        if let Some(before) = self.lived.insert(node.clone(), machine) {
            let what = format!("{node} begins on machine {machine}, and lived on {before} before");
            findings.report(NAME, what);
        }
        self.last.insert(machine, node.clone());
    }
}

impl Invariant for LivesGrow {
    fn happened(&mut self, what: &Recorded, findings: &mut Findings<'_>) {
        match &what.record {
            Record::Started { node } => self.lives(node, what.machine, findings),
            Record::Renewed { node } => {
                if let Some(before) = self.last.get(&what.machine)
                    && before.incarnation >= node.incarnation
                {
                    findings.report(NAME, format!("{before} goes on as {node}, which is earlier"));
                }
                self.lives(node, what.machine, findings);
            }
            Record::Member { at, of, state } if !state.is_over() => {
                let key = (at.clone(), of.name.clone());
                let latest = self.told.entry(key).or_insert(of.incarnation);
                if of.incarnation < *latest {
                    let what = format!("{at} is told that {of} is {state:?}, after {latest}");
                    findings.report(NAME, what);
                }
                *latest = of.incarnation.max(*latest);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use umbel_cluster::protocol::MemberState;

    use super::super::tests::{found, life};
    use super::*;

    fn member(of: NodeId, state: MemberState) -> Record {
        Record::Member { at: life("a", 1), of, state }
    }

    #[test]
    fn an_earlier_incarnation_among_the_members_is_found() {
        let told = [
            member(life("b", 1), MemberState::Alive),
            member(life("b", 2), MemberState::Alive),
            member(life("b", 1), MemberState::Down),
            member(life("b", 2), MemberState::Suspect),
        ];
        assert_eq!(found::<LivesGrow>(&told), 0);
        let back = [&told[..], &[member(life("b", 1), MemberState::Joining)]].concat();
        assert_eq!(found::<LivesGrow>(&back), 1);
    }

    #[test]
    fn a_repeated_incarnation_and_a_return_to_an_earlier_one_are_found() {
        let started = |number| Record::Started { node: life("a", number) };
        let renewed = |number| Record::Renewed { node: life("a", number) };
        assert_eq!(found::<LivesGrow>(&[started(5), renewed(6), started(3), renewed(7)]), 0);
        assert_eq!(found::<LivesGrow>(&[started(5), started(6), started(5)]), 1);
        assert_eq!(found::<LivesGrow>(&[started(5), renewed(4)]), 1);
    }
}
