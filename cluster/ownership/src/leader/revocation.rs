//! The leader's use of the evidence that a node has failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::grants::{Command, Grants, SessionId};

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
        // A node that renews through a relay runs, also if that relay is no witness.
        suspects.retain(|id| {
            let node = || &table.sessions()[id].enrolment.node.name;
            !responsive.contains(id) || !self.clients.lock().renews_through_relay(node(), *id)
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
        let nodes = holders(table, &commands);
        tracing::info!(target: "umbel", ?nodes, shards = commands.len(), "durable actors move from nodes that no peer hears");
    }
    commands
}

/// Returns the incarnations that lose shards. A suspect may have lost its own long ago, and its node may run again.
fn holders(table: &Grants, commands: &[Command]) -> BTreeSet<String> {
    let holder = |command: &Command| match command {
        Command::Ended { key, .. } => Some(table.holder(key)?.0.to_string()),
        _ => None,
    };
    commands.iter().filter_map(holder).collect()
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

#[cfg(test)]
mod tests {
    use crate::grants::Offer;
    use crate::grants::{Enrolment, Kind, Plan, Signature};
    use umbel_cluster::protocol::{Incarnation, NodeId, Profile};

    use super::*;

    fn apply(table: &mut Grants, command: Command) {
        table.apply(table.index() + 1, command).unwrap();
    }

    #[test]
    fn a_suspect_without_shards_is_not_named_as_losing_any() {
        let mut table = Grants::default();
        let kind = Kind::Entities(crate::grants::Name::new("e").unwrap(), 1);
        let signature = Signature { message: "m".into(), fingerprint: 1, shape: String::new() };
        let own = Signature::from(Offer { signature, is_revocable: true });
        let [holder, earlier, taker] = ["holder", "earlier", "taker"].map(|name| {
            let node = NodeId { name: name.parse().unwrap(), incarnation: Incarnation(1) };
            let lease = Duration::from_secs(5);
            let enrolment = Enrolment { node, profile: Profile::default(), lease, inbox: 0 };
            apply(&mut table, Command::Enrol(enrolment));
            let session = SessionId(table.index());
            let (kind, signature) = (kind.clone(), own.clone());
            apply(&mut table, Command::Declare { session, kind, signature });
            session
        });
        let mut plan = Plan::default();
        for now in [0, 60].map(Duration::from_secs) {
            for command in plan.step(now, &table, &[holder].into()) {
                apply(&mut table, command);
            }
        }
        let commands = revoke(&table, &[holder, earlier].into(), &[taker].into());
        let wanted = table.sessions()[&holder].enrolment.node.to_string();
        assert_eq!(holders(&table, &commands), BTreeSet::from([wanted]));
    }
}
