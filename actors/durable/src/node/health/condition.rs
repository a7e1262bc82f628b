//! The facts that a node keeps about its kinds and its store, and their reading at one moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::inspect::durable::{KindReading, Lag, Reading};

use super::failing::Failing;
use crate::data::limits::millis;
use crate::store::Backlog;

/// The number of times in a row that another process claims a shard before the shard counts as contested.
/// A failover or a restore causes one such claim.
const CLAIMS_MIN: u32 = 3;

/// The time after which such a row ends.
const CLAIMS_GAP: Duration = Duration::from_secs(60);

/// The time for which a loss of commits is shown.
const LOSS_SHOWN: Duration = Duration::from_secs(15 * 60);

/// The time beyond that for a turn in which the next attempt of a failed message is expected.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(30);

/// Maximum number of kinds that are kept of a survey.
const KINDS_MAX: usize = 1000;

/// The result of a survey: the mail of each kind, and each projection and paused key with its kind.
pub(super) type Survey = (Vec<Backlog>, Vec<(String, Lag)>, Vec<(String, Arc<str>)>);

#[derive(Default)]
pub(crate) struct Conditions {
    /// The kinds that were started on this node.
    pub(super) kinds: BTreeMap<&'static str, Kind>,
    /// The time and the result of the last survey that has succeeded.
    survey: Option<(Instant, BTreeMap<String, Surveyed>)>,
    /// The failure of the surveys since then.
    outage: Option<Outage>,
}

/// The condition of a kind on this node.
#[derive(Default)]
pub(super) struct Kind {
    /// The number of workers. A cancelled one can briefly outlive the start of the next.
    pub(super) workers: usize,
    pub(super) turn_within: Duration,
    pub(super) outage: Option<Outage>,
    pub(super) failing: Failing,
    /// The last time at which another process claimed each shard, and how often it did so in a row.
    claims: BTreeMap<u8, (Instant, u32)>,
    /// The last time at which the database went back, and the commits that it lost.
    loss: Option<(Instant, u64)>,
}

#[derive(Clone)]
pub(super) struct Outage {
    pub(super) since: Instant,
    pub(super) cause: String,
}

/// The stored mail of a kind that needs attention, and its projections.
#[derive(Default)]
struct Surveyed {
    dead: u64,
    late_ms: u64,
    projections: Vec<Lag>,
    paused: Vec<Arc<str>>,
}

impl Kind {
    pub(super) fn fenced(&mut self, shard: u8, now: Instant) {
        let before = self.claims.get(&shard).filter(|(last, _)| now - *last < CLAIMS_GAP);
        self.claims.insert(shard, (now, before.map_or(1, |(_, times)| times.saturating_add(1))));
    }

    pub(super) fn went_back(&mut self, commits: u64, now: Instant) {
        self.loss = Some((now, self.lost_commits(now).saturating_add(commits)));
    }

    fn lost_commits(&self, now: Instant) -> u64 {
        self.loss.filter(|(at, _)| now - *at < LOSS_SHOWN).map_or(0, |(_, commits)| commits)
    }

    fn contested(&self, now: Instant) -> u64 {
        let recent = self.claims.values().filter(|(last, _)| now - *last < CLAIMS_GAP);
        recent.filter(|(_, times)| *times >= CLAIMS_MIN).count() as u64
    }
}

impl Conditions {
    /// Records the result of a survey that began at an instant, and at that time of the wall clock.
    pub(crate) fn surveyed(&mut self, began: Instant, wall: i64, result: Result<Survey, String>) {
        let mail = |Backlog { kind, dead, due_since }| {
            let late_ms = due_since.map_or(0, |since| wall.saturating_sub(since).max(0));
            (kind, Surveyed { dead, late_ms: late_ms.unsigned_abs(), ..Surveyed::default() })
        };
        match result {
            Ok((backlogs, lags, pauses)) => {
                for kind in self.kinds.values_mut() {
                    let within = millis(kind.turn_within.saturating_add(ATTEMPT_WITHIN));
                    kind.failing.expire(wall.saturating_sub(within));
                }
                let mut kinds = BTreeMap::from_iter(backlogs.into_iter().take(KINDS_MAX).map(mail));
                for (kind, lag) in lags {
                    kinds.entry(kind).or_default().projections.push(lag);
                }
                for (kind, key) in pauses {
                    kinds.entry(kind).or_default().paused.push(key);
                }
                (self.survey, self.outage) = (Some((began, kinds)), None);
            }
            Err(cause) => {
                let since = self.outage.as_ref().map_or(began, |it| it.since);
                self.outage = Some(Outage { since, cause });
            }
        }
    }

    /// Returns the reading at `now`. `shards` returns how many shards of a kind this node should hold.
    pub(crate) fn read(&self, now: Instant, shards: impl Fn(&'static str) -> u64) -> Reading {
        let ago = |at: Instant| millis(now - at).unsigned_abs();
        let mut kinds = BTreeMap::<&str, KindReading>::new();
        let mut outages = Vec::from_iter(&self.outage);
        for (name, kind) in &self.kinds {
            let (failing, failure) = kind.failing.read();
            let reading = KindReading {
                failing,
                failure,
                runs: kind.workers > 0,
                turn_within_ms: millis(kind.turn_within).unsigned_abs(),
                shards: shards(name),
                contested: kind.contested(now),
                lost_commits: kind.lost_commits(now),
                ..KindReading::default()
            };
            // A worker without shards makes no call, so it does not learn that its outage has ended.
            outages.extend(kind.outage.iter().filter(|_| reading.shards > 0));
            kinds.insert(name, reading);
        }
        for (name, surveyed) in self.survey.iter().flat_map(|(_, kinds)| kinds) {
            let kind = kinds.entry(name).or_default();
            (kind.dead, kind.late_ms) = (surveyed.dead, surveyed.late_ms);
            kind.paused.clone_from(&surveyed.paused);
            kind.projections.clone_from(&surveyed.projections);
        }
        let outage = outages.into_iter().min_by_key(|it| it.since);
        let named = |(name, kind): (&str, _)| KindReading { name: name.to_owned(), ..kind };
        Reading {
            outage: outage.map(|it| it.cause.clone()),
            outage_ms: outage.map_or(0, |it| ago(it.since)),
            surveyed_ms_ago: self.survey.as_ref().map(|(at, _)| ago(*at)),
            kinds: kinds.into_iter().map(named).collect(),
        }
    }
}
