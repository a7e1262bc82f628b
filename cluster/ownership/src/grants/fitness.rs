//! The leader's choice of the nodes that give way, because they cannot serve what others can.
//!
//! A wrong choice costs moves, and is never unsafe. `docs/internals/failover.md` has the argument.

mod checks;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::checks::Checks;
use crate::grants::command::Command;
use crate::grants::row::{Kind, Row, SessionId};
use crate::grants::table::Grants;

/// Minimum time for which a defect must last. Nodes notice the end of a common outage at different times.
const LASTING_MIN: Duration = Duration::from_secs(5);

/// Age from which a report shows nothing about the present. A node sends one each second.
const STALE: Duration = Duration::from_millis(2500);

/// A reason why a node cannot serve. Its variant is identified by position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Defect {
    /// The node has no link with the node of this session.
    Link(SessionId),
    /// The node cannot write to the store of the shards that were [created](Row::created) at this index. A number with
    /// the highest bit is the identity of a store instead, and names no shards.
    Store(u64),
}

/// A node's report to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Condition {
    /// The node's session.
    pub(crate) session: SessionId,
    /// The node's stores, as [`Defect::Store`] names them. True for one that has just passed its check.
    pub(crate) stores: BTreeMap<u64, bool>,
    /// The defects that the node observes now.
    pub(crate) defects: BTreeSet<Defect>,
    /// The defects for which the node gives way. A new leader continues from them.
    pub(crate) verdict: BTreeSet<Defect>,
}

/// The reports of all nodes during one leader epoch.
#[derive(Debug)]
pub(crate) struct Fitness {
    /// The time for which a defect must last. It must be absent for twice as long before it is forgotten.
    lasting: Duration,
    reports: BTreeMap<SessionId, Report>,
}

#[derive(Debug)]
struct Report {
    at: Duration,
    stores: BTreeMap<u64, Checks>,
    streaks: BTreeMap<Defect, Streak>,
    gives_way: bool,
}

/// The successive reports of one defect.
#[derive(Clone, Copy, Debug)]
enum Streak {
    /// The defect has counted in all reports since this time.
    Begun(Duration),
    /// The defect has lasted, and was last observed at this time.
    Lasting(Duration),
}

/// The result of a step of the [`Fitness`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdicts {
    /// The sessions that give way, and their reasons.
    giving_way: BTreeMap<SessionId, BTreeSet<Defect>>,
    /// The missing links of each session, also those that have not lasted yet.
    unlinked: BTreeMap<SessionId, BTreeSet<SessionId>>,
}

impl Fitness {
    /// Begins a leader epoch. A defect that is shorter than the leader's lease moves nothing.
    #[must_use]
    pub(crate) fn new(lease: Duration) -> Self {
        Self { lasting: lease.max(LASTING_MIN), reports: BTreeMap::new() }
    }

    /// Records a report. A defect begins to last only while it counts, and then goes on while its node observes it.
    pub(crate) fn hear(
        &mut self,
        now: Duration,
        table: &Grants,
        responsive: &BTreeSet<SessionId>,
        condition: Condition,
    ) {
        let Condition { session, stores, defects, verdict } = condition;
        let counts = |defect: &Defect| match *defect {
            Defect::Link(peer) => {
                let ends = [session, peer];
                ends.iter().all(|id| responsive.contains(id))
                    && ends.iter().any(|id| kinds(*id, table).next().is_some())
            }
            Defect::Store(kind) => self.witnesses(now, session, kind).next().is_some(),
        };
        let counting: BTreeSet<_> = defects.iter().copied().filter(counts).collect();
        let stores = self.checks(now, session, stores, &defects);
        let report = self.reports.entry(session).or_insert_with(|| Report {
            at: now,
            stores: BTreeMap::new(),
            streaks: verdict.iter().map(|it| (*it, Streak::Lasting(now))).collect(),
            gives_way: !verdict.is_empty(),
        });
        let follows_gap = !report.is_fresh(now);
        (report.at, report.stores) = (now, stores);
        report.streaks.retain(|defect, streak| match streak {
            Streak::Begun(_) => !follows_gap && counting.contains(defect),
            Streak::Lasting(last) => {
                if follows_gap || defects.contains(defect) {
                    *last = now;
                }
                now < *last + 2 * self.lasting
            }
        });
        for defect in counting {
            let streak = report.streaks.entry(defect).or_insert(Streak::Begun(now));
            if matches!(*streak, Streak::Begun(first) if now >= first + self.lasting) {
                *streak = Streak::Lasting(now);
            }
        }
        for (kind, checks) in &report.stores {
            if checks.flaps() {
                report.streaks.insert(Defect::Store(*kind), Streak::Lasting(now));
            }
        }
    }

    /// Returns the checks of a store by the other sessions for which it works now.
    fn witnesses(
        &self,
        now: Duration,
        session: SessionId,
        kind: u64,
    ) -> impl Iterator<Item = &Checks> {
        let others =
            self.reports.iter().filter(move |(id, it)| **id != session && it.is_fresh(now));
        others.filter_map(move |(_, it)| it.stores.get(&kind)).filter(|it| it.works())
    }

    /// Returns the checks of a session's stores, with those of a new report.
    fn checks(
        &self,
        now: Duration,
        session: SessionId,
        stores: BTreeMap<u64, bool>,
        defects: &BTreeSet<Defect>,
    ) -> BTreeMap<u64, Checks> {
        let last = self.reports.get(&session).filter(|it| it.is_fresh(now));
        let of_store = |(kind, works)| {
            let Some(mut checks) = last.and_then(|it| it.stores.get(&kind)).copied() else {
                return (kind, Checks::new(now, works, self.lasting));
            };
            if works {
                checks.pass(now);
            } else if defects.contains(&Defect::Store(kind))
                && self.witnesses(now, session, kind).any(Checks::is_steady)
            {
                checks.fail_alone(now);
            } else {
                checks.fail(now);
            }
            (kind, checks)
        };
        stores.into_iter().map(of_store).collect()
    }

    /// Takes the sessions in the order of their ranks. Each one stays, unless one that stays is the other end of its
    /// missing link, or has the store that it lacks. The first one therefore always stays.
    pub(crate) fn step(&mut self, table: &Grants) -> Verdicts {
        self.forget(table);
        let mut verdicts = Verdicts { unlinked: self.missing_links(), ..Verdicts::default() };
        if self.reports.values().any(|it| it.lasting().next().is_some()) {
            let sessions = table.sessions().iter().filter(|(_, it)| !it.is_leaving);
            let mut sessions: Vec<_> = sessions.map(|(id, _)| *id).collect();
            sessions.sort_by_cached_key(|id| self.rank(*id, table, &verdicts));
            let mut staying = Vec::new();
            for id in sessions {
                let defects = self.defects(id, &staying);
                if defects.is_empty() {
                    staying.push(id);
                } else {
                    verdicts.giving_way.insert(id, defects);
                }
            }
        }
        for (id, report) in &mut self.reports {
            report.gives_way = verdicts.giving_way.contains_key(id);
        }
        verdicts
    }

    /// Forgets the sessions that have ended.
    fn forget(&mut self, table: &Grants) {
        let is_open = |id: &SessionId| table.sessions().contains_key(id);
        self.reports.retain(|id, _| is_open(id));
        for report in self.reports.values_mut() {
            report.streaks.retain(|it, _| !matches!(it, Defect::Link(peer) if !is_open(peer)));
        }
    }

    /// Returns both directions of each link that one of its ends misses.
    fn missing_links(&self) -> BTreeMap<SessionId, BTreeSet<SessionId>> {
        let mut unlinked = BTreeMap::<_, BTreeSet<_>>::new();
        for (id, report) in &self.reports {
            for defect in report.streaks.keys() {
                if let Defect::Link(peer) = defect {
                    unlinked.entry(*id).or_default().insert(*peer);
                    unlinked.entry(*peer).or_default().insert(*id);
                }
            }
        }
        unlinked
    }

    /// Returns the rank of a session. Of two ends of a link, the one with the higher rank gives way.
    fn rank(&self, id: SessionId, table: &Grants, verdicts: &Verdicts) -> impl Ord + use<> {
        // A node without reports has noticed no defect.
        self.reports.get(&id).map(|report| {
            let lacks_store = report.lasting().any(|it| matches!(it, Defect::Store(_)));
            let missing_links = verdicts.unlinked.get(&id).map_or(0, BTreeSet::len);
            let is_replaceable = missing_links > 0 && is_replaceable(id, table);
            (lacks_store, report.gives_way, missing_links, is_replaceable, id)
        })
    }

    /// Returns the lasting defects of a session that the `staying` ones can make up for.
    fn defects(&self, id: SessionId, staying: &[SessionId]) -> BTreeSet<Defect> {
        let Some(report) = self.reports.get(&id) else { return BTreeSet::new() };
        let has_store = |other: &SessionId, kind| {
            self.reports.get(other).is_none_or(|it| {
                it.stores.contains_key(&kind) && !it.has_lasting(Defect::Store(kind))
            })
        };
        let own = report.lasting().filter(|defect| match defect {
            Defect::Link(peer) => staying.contains(peer),
            Defect::Store(kind) => staying.iter().any(|other| has_store(other, *kind)),
        });
        let misses_it = |peer: &&SessionId| {
            self.reports.get(peer).is_some_and(|it| it.has_lasting(Defect::Link(id)))
        };
        own.chain(staying.iter().filter(misses_it).map(|peer| Defect::Link(*peer))).collect()
    }
}

impl Report {
    fn is_fresh(&self, now: Duration) -> bool {
        now < self.at + STALE
    }

    fn lasting(&self) -> impl Iterator<Item = Defect> {
        self.streaks.keys().copied().filter(|it| self.has_lasting(*it))
    }

    fn has_lasting(&self, defect: Defect) -> bool {
        matches!(self.streaks.get(&defect), Some(Streak::Lasting(_)))
    }
}

impl Verdicts {
    /// Returns the defects for which a session gives way. Empty for one that stays.
    #[must_use]
    pub(crate) fn of(&self, session: SessionId) -> BTreeSet<Defect> {
        self.giving_way.get(&session).cloned().unwrap_or_default()
    }

    /// Returns the commands that end the revocable grants of sessions without their store. A move would first wait for
    /// commits that cannot succeed.
    #[must_use]
    pub(crate) fn revocations(
        &self,
        table: &Grants,
        responsive: &BTreeSet<SessionId>,
    ) -> Vec<Command> {
        let mut takers = responsive.clone();
        takers.retain(|id| !self.giving_way.contains_key(id));
        let of_session = |(id, defects): (&SessionId, &BTreeSet<Defect>)| {
            let lacks_store = |key| defects.contains(&Defect::Store(table.rows()[&key].created));
            let mut ends = table.revocations(&[*id].into(), &takers);
            ends.retain(|it| matches!(it, Command::Ended { key, .. } if lacks_store(key.clone())));
            ends
        };
        self.giving_way.iter().flat_map(of_session).collect()
    }

    /// Returns whether a session should not hold a row.
    pub(crate) fn excludes(&self, session: SessionId, row: &Row) -> bool {
        self.giving_way.get(&session).into_iter().flatten().any(|defect| match defect {
            Defect::Link(_) => true,
            Defect::Store(kind) => *kind == row.created,
        })
    }

    pub(crate) fn are_linked(&self, one: SessionId, other: SessionId) -> bool {
        self.unlinked.get(&one).is_none_or(|peers| !peers.contains(&other))
    }
}

/// Returns whether other sessions offer each kind of a session.
fn is_replaceable(id: SessionId, table: &Grants) -> bool {
    let others = || table.sessions().iter().filter(|(other, _)| **other != id);
    let is_shared = |kind: &Kind| others().any(|(_, it)| it.kinds.contains(kind));
    kinds(id, table).all(is_shared)
}

/// Returns the kinds that a session offers. Two nodes without any need no link, and may be unable to have one.
fn kinds(id: SessionId, table: &Grants) -> impl Iterator<Item = &Kind> {
    table.sessions().get(&id).into_iter().flat_map(|it| &it.kinds)
}

#[cfg(test)]
mod tests;
