//! The wait-for graph of a cluster, and the pure decisions on it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// The time after which each wait of a deadlock must be seen again. Reports are of different ages, so
/// they can show a cycle whose waits never existed together.
const CONFIRM_AFTER: Duration = Duration::from_secs(1);

/// The age up to which a report can fail a tell.
const FRESH_FOR: Duration = Duration::from_secs(1);

/// The maximum number of edges in the report of one node.
const EDGES_MAX: usize = 16_384;

/// A party that cannot go on until any one of some others does. Its encoding is a part of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Wait {
    pub(super) waiter: Party,
    pub(super) any_of: Vec<Party>,
    /// Present if the wait is a tell that the detector can fail.
    pub(super) rank: Option<Rank>,
    /// True if the tell has failed. It only shows that the next one would close a cycle, too.
    pub(super) has_failed: bool,
}

/// A vertex of the graph. Nodes are named by the hashes of their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Party {
    Actor {
        node: u64,
        id: u64,
    },
    Entity(u64),
    /// The room on a link for a small message to one actor.
    Share {
        from: u64,
        to: u64,
        actor: u64,
    },
    /// The credit of a link's data lane, or of its bulk lane.
    Credit {
        from: u64,
        to: u64,
        is_bulk: bool,
    },
    /// The room in the queue of an entity.
    Queue(u64),
}

/// The position of a tell among all of the cluster. Later tells rank higher, as far as the clocks agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Rank {
    pub(super) micros: u64,
    pub(super) node: u64,
    pub(super) number: u64,
}

/// The waits that seem endless, each with the time since which it does.
#[derive(Default)]
pub(super) struct Suspects(BTreeMap<Wait, Instant>);

impl Wait {
    /// Creates a wait that the detector cannot end.
    pub(super) fn new(waiter: Party, any_of: Vec<Party>) -> Self {
        Self { waiter, any_of, rank: None, has_failed: false }
    }
}

impl Suspects {
    /// Returns the tells among `own` that close a confirmed cycle, and the failed ones that would still close
    /// one. Each reported wait comes with the time of its report.
    pub(super) fn decide<'a>(
        &mut self,
        own: &'a [Wait],
        reported: impl Iterator<Item = (&'a Wait, Instant)>,
        now: Instant,
    ) -> Vec<Rank> {
        let seen: BTreeMap<_, _> = reported.chain(own.iter().map(|it| (it, now))).collect();
        let is_fresh = |wait: &&Wait| now <= seen[*wait] + FRESH_FOR;
        let mut waits = endless(seen.keys().copied().filter(|it| !it.has_failed).collect());
        self.0 = waits.iter().map(|&it| (it.clone(), *self.0.get(it).unwrap_or(&now))).collect();
        waits.retain(|it| is_fresh(it) && seen[it] >= self.0[*it] + CONFIRM_AFTER);
        let mut ranks = closing(waits, own);
        let failed: Vec<_> = own.iter().filter(|it| it.has_failed).cloned().collect();
        if !failed.is_empty() {
            ranks.extend(closing(seen.keys().copied().filter(is_fresh).collect(), &failed));
        }
        ranks
    }
}

/// Removes each wait that ends if all parties without a wait go on.
fn endless(mut waits: BTreeSet<&Wait>) -> BTreeSet<&Wait> {
    let mut counts = BTreeMap::<Party, usize>::new();
    let mut waits_for = BTreeMap::<Party, Vec<&Wait>>::new();
    for wait in &waits {
        *counts.entry(wait.waiter).or_default() += 1;
        for party in &wait.any_of {
            waits_for.entry(*party).or_default().push(wait);
        }
    }
    let mut free: Vec<_> =
        waits_for.keys().copied().filter(|it| !counts.contains_key(it)).collect();
    while let Some(party) = free.pop() {
        for wait in waits_for.remove(&party).into_iter().flatten().filter(|it| waits.remove(it)) {
            let count = counts.entry(wait.waiter).or_default();
            *count -= 1;
            if *count == 0 {
                free.push(wait.waiter);
            }
        }
    }
    waits
}

/// Returns the tells among `own` that rank highest in an endless cycle. All nodes agree on them.
fn closing(waits: BTreeSet<&Wait>, own: &[Wait]) -> Vec<Rank> {
    let endless = endless(waits);
    let mut by_waiter = BTreeMap::<Party, Vec<&Wait>>::new();
    for wait in &endless {
        by_waiter.entry(wait.waiter).or_default().push(wait);
    }
    let mut by_start = BTreeMap::<Party, Vec<&Wait>>::new();
    for tell in own.iter().filter(|it| it.rank.is_some() && endless.contains(it)) {
        // Thousands of shares can wait for one credit. One search serves them all.
        let start = match by_waiter[&tell.any_of[0]][..] {
            [Wait { any_of, rank: None, .. }] if any_of.len() == 1 => any_of[0],
            _ => tell.any_of[0],
        };
        by_start.entry(start).or_default().push(tell);
    }
    let mut closing = Vec::new();
    for (start, tells) in by_start {
        let reached = reach(&by_waiter, start);
        let closes = |it: &&Wait| reached.get(&it.waiter).is_some_and(|highest| *highest < it.rank);
        closing.extend(tells.into_iter().filter(closes).filter_map(|it| it.rank));
    }
    closing
}

/// Returns the parties to which waits lead from `start`, each with the highest rank on its lowest path.
fn reach(by_waiter: &BTreeMap<Party, Vec<&Wait>>, start: Party) -> BTreeMap<Party, Option<Rank>> {
    let mut reached = BTreeMap::new();
    let mut open = BinaryHeap::from([Reverse((None, start))]);
    while let Some(Reverse((highest, party))) = open.pop() {
        if reached.contains_key(&party) {
            continue;
        }
        reached.insert(party, highest);
        for wait in by_waiter.get(&party).into_iter().flatten() {
            open.extend(wait.any_of.iter().map(|next| Reverse((wait.rank.max(highest), *next))));
        }
    }
    reached
}

/// Returns the waits of a node that are worth a report. A party for which nothing waits is in no cycle,
/// so one of its kind is enough to show that a receiver is awaited.
pub(super) fn relevant<'a>(own: Vec<Wait>, reported: impl Iterator<Item = &'a Wait>) -> Vec<Wait> {
    let mut awaited: BTreeSet<_> = reported.flat_map(|it| &it.any_of).copied().collect();
    awaited.extend(own.iter().flat_map(|it| &it.any_of));
    let (mut waits, others): (Vec<_>, Vec<_>) =
        own.into_iter().partition(|it| awaited.contains(&it.waiter));
    let mut shown = BTreeSet::new();
    waits.extend(others.into_iter().filter(|it| shown.insert(it.any_of.clone())));
    limit(&mut waits);
    waits
}

/// Cuts a report to its maximum size. A missing wait can hide a cycle, but never shows one.
pub(super) fn limit(waits: &mut Vec<Wait>) {
    let mut edges = 0;
    waits.retain(|wait| {
        edges += wait.any_of.len();
        !wait.any_of.is_empty() && edges <= EDGES_MAX
    });
}

#[cfg(test)]
mod tests;
