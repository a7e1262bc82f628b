use std::collections::BTreeSet;

use umbel_cluster::protocol::{MemberState, NodeName};

use super::{Findings, Happening, Invariant, View};

const NAME: &str = "stay-members";

/// Nodes that keep running and keep reaching each other stay members, whatever happens to a third
/// one: none of them takes another for down, and none begins a new incarnation.
pub(super) struct StayMembers(pub(super) BTreeSet<NodeName>);

impl Invariant for StayMembers {
    fn happened(&mut self, node: &View<'_>, what: &Happening<'_>, findings: &mut Findings<'_>) {
        if !self.0.contains(&node.id.name) {
            return;
        }
        match what {
            Happening::Renewed { .. } => {
                findings.report(NAME, format!("{} is healthy, but has to renew", node.id));
            }
            Happening::Member(event)
                if event.state == MemberState::Down && self.0.contains(&event.member.node.name) =>
            {
                let peer = &event.member.node;
                findings.report(NAME, format!("{} reaches {peer}, but takes it for down", node.id));
            }
            _ => {}
        }
    }
}
