//! The readings that the node's observer turns into tables, findings and metrics.

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_cluster::observe::__private::{
    JournalReading, ObservedOwnership, OwnershipReading, RivalReading, Steering,
};
use umbel_cluster::observe::schema::{Entities, HotKey, Voter};
use umbel_cluster::protocol::NodeId;

use super::Owned;
use crate::grants::{Grant, Grants, Key, Kind, Name, SessionId};
use crate::holding::Lapse;
use crate::holding::census::Census;
use crate::voters::{self, VoterState};

impl ObservedOwnership for Owned {
    fn read(&self) -> OwnershipReading {
        let (shared, links) = (&self.shared, &self.shared.links);
        let (states, types) = (voters::states(shared), self.types());
        let (own, leader) = (links.own(), links.leader.borrow().clone());
        let quorum = links.receivers.read().voter.upgrade().filter(|_| own.disk.is_some());
        let rival = voters::second_quorum(shared).filter(|_| !shared.is_dev());
        let journal = quorum.map(|it| it.disk()).map(|it| JournalReading {
            bytes: it.file_bytes,
            syncs: it.syncs,
            sync_time: it.sync_time,
        });
        let unheld = types.iter().flat_map(|(name, _)| self.unheld(name)).collect();

        let state = shared.state.lock();
        let (table, session) = (&state.table, state.session());
        let is_own =
            |grant: &Grant| [grant.session, grant.destination()].map(Some).contains(&session);
        let row = |(name, census)| entities(&name, shards(table, &name, session), census);
        OwnershipReading {
            lease: state.lease().map(|it| it.0),
            is_leaving: own.is_leaving,
            leader: leader.map(|(path, leader_epoch)| (path.node.to_string(), leader_epoch.number)),
            voters: states.iter().map(voter).collect(),
            failures_tolerated: voters::failures_tolerated(&states).map(|it| it as u64),
            rival: rival.map(|it| RivalReading {
                leader: it.leader.to_string(),
                is_older: it.is_own_younger,
                advice: match shared.defeat.get() {
                    Some(_) => voters::RESTART_ADVICE,
                    None => voters::SECOND_QUORUM_ADVICE,
                },
            }),
            journal,
            is_balancing_paused: table.is_balancing_paused(),
            moves: table.moves().filter(|(_, grant)| is_own(grant)).count() as u64,
            entities: types.into_iter().map(row).collect(),
            unheld,
        }
    }

    fn backlogs(&self) -> Vec<(u64, u64)> {
        self.types().into_iter().flat_map(|(_, census)| census.workers).collect()
    }

    fn steer(self: Arc<Self>, change: Steering) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            let shared = &self.shared;
            let changed = match &change {
                Steering::RemoveVoter(node) => voters::remove(shared, node).await,
                Steering::AdmitVoter(node) => voters::admit(shared, node).await,
                Steering::ReplaceVoter(old, new) => voters::replace(shared, old, new).await,
                Steering::Lead(node) => voters::transfer_lead(shared, Some(node)).await,
                Steering::PauseBalancing | Steering::ResumeBalancing => {
                    let changed = shared.set_balancing_paused(change == Steering::PauseBalancing);
                    return changed.await.map_err(|why| why.to_string());
                }
            };
            changed.map_err(|why| why.to_string())
        })
    }
}

impl Owned {
    /// Returns the shards of a type that have no grant, have not opened, or belong to a process that was replaced.
    fn unheld(&self, name: &Name) -> Vec<(String, u16)> {
        let table = self.shared.state.lock().table.clone();
        let linked = self.shared.node.linked();
        // The findings on members explain a holder that is merely absent.
        let is_replaced = |holder: &NodeId| {
            linked.iter().any(|it| it.name == holder.name && it.incarnation > holder.incarnation)
        };
        let is_held = |key| {
            table.holder(key).is_some_and(|(node, it)| it.actor.is_some() && !is_replaced(node))
        };
        let rows = table.rows().range(shard_keys(name));
        let unheld = rows.filter(|(key, row)| !row.is_stopping && !is_held(key));
        unheld.filter_map(|(key, _)| Some((name.to_string(), key.shard?))).collect()
    }

    /// Returns the types of entities that this node offers.
    fn types(&self) -> Vec<(Name, Census)> {
        let offered = self.shared.state.lock().runners.offered.clone();
        let census = offered.into_iter().filter_map(|(kind, runner)| {
            let (Kind::Entities(name, _), mut census) = (kind, runner.census()?) else {
                return None;
            };
            let of_others = self.shared.links.losses.lock().get(&name).copied().unwrap_or(0);
            census.totals.lost = census.totals.lost.saturating_add(of_others);
            if runner.at_lapse() == Lapse::End {
                // Agents and durable actors go on from their store.
                (census.totals.lost, census.totals.dropped) = (0, 0);
            }
            Some((name, census))
        });
        census.collect()
    }
}

/// Returns the number of a type's shards that a session holds.
fn shards(table: &Grants, name: &Name, session: Option<SessionId>) -> u64 {
    let grants = table.rows().range(shard_keys(name)).filter_map(|(_, row)| row.grant);
    grants.filter(|grant| Some(grant.session) == session).count() as u64
}

fn shard_keys(name: &Name) -> RangeInclusive<Key> {
    let key = |shard| Key { name: name.clone(), shard: Some(shard) };
    key(0)..=key(u16::MAX)
}

fn voter(state: &VoterState) -> Voter {
    let mut row = Voter::default();
    row.node.clone_from(&state.node);
    (row.role, row.health) = (state.role.to_string(), state.health.to_string());
    row
}

fn entities(name: &Name, shards: u64, census: Census) -> Entities {
    let (mut row, totals) = (Entities::default(), census.totals);
    (row.name, row.shards, row.running) = (name.to_string(), shards, census.entities);
    (row.waiting, row.full) = (census.queued, census.full);
    (row.messages, row.refused) = (totals.messages, totals.refused);
    (row.started, row.failed) = (totals.started, totals.failed);
    (row.passivated, row.evicted, row.dropped) =
        (totals.passivated, totals.evicted, totals.dropped);
    (row.moved, row.lost_states, row.lost_messages) =
        (totals.moved, totals.lost, totals.lost_messages);
    for it in census.hottest {
        let mut hot = HotKey::default();
        (hot.key, hot.waiting, hot.is_full, hot.rate) =
            (it.key, it.queued, it.is_full, it.per_second);
        row.hottest.push(hot);
    }
    row
}
