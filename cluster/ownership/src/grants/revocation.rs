//! The grants that may end before the lease of their holder. `docs/internals/failover.md` says why that is safe.

use std::collections::BTreeSet;

use crate::grants::command::Command;
use crate::grants::row::{Ending, Key, Kind, Purpose, Row, SessionId};
use crate::grants::table::Grants;
use crate::grants::terms::Offer;

impl Grants {
    /// Returns whether the holder of a row has declared that it needs no lease for it.
    #[must_use]
    pub(crate) fn is_revocable(&self, key: &Key) -> bool {
        let Some(row) = self.rows.get(key) else { return false };
        let held = row.grant.zip(entities(row));
        held.is_some_and(|(grant, kind)| self.declares_revocable(grant.session, kind))
    }

    /// Returns the commands that end the revocable grants of `suspects`, as far as a `responsive` session can take them.
    #[must_use]
    pub(crate) fn revocations(
        &self,
        suspects: &BTreeSet<SessionId>,
        responsive: &BTreeSet<SessionId>,
    ) -> Vec<Command> {
        let revoke = |(key, row): (&Key, &Row)| {
            let grant = row.grant.filter(|it| suspects.contains(&it.session))?;
            let kind = entities(row).filter(|it| self.declares_revocable(grant.session, it))?;
            let mut offering = self.sessions.iter().filter(|(_, it)| it.kinds.contains(kind));
            offering.clone().find(|(id, _)| responsive.contains(id) && self.takes(**id, row))?;
            // The previous holder may finish its turns under a loan of this lease.
            let may_end = grant.follows.is_none()
                || offering.all(|(id, _)| self.declares_revocable(*id, kind));
            may_end.then(|| Command::Ended {
                key: key.clone(),
                epoch: grant.epoch,
                ending: Ending::Stopped,
            })
        };
        self.rows.iter().filter_map(revoke).collect()
    }

    fn declares_revocable(&self, session: SessionId, kind: &Kind) -> bool {
        let all_are = |all: &[Offer]| !all.is_empty() && all.iter().all(|it| it.is_revocable);
        self.facts.offers.get(&session).and_then(|it| it.get(kind)).is_some_and(|it| all_are(it))
    }
}

fn entities(row: &Row) -> Option<&Kind> {
    match &row.purpose {
        Purpose::Placed { kind: kind @ Kind::Entities(..), .. } => Some(kind),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grants::Signature;
    use crate::grants::tests::{Cluster, name, signature};

    /// Returns 16 shards on a session that declares them as revocable, and on one that does not.
    fn mixed() -> (Cluster, [SessionId; 2]) {
        let mut cluster = Cluster::default();
        let sessions = [("revocable", true), ("leased", false)].map(|(node, is_revocable)| {
            let signature = Signature::from(Offer { signature: signature(""), is_revocable });
            let (session, kind) = (cluster.enrol(node, "1"), Kind::Entities(name("e"), 16));
            cluster.apply(Command::Declare { session, kind, signature }).unwrap();
            session
        });
        cluster.settle(0.0);
        (cluster, sessions)
    }

    #[test]
    fn only_a_holder_that_has_declared_it_loses_shards_and_only_to_another_node() {
        let (Cluster { table, .. }, [revocable, leased]) = mixed();
        assert_eq!(table.revocations(&[revocable].into(), &[leased].into()).len(), 8);
        assert_eq!(table.revocations(&[leased].into(), &[revocable].into()), []);
        assert_eq!(table.revocations(&[revocable].into(), &[].into()), []);
    }

    #[test]
    fn a_shard_that_may_have_a_loan_to_a_node_with_a_lease_is_not_revoked() {
        let (mut cluster, [revocable, leased]) = mixed();
        let key = cluster.table.rows().keys().find(|it| !cluster.table.is_revocable(it)).unwrap();
        let (key, epoch) = (key.clone(), cluster.table.holder(key).unwrap().1.epoch);
        cluster.apply(Command::Move { key: key.clone(), epoch, to: revocable }).unwrap();
        cluster.apply(Command::Yield { key, epoch }).unwrap();
        assert_eq!(cluster.table.revocations(&[revocable].into(), &[leased].into()).len(), 8);
    }
}
