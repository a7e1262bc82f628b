//! The invariants of the scenario `leases`.

use std::collections::BTreeMap;
use std::time::Duration;

use umbel_ownership::grants::{Command, Grants, Key, SessionId};
use umbel_sims::Violation;

/// Time after the faults within which every row runs: an election, a lease that lapses meanwhile,
/// its expiry, and the commands of a start.
const RETURNS_WITHIN: Duration = Duration::from_secs(10);

/// Time after the faults within which the shards are balanced and at rest.
pub(super) const BALANCED_WITHIN: Duration = Duration::from_secs(30);

/// Time for which the table must not change at the end.
const RESTS: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Judge {
    /// The newest epoch under which a node has acted for each row.
    acted: BTreeMap<Key, (u64, SessionId)>,
    /// The epoch and the target of each move in progress.
    moves: BTreeMap<Key, (u64, SessionId)>,
    /// The index of the table, and the time since which it has this index.
    rests: (u64, Duration),
    /// The first violation of each invariant.
    pub(super) violations: Vec<Violation>,
}

impl Judge {
    pub(super) fn acts(&mut self, now: Duration, key: &Key, epoch: u64, session: SessionId) {
        let Some(known) = self.acted.get_mut(key) else {
            self.acted.insert(key.clone(), (epoch, session));
            return;
        };
        let (newest, holder) = std::mem::replace(known, (epoch, session).max(*known));
        if epoch < newest {
            self.report(
                now,
                "one-holder",
                format!("{key} acts under epoch {epoch}, after {newest}"),
            );
        } else if epoch == newest && holder != session {
            self.report(now, "epochs-grow", format!("epoch {epoch} of {key} has two holders"));
        }
    }

    pub(super) fn has_lease(&mut self, now: Duration, session: SessionId, table: &Grants) {
        if !table.sessions().contains_key(&session) {
            self.report(
                now,
                "lease-ends-first",
                format!("{session:?} has expired, and may still act"),
            );
        }
    }

    /// Checks a command against the copy of the table from which a node has decided it.
    pub(super) fn proposes(&mut self, now: Duration, command: &Command, table: &Grants) {
        if let Command::Move { key, .. } = command
            && let Some((_, grant)) = table.holder(key)
            && table.is_balancing_paused()
            && !table.sessions()[&grant.session].is_leaving
        {
            self.report(now, "pause-holds", format!("{key} moves while balancing is paused"));
        }
    }

    /// Checks that each move keeps its target, and that no other session follows its epoch.
    pub(super) fn committed(&mut self, now: Duration, table: &Grants) {
        for (key, (epoch, to)) in std::mem::take(&mut self.moves) {
            let Some((_, grant)) = table.holder(&key) else { continue };
            if (grant.epoch == epoch || grant.follows == Some(epoch)) && grant.destination() != to {
                self.report(now, "move-keeps-target", format!("{key} no longer goes to {to:?}"));
            }
        }
        let moves =
            table.moves().filter_map(|(key, it)| Some((key.clone(), (it.epoch, it.moving?.to))));
        self.moves = moves.collect();
    }

    /// Returns whether the run is complete. `calm` is the time since the end of the faults.
    pub(super) fn is_settled(&mut self, now: Duration, calm: Duration, table: &Grants) -> bool {
        if self.rests.0 != table.index() {
            self.rests = (table.index(), now);
        }
        if calm < RETURNS_WITHIN {
            return false;
        }
        let nodes = table.sessions().iter().filter(|(_, session)| !session.kinds.is_empty());
        let mut loads: BTreeMap<_, _> = nodes.map(|(id, _)| (*id, 0)).collect();
        let mut is_moving = false;
        for (key, row) in table.rows() {
            let Some(grant) = row.grant.filter(|it| it.actor.is_some() || it.follows.is_some())
            else {
                self.report(
                    now,
                    "returns",
                    format!("{key} does not run {calm:?} after the faults"),
                );
                continue;
            };
            is_moving |= grant.moving.is_some() || grant.actor.is_none();
            *loads.entry(grant.session).or_default() += usize::from(key.shard.is_some());
        }
        let is_balanced = loads.values().all(|one| loads.values().all(|other| *one <= other + 1));
        let is_settled = is_balanced && !is_moving && now - self.rests.1 >= RESTS;
        if !is_settled && calm > BALANCED_WITHIN {
            self.report(now, "moves-end", format!("the shards are not at rest: {loads:?}"));
        }
        is_settled
    }

    pub(super) fn report(&mut self, now: Duration, invariant: &str, what: String) {
        if self.violations.iter().all(|known| known.invariant != invariant) {
            let (invariant, at_seconds) = (invariant.to_owned(), now.as_secs_f64());
            self.violations.push(Violation { invariant, at_seconds, what });
        }
    }
}
