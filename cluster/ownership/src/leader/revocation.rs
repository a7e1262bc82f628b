//! The leader's use of the evidence that a node has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use umbel_grants::{Command, Grants, SessionId};

use super::Leader;
use super::stalls::Stalls;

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

/// Returns the commands that take revocable shards from the sessions whose applications have stalled for too long.
pub(super) fn revoke_stalled(
    stalls: &mut Stalls,
    now: Duration,
    table: &Grants,
    stalled: &BTreeMap<SessionId, Duration>,
    responsive: &BTreeSet<SessionId>,
) -> Vec<Command> {
    stalls.forget(now);
    let mut commands = Vec::new();
    for (id, stall) in stalled {
        let mut ends = table.revocations(&[*id].into(), responsive);
        ends.retain(|it| matches!(it, Command::Ended { key, epoch, .. } if stalls.ends(now, key, *epoch, *stall)));
        if !ends.is_empty() {
            let node = &table.sessions()[id].enrolment.node.name;
            tracing::warn!(target: "umbel", %node, shards = ends.len(), "durable actors move from a node whose application makes no progress");
        }
        commands.extend(ends);
    }
    commands
}
