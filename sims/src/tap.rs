//! Records a node's membership events.

use umbel_cluster::protocol::MemberState;
use umbel_cluster::{MemberChange, Node};

use crate::bug::Bug;
use crate::record::{Record, Recorder};

/// Records each membership change that `node` reports, while this future is polled.
pub async fn tap(node: Node, recorder: Recorder, bug: Option<Bug>) {
    // Read the incarnation now: the node may become another one later.
    let (mut watch, mut at) = (node.watch_members(), node.id());
    loop {
        let events = match watch.changed().await {
            MemberChange::Is(event) => vec![event],
            MemberChange::Renewed(node) => {
                at = node.clone();
                recorder.record(Record::Renewed { node });
                continue;
            }
            MemberChange::Refreshed(events) => events,
            _ => continue,
        };
        for event in events {
            let (of, state) = (event.member.node, event.state);
            let again = state.is_over() && bug == Some(Bug::OldNews);
            recorder.record(Record::Member { at: at.clone(), of: of.clone(), state });
            if again {
                let (at, state) = (at.clone(), MemberState::Alive);
                recorder.record(Record::Member { at, of, state });
            }
        }
    }
}
