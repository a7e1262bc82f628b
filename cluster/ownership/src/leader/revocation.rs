//! The leader's use of the evidence that a node has failed.

use std::collections::BTreeSet;
use std::time::Duration;

use umbel_grants::{Command, Grants, SessionId};

use super::Leader;

/// Maximum time for which a new leader waits for the first renewals. The fastest node would otherwise get all shards.
pub(super) const FIRST_RENEWALS: Duration = Duration::from_millis(300);

impl Leader<'_> {
    /// Removes the suspects from the `responsive` sessions. Returns them, if their shards may move now.
    pub(super) fn take_suspects(
        &self,
        table: &Grants,
        responsive: &mut BTreeSet<SessionId>,
    ) -> BTreeSet<SessionId> {
        let mut suspects = self.links.suspects.borrow().clone();
        // A relay of an earlier release hears the node, and does not announce that.
        suspects.retain(|id| {
            !responsive.contains(id)
                || !self.clients.lock().is_relayed(&table.sessions()[id].enrolment.node.name)
        });
        responsive.retain(|id| !suspects.contains(id));
        let is_known = |id| responsive.contains(id) || suspects.contains(id);
        let is_ready =
            self.since.elapsed() >= FIRST_RENEWALS || table.sessions().keys().all(is_known);
        if is_ready { suspects } else { BTreeSet::new() }
    }
}

/// Returns the commands that take their revocable shards from the suspects.
pub(super) fn revoke(
    table: &Grants,
    suspects: &BTreeSet<SessionId>,
    responsive: &BTreeSet<SessionId>,
) -> Vec<Command> {
    if suspects.is_empty() {
        return Vec::new();
    }
    let commands = table.revocations(suspects, responsive);
    if !commands.is_empty() {
        let sessions = suspects.iter().filter_map(|id| table.sessions().get(id));
        let nodes: Vec<_> = sessions.map(|it| it.enrolment.node.name.as_str()).collect();
        tracing::info!(target: "umbel", ?nodes, shards = commands.len(), "durable actors move from nodes that no peer hears");
    }
    commands
}
