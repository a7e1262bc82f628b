//! The conduct of a node whose application is late, stalled or hung.

use std::collections::BTreeSet;

use crate::grants::{Purpose, SessionId};

use crate::holding::shared::Shared;

/// Keeps the other nodes informed of the state of this node's application.
pub(crate) async fn announce(shared: &Shared) {
    // A lease outlasts a pause of the whole process for as long.
    let stalled_after = shared.lease / 4 * 3;
    let mut lateness = shared.node.lateness();
    lateness.mark_changed();
    while lateness.changed().await.is_ok() {
        // One blocked call leaves the other threads free for more rows.
        let late = lateness.borrow().clone().filter(|it| it.is_hung || it.blocked.is_none());
        let stalled = late.as_ref().filter(|it| it.is_hung || it.stalled >= stalled_after);
        shared.links.update(|status| {
            status.is_late = late.is_some();
            status.stalled_seconds = stalled.map(|it| it.stalled.as_secs());
        });
    }
}

/// Returns whether a hung node keeps its session: it holds rows, and its end would help none of them.
pub(crate) fn keeps_session(shared: &Shared, session: SessionId) -> bool {
    let stalled = shared.links.stalled();
    let is_known_to_leader =
        shared.links.read(|roster| roster.leader().is_none_or(|(path, _)| path.via.is_none()));
    let table = &shared.state.lock().table;
    let takers: BTreeSet<_> = (table.sessions().iter())
        .filter(|(id, _)| **id != session && !stalled.contains_key(id))
        .map(|(id, _)| *id)
        .collect();
    let held = table
        .rows()
        .iter()
        .filter(|(key, _)| !key.is_reserved())
        .map(|(_, row)| row)
        .filter(|row| row.grant.is_some_and(|it| it.session == session));
    let movable = held.clone().filter(|row| {
        let is_claim = matches!(row.purpose, Purpose::Claimed { .. });
        takers.iter().any(|id| is_claim || table.takes(*id, row))
    });
    // The leader moves these without an end of the session.
    let revocable =
        if is_known_to_leader { table.revocations(&[session].into(), &takers).len() } else { 0 };
    held.count() > 0 && movable.count() == revocable
}
