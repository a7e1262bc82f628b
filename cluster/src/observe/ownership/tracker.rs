//! The memory between two samples of an ownership: what has changed, and since when.

use std::collections::BTreeMap;

use super::OwnershipReading;
use crate::observe::rules::ownership as rules;
use crate::observe::schema::{Entities, Finding};

/// Time for which a node may be without a lease although it has a leader. A start needs less.
pub(super) const UNLEASED_MAX_MS: u64 = 5000;

/// Time for which a shard may be without a holder. A hand-over needs less.
pub(super) const UNHELD_MAX_MS: u64 = 5000;

/// Time for which balancing may be paused without a finding. Planned work needs less.
pub(super) const PAUSED_MAX_MS: u64 = 15 * 60_000;

/// Time for which losses and evictions are reported after the last one.
pub(super) const SHOWN_FOR_MS: u64 = 5 * 60_000;

/// The recent past of an ownership.
#[derive(Default)]
pub(crate) struct Tracker {
    last: Sample,
    /// The mean time of the syncs in the last sample that had some.
    pub(super) sync_ms: Option<f64>,
    unleased_since_ms: Option<u64>,
    paused_since_ms: Option<u64>,
    /// The time since which each shard has had no holder, by its type and its number.
    unheld_since_ms: BTreeMap<(String, u16), u64>,
    /// The lost states, the lost messages, the evictions and the drops of each type.
    bursts: BTreeMap<String, [Burst; 4]>,
}

/// A reading, and the events that the readings up to it have shown.
#[derive(Clone, Default)]
pub(super) struct Sample {
    pub(super) reading: OwnershipReading,
    pub(super) leases_lost: u64,
    pub(super) leader_changes: u64,
    /// The last leader that the node has reached.
    leader: Option<(String, u64)>,
}

/// The growth of a total since it last stood still for [`SHOWN_FOR_MS`].
#[derive(Default)]
struct Burst {
    total: u64,
    growth: u64,
    rose_ms: u64,
}

impl Tracker {
    pub(super) fn last(&self) -> &Sample {
        &self.last
    }

    /// Takes a sample, and returns the one before it.
    pub(super) fn sample(&mut self, now_ms: u64, reading: OwnershipReading) -> Sample {
        let since = |holds: bool, since: Option<u64>| holds.then(|| since.unwrap_or(now_ms));
        let is_unleased = reading.lease.is_none() && !reading.is_leaving;
        self.unleased_since_ms =
            since(is_unleased && reading.leader.is_some(), self.unleased_since_ms);
        self.paused_since_ms = since(reading.is_balancing_paused, self.paused_since_ms);
        let before = std::mem::take(&mut self.unheld_since_ms);
        // Without a lease, the node's table may be outdated.
        for shard in reading.unheld.iter().filter(|_| reading.lease.is_some()) {
            self.unheld_since_ms.insert(shard.clone(), *before.get(shard).unwrap_or(&now_ms));
        }
        for it in &reading.entities {
            let totals = [it.lost_states, it.lost_messages, it.evicted, it.dropped];
            let bursts = self.bursts.entry(it.name.clone()).or_default();
            for (burst, total) in bursts.iter_mut().zip(totals) {
                burst.sample(now_ms, total);
            }
        }

        let last = &self.last;
        let (before, after) =
            (last.reading.journal.unwrap_or_default(), reading.journal.unwrap_or_default());
        if after.syncs > before.syncs {
            let time = after.sync_time.saturating_sub(before.sync_time);
            self.sync_ms = Some(time.as_secs_f64() * 1e3 / (after.syncs - before.syncs) as f64);
        }
        let has_lost_lease = last.reading.lease.is_some()
            && last.reading.lease != reading.lease
            && !reading.is_leaving;
        let leader = reading.leader.clone().or_else(|| last.leader.clone());
        let sample = Sample {
            leases_lost: last.leases_lost + u64::from(has_lost_lease),
            leader_changes: last.leader_changes
                + u64::from(last.leader.is_some() && last.leader != leader),
            leader,
            reading,
        };
        std::mem::replace(&mut self.last, sample)
    }

    /// Applies the rules to the last sample. Only the leader speaks for the whole cluster.
    pub(super) fn findings(&self, me: &str, now_ms: u64) -> Vec<Finding> {
        let (reading, mut findings) = (&self.last.reading, Vec::new());
        let lasted =
            |since: Option<u64>, max| since.map(|since| now_ms - since).filter(|ms| *ms >= max);
        findings.extend(rules::second_quorum(me, reading));
        if let (Some(ms), Some((leader, _))) =
            (lasted(self.unleased_since_ms, UNLEASED_MAX_MS), &reading.leader)
        {
            findings.push(rules::no_lease(me, leader, ms));
        }
        if reading.is_led_by(me) {
            findings.extend(reading.voters.iter().filter_map(|it| rules::voter_missing(me, it)));
            findings.extend(rules::quorum_at_risk(me, reading));
            findings.extend(
                lasted(self.paused_since_ms, PAUSED_MAX_MS)
                    .map(|ms| rules::balancing_paused(me, ms)),
            );
        }
        findings.extend(reading.entities.iter().filter_map(|it| self.unheld(me, it, now_ms)));
        findings.extend(reading.entities.iter().flat_map(|it| self.findings_on(it, now_ms)));
        findings
    }

    fn unheld(&self, me: &str, entities: &Entities, now_ms: u64) -> Option<Finding> {
        let shards = self.unheld_since_ms.iter().filter(|((name, _), _)| *name == entities.name);
        let times = shards.map(|(_, since)| now_ms - since).filter(|ms| *ms >= UNHELD_MAX_MS);
        let longest = times.clone().max()?;
        Some(rules::no_holder(me, &entities.name, times.count() as u64, longest))
    }

    fn findings_on(&self, entities: &Entities, now_ms: u64) -> impl Iterator<Item = Finding> {
        let bursts = self.bursts.get(&entities.name);
        let [states, messages, evicted, dropped] =
            bursts.map_or([0; 4], |all| all.each_ref().map(|it| it.growth(now_ms)));
        let findings = [
            rules::entity_queue(entities),
            rules::move_lost(entities, states, messages),
            rules::entities_evicted(entities, evicted),
            rules::entities_dropped(entities, dropped),
        ];
        findings.into_iter().flatten()
    }
}

impl Burst {
    fn sample(&mut self, now_ms: u64, total: u64) {
        if total > self.total {
            (self.growth, self.rose_ms) = (self.growth(now_ms) + (total - self.total), now_ms);
        }
        self.total = total;
    }

    fn growth(&self, now_ms: u64) -> u64 {
        if now_ms - self.rose_ms < SHOWN_FOR_MS { self.growth } else { 0 }
    }
}
