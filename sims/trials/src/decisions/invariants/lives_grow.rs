use std::collections::BTreeMap;

use umbel_cluster::protocol::{Incarnation, NodeId, NodeName};

use super::{Findings, Happening, Invariant, View};

const NAME: &str = "lives-grow";

/// After a node was linked with one incarnation of a peer, no earlier one is reported as up there.
/// No running node is told that a later incarnation of itself is known. A node that begins a new
/// incarnation has closed all links of the earlier one.
#[derive(Default)]
pub(super) struct LivesGrow {
    latest: BTreeMap<(NodeId, NodeName), Incarnation>,
}

impl Invariant for LivesGrow {
    fn happened(&mut self, node: &View<'_>, what: &Happening<'_>, findings: &mut Findings<'_>) {
        match what {
            Happening::Up { peer, .. } => {
                let key = (node.id.clone(), peer.name.clone());
                let latest = self.latest.entry(key).or_insert(peer.incarnation);
                if peer.incarnation < *latest {
                    let what = format!("{}: {peer} came up after its life {latest}", node.id);
                    findings.report(NAME, what);
                }
                *latest = peer.incarnation.max(*latest);
            }
            Happening::Superseded { by } => {
                findings.report(NAME, format!("{by} says that {} is superseded", node.id));
            }
            Happening::Renewed { me } => {
                if me.incarnation <= node.id.incarnation {
                    findings.report(NAME, format!("{} began the earlier life {me}", node.id));
                }
                if !node.up.is_empty() {
                    let what = format!("{} began {me} with the links {:?}", node.id, node.up);
                    findings.report(NAME, what);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use umbel_cluster::protocol::LinkId;

    use super::super::fixture::{Alone, life};
    use super::*;

    /// Peers refuse an earlier incarnation themselves, so this test uses an invented history.
    #[test]
    fn an_earlier_life_is_found() {
        let node = Alone::new();
        let mut invariant = LivesGrow::default();
        let mut found = Vec::new();
        for incarnation in [1, 1, 2, 4, 3] {
            let mut findings = Findings { now: Duration::ZERO, found: &mut found };
            let peer = life("b", incarnation);
            let what = Happening::Up { peer: &peer, link: LinkId(7) };
            invariant.happened(&node.view(), &what, &mut findings);
        }
        assert_eq!(found.len(), 1, "{found:?}");
    }

    #[test]
    fn a_new_incarnation_that_is_not_later_or_keeps_a_link_is_found() {
        let (node, mut linked) = (Alone::new(), Alone::new());
        linked.link(life("b", 1), LinkId(7));
        let mut found = Vec::new();
        for (node, number, expected) in [(&node, 2, 0), (&node, 1, 1), (&linked, 2, 2)] {
            let mut findings = Findings { now: Duration::ZERO, found: &mut found };
            let what = Happening::Renewed { me: &life("a", number) };
            LivesGrow::default().happened(&node.view(), &what, &mut findings);
            assert_eq!(found.len(), expected, "{found:?}");
        }
    }
}
