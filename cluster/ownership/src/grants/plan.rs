//! The placement of names and shards.
//!
//! The [`Plan`] decides when a pool of rows is due for assignments and moves. A [`Draft`] decides where
//! each row goes.

mod backoff;
mod draft;
mod quarantine;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::backoff::Backoff;
use self::draft::{Draft, Pool};
use self::quarantine::Quarantine;
use crate::grants::command::Command;
use crate::grants::fitness::Verdicts;
use crate::grants::row::{Kind, SessionId};
use crate::grants::table::Grants;

/// Time without a change of the nodes that offer a kind after which its rows are rebalanced.
const CALM: Duration = Duration::from_secs(10);
/// Maximum time for which shards without a holder wait for nodes that are starting.
pub const GATHERING: Duration = Duration::from_secs(1);
/// Time for which a node counts as starting.
const STARTING: Duration = Duration::from_secs(3);
/// Time for which the rows of a leaving node wait. Nodes that are stopped together announce that
/// meanwhile, and get none of them.
const FAREWELL: Duration = Duration::from_millis(200);

/// The leader's choice of a holder for each name and shard.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The sessions that offer each kind, and the time since which they are all healthy.
    offers: BTreeMap<Kind, (Vec<SessionId>, Duration)>,
    /// The time at which the plan first saw each event.
    seen: BTreeMap<Event, Duration>,
    quarantine: Quarantine,
    backoff: Backoff,
    late: BTreeSet<SessionId>,
    verdicts: Verdicts,
    wakes_at: Option<Duration>,
    expects_sessions: bool,
}

/// An event from which a wait counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Joined(SessionId),
    Leaves(SessionId),
    /// Shards were created at this index.
    Declared(u64),
    /// Shards that were created at this index lack a holder, and only starting nodes offer them.
    Vacant(u64),
}

impl Plan {
    /// Returns the next assignments and moves. Call it again when they are decided, and at
    /// [`wakes_at`](Self::wakes_at). Only `responsive` sessions get new grants.
    pub fn step(
        &mut self,
        now: Duration,
        table: &Grants,
        responsive: &BTreeSet<SessionId>,
    ) -> Vec<Command> {
        let verdicts = self.verdicts.clone();
        let (mut draft, mut pools) = Draft::new(table, responsive, &self.late, &verdicts);
        self.observe(now, table, responsive, &pools);
        let leaving: BTreeSet<_> = (table.sessions().iter())
            .filter(|(id, it)| it.is_leaving && !self.waits(now, Event::Leaves(**id), FAREWELL))
            .map(|(id, _)| *id)
            .collect();
        for pool in &mut pools {
            if !self.gathers(now, table, pool) {
                draft.place(pool, &leaving, |key| self.backoff.delays(now, key));
            }
        }
        for pool in pools.iter_mut().filter(|pool| pool.is_balanced_by_moves()) {
            let (kind, (_, since)) = (pool.kind, &self.offers[pool.kind]);
            if now.saturating_sub(*since) >= CALM && !table.is_balancing_paused() {
                draft.rebalance(pool, |node| !self.quarantine.excludes(now, kind, node));
            }
        }
        draft.commands
    }

    /// Records whether the leader hears nodes that have no session, as it does after an outage.
    pub fn expect_sessions(&mut self, expects: bool) {
        self.expects_sessions = expects;
    }

    /// Records the sessions whose applications are late. They get only the rows that no other session can take.
    pub fn set_late(&mut self, late: BTreeSet<SessionId>) {
        self.late = late;
    }

    /// Returns the end of the first short wait that has held back a command in the last step.
    #[must_use]
    pub fn wakes_at(&self) -> Option<Duration> {
        self.wakes_at
    }

    /// Records the changes since the last step, and forgets what has left the table.
    fn observe(
        &mut self,
        now: Duration,
        table: &Grants,
        responsive: &BTreeSet<SessionId>,
        pools: &[Pool<'_>],
    ) {
        let mut events = Vec::new();
        for (id, session) in table.sessions() {
            events.extend(session.is_leaving.then_some(Event::Leaves(*id)));
            // The age of what happened before this leader epoch is unknown.
            let joins = id.0 > table.reign() && !session.is_leaving;
            events.extend(joins.then_some(Event::Joined(*id)));
        }
        let mut offers = BTreeMap::new();
        for pool in pools.iter().filter(|pool| pool.is_balanced_by_moves()) {
            let is_new = matches!(pool.kind, Kind::Entities(..)) && pool.created() > table.reign();
            events.extend(is_new.then_some(Event::Declared(pool.created())));
            pool.failures().for_each(|node| self.quarantine.add(now, pool.kind, node));
            let offering = table
                .sessions()
                .iter()
                .filter(|(id, it)| it.kinds.contains(pool.kind) && !pool.withdrawn.contains(id));
            let is_healthy =
                offering.clone().all(|(id, it)| responsive.contains(id) && !it.is_leaving);
            let sessions: Vec<_> = offering.map(|(id, _)| *id).filter(|_| is_healthy).collect();
            let known = self.offers.get(pool.kind).filter(|it| is_healthy && it.0 == sessions);
            offers.insert(pool.kind.clone(), (sessions, known.map_or(now, |(_, since)| *since)));
        }
        let before = std::mem::take(&mut self.seen);
        let dated = |event| (event, before.get(&event).copied().unwrap_or(now));
        (self.seen, self.offers) = (events.into_iter().map(dated).collect(), offers);
        for pool in pools.iter().filter(|pool| matches!(pool.kind, Kind::Entities(..))) {
            if pool.is_vacant_among(|id| self.is_starting(now, id)) {
                self.seen.extend([dated(Event::Vacant(pool.created()))]);
            }
        }
        self.quarantine.forget(now);
        self.backoff.observe(now, table, &self.late);
        self.wakes_at = None;
    }

    /// Returns whether shards wait for a starting node that may offer them, too. Otherwise the
    /// first node would get all of them, and most would soon move.
    fn gathers(&mut self, now: Duration, table: &Grants, pool: &Pool<'_>) -> bool {
        let mut sessions = table.sessions().keys();
        let may_offer = sessions.any(|id| self.is_starting(now, *id) && !pool.has_candidate(*id));
        let (declared, vacant) = (Event::Declared(pool.created()), Event::Vacant(pool.created()));
        (may_offer && pool.is_unplaced() && self.waits(now, declared, GATHERING))
            || ((may_offer || self.expects_sessions) && self.waits(now, vacant, GATHERING))
    }

    fn is_starting(&self, now: Duration, id: SessionId) -> bool {
        self.seen.get(&Event::Joined(id)).is_some_and(|at| now.saturating_sub(*at) < STARTING)
    }

    /// Returns whether less than `time` has passed since an event, and then wakes at its end.
    fn waits(&mut self, now: Duration, event: Event, time: Duration) -> bool {
        let end = self.seen.get(&event).map(|at| *at + time).filter(|end| now < *end);
        self.wakes_at = self.wakes_at.into_iter().chain(end).min();
        end.is_some()
    }
}

/// Lets a plan move rows away from the sessions that give way, and avoid moves over missing links.
pub(crate) fn set_verdicts(plan: &mut Plan, verdicts: &Verdicts) {
    plan.verdicts.clone_from(verdicts);
}

#[cfg(test)]
mod tests;
