//! The subscriptions of other nodes, and the count of the publications for each.
//!
//! An entry outlives its link and keeps counting, so that the peer learns what it has missed when it
//! returns. The end of a link changes no entry: a sweep removes the outdated ones in small steps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use tokio::time::Instant;

use super::announcer::Subscribed;
use super::{Pace, TOPICS_MOST};
use crate::lane::Tally;
use crate::protocol::{NodeName, ReplicaError, Topic};

/// The time for which the entries of a peer without a link keep counting.
const RETENTION: Duration = Duration::from_secs(600);

/// Maximum number of entries of one peer, including outdated ones.
const ENTRIES_MAX: usize = 2 * TOPICS_MOST;

/// The subscriptions of other nodes.
#[derive(Default)]
pub(crate) struct Audience {
    topics: BTreeMap<Topic, Vec<Entry>>,
    peers: BTreeMap<NodeName, Remote>,
    /// The number of the latest link, and of the latest series.
    links: u64,
    series: u32,
    needs_sweep: bool,
    /// The last topic that the running sweep has visited.
    swept: Option<Topic>,
}

#[derive(Default)]
struct Remote {
    /// The number of the link, if one is up.
    link: Option<u64>,
    /// Entries of earlier links than this one are outdated.
    valid_from: u64,
    expires: Option<Instant>,
    entries: usize,
    /// The topics on which the peer may not know of a gap.
    owed: BTreeSet<Topic>,
}

struct Entry {
    node: NodeName,
    /// The last link over which the subscription was announced.
    link: u64,
    waits: bool,
    schema: u32,
    tally: Tally,
    /// The number of publications for the subscription, whether they were sent or not.
    addressed: u64,
    /// The number of those that were not sent over this link, and are not reported yet.
    skipped: u64,
}

/// The counts that a publication or a notice carries to one node.
#[derive(Clone, Copy)]
pub(crate) struct Counts {
    link: u64,
    pub(crate) tally: Tally,
    pub(crate) skipped: u64,
}

impl Audience {
    /// Creates an empty audience. `salt` distinguishes its series from those of an earlier process.
    pub(crate) fn new(salt: u32) -> Self {
        Self { series: salt, ..Self::default() }
    }

    pub(crate) fn link_up(&mut self, node: &NodeName) {
        self.peers.retain(|_, it| it.link.is_some() || it.entries > 0);
        self.links += 1;
        let peer = self.peers.entry(node.clone()).or_default();
        peer.link = Some(self.links);
        peer.expires = None;
    }

    pub(crate) fn link_down(&mut self, node: &NodeName, is_lost: bool, now: Instant) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.link = None;
            peer.expires = Some(if is_lost { now + RETENTION } else { now });
        }
    }

    /// Outdates the entries that a peer has not announced over its current link.
    pub(crate) fn complete(&mut self, node: &NodeName) {
        if let Some(peer) = self.peers.get_mut(node)
            && let Some(link) = peer.link.filter(|link| *link > peer.valid_from)
        {
            peer.valid_from = link;
            self.needs_sweep |= peer.entries > 0;
        }
    }

    /// Applies a change that a peer has announced. `None` ends its subscription.
    pub(crate) fn update(
        &mut self,
        node: &NodeName,
        topic: &Topic,
        subscribed: Option<Subscribed>,
    ) -> Result<(), ReplicaError> {
        let Some(peer) = self.peers.get_mut(node) else { return Ok(()) };
        let Some(link) = peer.link else { return Ok(()) };
        if peer.entries >= ENTRIES_MAX {
            return Err(ReplicaError::Full { entries_max: ENTRIES_MAX });
        }
        let entries = self.topics.entry(topic.clone()).or_insert_with(|| Vec::with_capacity(1));
        let found = entries.binary_search_by(|it| it.node.cmp(node));
        let Some(subscribed) = subscribed else {
            if let Ok(position) = found {
                entries.remove(position);
                peer.forget(topic);
            }
            if entries.is_empty() {
                self.topics.remove(topic);
            }
            return Ok(());
        };
        let mut new_entry = || {
            self.series = self.series.wrapping_add(1);
            Entry::new(node, link, self.series, subscribed)
        };
        let position = found.unwrap_or_else(|position| {
            entries.insert(position, new_entry());
            peer.entries += 1;
            position
        });
        let entry = &mut entries[position];
        if entry.link < peer.valid_from || entry.tally.subscription != subscribed.token {
            *entry = new_entry();
        } else if entry.link != link {
            entry.tally.base = entry.addressed;
            entry.link = link;
            entry.skipped = 0;
            peer.owed.extend((entry.addressed > 0).then(|| topic.clone()));
        }
        entry.schema = subscribed.schema;
        entry.waits = subscribed.waits;
        Ok(())
    }

    /// Returns the linked nodes that subscribe to a topic, or only those that expect `schema`.
    pub(crate) fn nodes(
        &self,
        topic: &Topic,
        schema: Option<u32>,
    ) -> impl Iterator<Item = &NodeName> {
        let entries = self.topics.get(topic).into_iter().flatten();
        let current = entries.filter(|it| it.is_current(&self.peers[&it.node]));
        current.filter(move |it| schema.is_none_or(|schema| it.schema == schema)).map(|it| &it.node)
    }

    /// Returns the topics that have entries, in order.
    pub(crate) fn topics(&self, from: Bound<&Topic>) -> impl Iterator<Item = &Topic> {
        self.topics.range::<Topic, _>((from, Bound::Unbounded)).map(|(topic, _)| topic)
    }

    /// Returns whether a node's subscribers make publishers wait.
    pub(crate) fn pace(&self, node: &NodeName, topic: &Topic) -> Pace {
        let waits =
            self.topics.get(topic).into_iter().flatten().any(|it| it.node == *node && it.waits);
        if waits { Pace::Waits } else { Pace::Drops }
    }

    /// Counts a publication for each subscription. Calls `visit` for each linked node, without counts
    /// if it expects another schema.
    pub(crate) fn address(
        &mut self,
        topic: &Topic,
        schema: u32,
        mut visit: impl FnMut(&NodeName, Option<Counts>),
    ) {
        for entry in self.topics.get_mut(topic).into_iter().flatten() {
            entry.addressed += 1;
            let Some(peer) = self.peers.get_mut(&entry.node).filter(|it| entry.is_current(it))
            else {
                continue;
            };
            let counts = (entry.schema == schema).then(|| entry.take_counts());
            if counts.is_none() {
                entry.skip(1, topic, peer);
            }
            visit(&entry.node, counts);
        }
    }

    /// Takes back counts that were not sent. If the link has ended, the next one reports them by its base.
    pub(crate) fn give_back(&mut self, node: &NodeName, topic: &Topic, counts: Counts) {
        let is_same = |it: &&mut Entry| it.link == counts.link && it.tally == counts.tally;
        if let Some(entry) = self.topics.get_mut(topic).into_iter().flatten().find(is_same)
            && let Some(peer) = self.peers.get_mut(node)
        {
            entry.skip(counts.skipped, topic, peer);
        }
    }

    /// Takes the next topic on which a peer may not know of a gap. It has no counts if the peer has
    /// not announced it over the current link.
    pub(crate) fn next_owed(&mut self, node: &NodeName) -> Option<(Topic, Option<Counts>)> {
        let peer = self.peers.get_mut(node)?;
        let topic = peer.owed.pop_first()?;
        let mut entries = self.topics.get_mut(&topic).into_iter().flatten();
        let counts = entries.find(|it| it.is_current(peer)).map(Entry::take_counts);
        Some((topic, counts))
    }

    /// Outdates the entries of peers that have been away for too long. Returns the next such time.
    pub(crate) fn expire(&mut self, now: Instant) -> Option<Instant> {
        for peer in self.peers.values_mut() {
            if peer.expires.take_if(|at| *at <= now).is_some() {
                peer.valid_from = self.links + 1;
                self.needs_sweep |= peer.entries > 0;
            }
        }
        self.peers.values().filter_map(|it| it.expires).min()
    }

    /// Removes the outdated entries of at most `max` topics. Returns whether more may be left.
    pub(crate) fn sweep(&mut self, max: usize) -> bool {
        let from = match self.swept.take() {
            Some(topic) => Bound::Excluded(topic),
            None if std::mem::take(&mut self.needs_sweep) => Bound::Unbounded,
            None => return false,
        };
        let last = self.topics(from.as_ref()).nth(max).cloned();
        self.swept = last;
        let to = self.swept.clone().map_or(Bound::Unbounded, Bound::Included);
        let emptied = self.topics.extract_if((from, to), |topic, entries| {
            entries.retain(|entry| {
                let peer = self.peers.get_mut(&entry.node).filter(|it| entry.link < it.valid_from);
                peer.map(|peer| peer.forget(topic)).is_none()
            });
            entries.is_empty()
        });
        emptied.for_each(drop);
        true
    }
}

impl Remote {
    fn forget(&mut self, topic: &Topic) {
        self.entries -= 1;
        self.owed.remove(topic);
    }
}

impl Entry {
    fn new(node: &NodeName, link: u64, series: u32, subscribed: Subscribed) -> Self {
        let Subscribed { token, schema, waits } = subscribed;
        let tally = Tally { subscription: token, series, base: 0, is_hurried: false };
        Self { node: node.clone(), link, waits, schema, tally, addressed: 0, skipped: 0 }
    }

    fn is_current(&self, peer: &Remote) -> bool {
        peer.link == Some(self.link)
    }

    fn take_counts(&mut self) -> Counts {
        Counts { link: self.link, tally: self.tally, skipped: std::mem::take(&mut self.skipped) }
    }

    fn skip(&mut self, count: u64, topic: &Topic, peer: &mut Remote) {
        self.skipped += count;
        peer.owed.insert(topic.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn announce(audience: &mut Audience, node: &NodeName, topics: u32) {
        audience.link_up(node);
        for token in 0..topics {
            let update = Some(Subscribed { token, schema: 1, waits: false });
            audience.update(node, &Topic::new(token.to_string()).unwrap(), update).unwrap();
        }
        audience.complete(node);
    }

    fn left_after_sweep(audience: &mut Audience, now: Instant) -> usize {
        audience.expire(now);
        while audience.sweep(7) {}
        audience.topics.len()
    }

    #[test]
    fn entries_are_freed_when_their_peer_returns_without_them_stays_away_or_leaves() {
        let (mut audience, node, now) = (Audience::new(0), "b".parse().unwrap(), Instant::now());
        announce(&mut audience, &node, 100);
        audience.link_down(&node, true, now);
        assert_eq!(left_after_sweep(&mut audience, now), 100);
        announce(&mut audience, &node, 40);
        assert_eq!(left_after_sweep(&mut audience, now + RETENTION), 40);
        audience.link_down(&node, true, now);
        assert_eq!(left_after_sweep(&mut audience, now + RETENTION), 0);
        announce(&mut audience, &node, 40);
        audience.link_down(&node, false, now);
        assert_eq!(left_after_sweep(&mut audience, now), 0);
        assert_eq!(audience.peers[&node].entries, 0);
    }
}
