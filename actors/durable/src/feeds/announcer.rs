//! The hints of a holder, which follow from the calls that the store has confirmed.
//!
//! A commit of unknown outcome is either repeated until it is confirmed, or followed by a claim. Both cause a hint.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::mark::id_of;
use super::monitor::bits;
use super::{Feeds, Subject, kind_topic};
use crate::engine::{Call, Reply};
use crate::feeds::hints::{EventId, Hint, HintTopics, NewEvents};
use crate::store::queues::Part;
use crate::store::{Commit, EventRow, shard_of};

/// The bounds of the events that a hint carries.
const HINT_EVENTS_MAX: usize = 64;
const HINT_BYTES_MAX: usize = 16 << 10;

/// Maximum number of actors whose last event a holder remembers.
const REMEMBERED_MAX: usize = 32_768;

const TICK_INTERVAL: Duration = Duration::from_millis(500);

/// The sender of the hints of one worker.
pub(crate) struct Announcer {
    feeds: Arc<Feeds>,
    kind: &'static str,
    topic: String,
    /// The last event of actors with readers, if it is from the current claim of their shard.
    last: BTreeMap<Arc<str>, EventId>,
    /// The last number of each shard that has had events since the last tick.
    heads: BTreeMap<u8, u64>,
    tick_at: Instant,
}

impl Announcer {
    pub(crate) fn new(feeds: Arc<Feeds>, kind: &'static str) -> Self {
        // A node that runs the kind serves these before its first reader.
        metrics::gauge!("umbel_durable_feed_readers", "kind" => kind).increment(0);
        metrics::gauge!("umbel_durable_feed_tails", "kind" => kind).increment(0);
        metrics::counter!("umbel_durable_feed_reads_total", "kind" => kind).increment(0);
        let (last, heads) = Default::default();
        Self { feeds, kind, topic: kind_topic(kind), last, heads, tick_at: Instant::now() }
    }

    pub(crate) fn confirmed(&mut self, call: &Call, reply: &Reply) {
        match (call, reply) {
            (Call::Commit(commit), _) => self.committed(commit),
            (_, Reply::Claimed(claimed)) => {
                let shards = bits(claimed.iter().map(|it| it.shard));
                self.last.retain(|key, _| shards & (1 << shard_of(key)) == 0);
                self.heads.retain(|shard, _| shards & (1 << shard) == 0);
                self.send_to_all(Hint::Claimed(shards));
            }
            (Call::Erase(step), _)
                if matches!(step.part, Part::Events | Part::State | Part::Nothing) =>
            {
                self.last.remove(&step.key);
                for subject in [Subject::Events, Subject::State] {
                    self.send(self.topics(), &subject(step.key.clone()), || Hint::Changed);
                }
            }
            _ => {}
        }
    }

    /// Frees unused memory. If events expire, lets the tails of quiet actors know that they have missed none.
    pub(crate) fn tick(&mut self, now: Instant, events_expire: bool) {
        if now < self.tick_at {
            return;
        }
        self.tick_at = now + TICK_INTERVAL;
        let heads = take(&mut self.heads);
        if events_expire && !heads.is_empty() {
            self.send_to_all(Hint::Passed(heads.into_iter().collect()));
        }
        if !self.last.is_empty() && !self.feeds.has_readers(self.kind) && self.topics().is_none() {
            self.last.clear();
        }
    }

    fn committed(&mut self, commit: &Commit) {
        let mut last = take(&mut self.last);
        let topics = self.topics();
        if topics.is_none() && !self.feeds.has_readers(self.kind) {
            return;
        }
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        for row in &commit.events {
            by_key.entry(&row.key).or_default().push(row);
        }
        for (key, rows) in by_key {
            let previous = last.remove(key);
            self.send(topics, &Subject::Events(key.clone()), || {
                last.extend(rows.last().map(|it| (key.clone(), id_of(it))));
                hint(previous, &rows)
            });
        }
        let deleted = commit.forgotten.iter().filter(|it| it.name.is_none()).map(|it| &it.key);
        for key in commit.states.iter().map(|it| &it.0).chain(deleted) {
            self.send(topics, &Subject::State(key.clone()), || Hint::Changed);
        }
        self.heads.extend(commit.events.iter().map(|it| (it.shard, it.number)));
        if last.len() <= REMEMBERED_MAX {
            self.last = last;
        }
    }

    /// Returns the topics, if another node has readers of the kind.
    fn topics(&self) -> Option<&dyn HintTopics> {
        self.feeds.source.topics.as_deref().filter(|it| it.has_subscribers(&self.topic))
    }

    /// Creates and sends a hint, if its subject has readers.
    fn send(
        &self,
        topics: Option<&dyn HintTopics>,
        subject: &Subject,
        hint: impl FnOnce() -> Hint,
    ) {
        let remote = topics.map(|it| (it, subject.topic(self.kind)));
        let remote = remote.filter(|(topics, topic)| topics.has_subscribers(topic));
        let local = self.feeds.tail(self.kind, subject);
        if remote.is_none() && local.is_none() {
            return;
        }
        let hint = hint();
        if let Some((topics, topic)) = remote {
            topics.publish(&topic, hint.clone());
        }
        if let Some(tail) = local {
            tail.take(&hint);
        }
    }

    fn send_to_all(&self, hint: Hint) {
        self.feeds.spread(self.kind, &hint);
        if let Some(topics) = self.topics() {
            topics.publish(&self.topic, hint);
        }
    }
}

/// Returns the hint for one or more events of an actor.
fn hint(previous: Option<EventId>, rows: &[&EventRow]) -> Hint {
    let bytes: usize = rows.iter().map(|it| it.json.len()).sum();
    let carried = if rows.len() <= HINT_EVENTS_MAX && bytes <= HINT_BYTES_MAX { rows } else { &[] };
    let events = carried.iter().map(|it| (it.number, it.at, it.json.clone())).collect();
    Hint::Events(
        NewEvents { key: rows[0].key.clone(), previous, first: rows[0].number, events }.into(),
    )
}
