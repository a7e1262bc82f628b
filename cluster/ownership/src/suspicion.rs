//! The task that exchanges evidence of failed nodes, and passes it to the leader and to elections.

use std::collections::BTreeMap;

use tokio::time::{Instant, timeout_at};
use umbel_cluster::protocol::NodeId;

use crate::grants::SessionId;
use crate::holding::shared::Shared;
use crate::table::evidence::{Evidence, Verdict};
use crate::table::links::Links;
use crate::table::packet::Absence;

/// Judges the sessions after each change of the table, a link or a status, for ever.
pub(crate) async fn run(shared: &Shared) {
    let links = &shared.links;
    let mut changed = links.changed.subscribe();
    let (mut evidence, mut known) = (Evidence::new(Instant::now()), BTreeMap::new());
    links.suspects.send_modify(|it| it.clear());
    loop {
        let sessions = other_sessions(shared);
        let Verdict { unheard, suspects, wakes_at } =
            links.read(|roster| evidence.step(Instant::now(), &links.me, &sessions, roster));
        let session = shared.state.lock().session();
        links.update(|status| (status.session, status.unheard) = (session, unheard));
        if suspects != known {
            for (id, absence) in &suspects {
                if *absence == Absence::Gone && known.get(id) != Some(absence) {
                    begin_election(links, &sessions[id]);
                }
            }
            links.suspects.send_replace(suspects.keys().copied().collect());
            known = suspects;
        }
        let _ = timeout_at(wakes_at, changed.changed()).await;
    }
}

fn other_sessions(shared: &Shared) -> BTreeMap<SessionId, NodeId> {
    let (me, state) = (shared.node.id(), shared.state.lock());
    (state.table.sessions().iter())
        .filter(|(id, it)| it.enrolment.node != me && Some(**id) != state.session())
        .map(|(id, it)| (*id, it.enrolment.node.clone()))
        .collect()
}

/// Ends the wait for a node that is gone, if it was the leader.
fn begin_election(links: &Links, gone: &NodeId) {
    if links.read(|roster| roster.missing_leader() == Some(&gone.name)) {
        links.gone_leader.send_replace(Some(gone.name.clone()));
        if let Some(voter) = links.receivers.read().voter.upgrade() {
            voter.suspect(gone.name.as_str());
        }
    }
}
