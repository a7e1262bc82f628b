use umbel_cluster::protocol::MemberState;

use super::{Findings, Invariant};
use crate::episode::Episode;
use crate::record::{Record, Recorded};
use crate::snapshot::Snapshot;
use crate::standing::Standing;

pub(crate) const NAME: &str = "members-stay";

/// A node does not declare a peer down that it reaches, and a node that reaches a majority keeps its
/// incarnation. With the default settings, a single cut of 2 s causes neither anywhere.
#[derive(Default)]
pub(super) struct MembersStay {
    /// The verdicts and renewals since the last snapshot, which shows the nodes that still run.
    news: Vec<Recorded>,
}

impl Invariant for MembersStay {
    fn happened(&mut self, what: &Recorded, _: &mut Findings<'_>) {
        if let Record::Renewed { .. } | Record::Member { state: MemberState::Down, .. } =
            what.record
        {
            self.news.push(what.clone());
        }
    }

    fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        let episode = snapshot.oracle::<Episode>();
        for news in self.news.drain(..) {
            if let Err(what) = judge(&news, snapshot.nodes, &mut episode.lock()) {
                findings.report(NAME, what);
            }
        }
    }
}

fn judge(news: &Recorded, nodes: &[Standing], episode: &mut Episode) -> Result<(), String> {
    let is_short = episode.is_short_cut();
    let (what, is_wrong, why) = match &news.record {
        Record::Renewed { node } => {
            let is_spared = episode.spares(news.machine);
            episode.ended(news.machine);
            (format!("{} begins a new incarnation", node.name), is_spared, "it reaches a majority")
        }
        Record::Member { at, of, .. } => {
            // The verdict on an incarnation that has ended is right.
            let Some(peer) = nodes.iter().find(|peer| peer.node == *of) else { return Ok(()) };
            let reach = episode.reach(news.machine, peer.machine);
            (format!("{} takes {} for down", at.name, of.name), reach, "they reach each other")
        }
        _ => return Ok(()),
    };
    match (is_wrong, is_short) {
        (true, _) => Err(format!("{what}, although {why}")),
        (false, true) => Err(format!("{what} after a single cut of at most 2 s")),
        (false, false) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::tests::life;
    use super::*;
    use crate::episode::tests::{after, host_cut, linked};

    /// Judges a record of machine 0, in a cluster of three of which one machine was cut off.
    fn holds(record: &Record, cut: usize, ms: u64) -> bool {
        let news = Recorded { at: Duration::ZERO, machine: 0, process: 1, record: record.clone() };
        judge(&news, &linked(3), &mut after(3, &[host_cut(cut, ms)])).is_ok()
    }

    #[test]
    fn a_verdict_is_found_unless_a_long_fault_explains_it_or_the_incarnation_has_ended() {
        let down = |of| Record::Member { at: life("n0", 1), of, state: MemberState::Down };
        let verdict = down(life("n1", 1));
        assert!(holds(&verdict, 0, 9_000) && holds(&verdict, 1, 9_000));
        assert!(!holds(&verdict, 2, 9_000) && !holds(&verdict, 1, 2_000));
        assert!(holds(&down(life("n1", 0)), 2, 9_000));
    }

    #[test]
    fn a_renewal_is_found_unless_the_node_was_cut_off_for_long() {
        let renewal = Record::Renewed { node: life("n0", 2) };
        assert!(holds(&renewal, 0, 9_000));
        assert!(!holds(&renewal, 1, 9_000) && !holds(&renewal, 0, 2_000));
    }
}
