//! The erasure of the stored module events that a purged actor has published.
//!
//! A purge hands the actor's [`Publication`] receipts over to the kind [`PURGED_KIND`], without its key. Each stays
//! there until no copy of its event is left. An event moves from the topic's mail to the topic's events, and on to the
//! subscribers' mail. The search has the same order, so it cannot overlook an event that moves meanwhile.

pub(crate) mod statements;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::statements as sql;
use crate::actors::events::seen_events;
use crate::engine::publication::Publication;
use crate::sql::rows::Row;
use crate::sql::statement::{Argument, Sql};
use crate::sql::store::SqlStore;
use crate::store::{NEVER, SHARDS};
use crate::{Cursor, StoreError};

/// The kind of the receipts whose events must be erased. Their `until` is the time of the next search.
pub(crate) const PURGED_KIND: &str = "$umbel/purged/1";

/// Maximum number of the rows that one statement changes, and of the events that it reads.
const STEP_ROWS: usize = 1000;

/// The bounds of the pause between two searches for a purged event. It grows with the age of the event.
const PAUSE_MS_MIN: i64 = 1000;
const PAUSE_MS_MAX: i64 = 60_000;

/// The time by which a receipt outlasts its event, so that the first search usually finds no copy.
const MARGIN_MS: i64 = 3_600_000;

/// The time after which an old receipt whose event had a copy is checked again.
const RECHECK_MS: i64 = 24 * 3_600_000;

/// The receipts of published events. Any number of nodes may work on them together. Times count from 1970.
#[derive(Clone, Debug)]
pub struct Publications(pub SqlStore);

/// A row of [`sql::DUE`] or [`sql::OLD`].
#[derive(Deserialize)]
struct Receipt {
    kind: String,
    key: String,
    id: String,
    /// The id that all copies of the event have.
    event: i64,
    publication: Publication,
}

/// The ids of some events of one topic, by their shard.
type Wanted = BTreeMap<u8, BTreeSet<i64>>;

/// The subscribers of a topic.
struct Subscribers {
    /// The kinds that have their mail.
    kinds: Vec<String>,
    /// The number of the last event of each shard that all have read. A retired subscriber does not count.
    read: [u64; SHARDS],
}

impl Publications {
    /// Returns whether a topic has ever run on the database.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn has_topics(&self) -> Result<bool, StoreError> {
        Ok(self.0.count(sql::TOPICS, Vec::new()).await? > 0)
    }

    /// Erases some events of purged actors that no subscriber needs. Returns `true` if more may be due.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn erase_purged(&self, now: Duration) -> Result<bool, StoreError> {
        let now = millis(now);
        let arguments = vec![PURGED_KIND.into(), now.into(), STEP_ROWS.into()];
        let receipts: Vec<Receipt> = self.0.list(sql::DUE, arguments, Row::head).await?;
        let mut left = BTreeSet::new();
        for (topic, wanted) in by_topic(&receipts) {
            left.extend(self.erase(&topic, &wanted).await?);
        }
        // The last copy of an event is deleted, but SQLite's log may still have it.
        if receipts.iter().any(|it| !left.contains(&it.event)) {
            self.0.empty_log().await;
        }
        let next_search = |at: i64| now + ((now - at) / 2).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX);
        self.settle(&receipts, &left, next_search).await
    }

    /// Deletes some receipts whose events have expired, and are in no mail. Returns `true` if more may be due.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn expire(&self, now: Duration) -> Result<bool, StoreError> {
        let first = Publication::UNTIL_OFFSET;
        let last = first + millis(now) - MARGIN_MS;
        let arguments =
            vec![first.into(), last.into(), Publication::ID_PREFIX.into(), STEP_ROWS.into()];
        let receipts: Vec<Receipt> = self.0.list(sql::OLD, arguments, Row::head).await?;
        let mut left = BTreeSet::new();
        for (topic, wanted) in by_topic(&receipts) {
            left.extend(self.mail(&topic, &wanted).await?.iter().map(|(id, ..)| *id));
            for &shard in wanted.keys() {
                // Events expire from the start of their shard, so the first one shows which may be left.
                let Some((_, _, oldest)) = self.events(&topic, shard, 0, 1).await?.pop() else {
                    continue;
                };
                for Receipt { event, publication: it, .. } in &receipts {
                    if it.shard == shard && it.at >= oldest && it.topic == topic {
                        left.insert(*event);
                    }
                }
            }
            for kind in self.subscribers(&topic).await?.kinds {
                left.extend(self.mail(&kind, &wanted).await?.iter().map(|(id, ..)| *id));
            }
        }
        self.settle(&receipts, &left, |_| last + RECHECK_MS).await
    }

    /// Deletes the events that all subscribers have read, and their dead letters. Returns the ids that it has found.
    async fn erase(&self, topic: &str, wanted: &Wanted) -> Result<BTreeSet<i64>, StoreError> {
        let mut found: BTreeSet<i64> =
            self.mail(topic, wanted).await?.iter().map(|(id, ..)| *id).collect();
        let mut events = Vec::new();
        for (&shard, ids) in wanted {
            for (number, id) in self.find_events(topic, shard, ids).await? {
                found.insert(id);
                events.push((shard, number));
            }
        }
        let Subscribers { kinds, read } = self.subscribers(topic).await?;
        events.retain(|&(shard, number)| number <= read[usize::from(shard)]);
        self.change(sql::ERASE_EVENTS, Some(topic), events).await?;
        for kind in kinds {
            let mut dead = Vec::new();
            for (id, shard, due, n) in self.mail(&kind, wanted).await? {
                found.insert(id);
                if due == NEVER {
                    dead.push((shard, n));
                }
            }
            self.change(sql::DISCARD, Some(&kind), dead).await?;
        }
        Ok(found)
    }

    /// Postpones the receipts whose events are `left`, and deletes the others. Returns `true` if they fill a step.
    ///
    /// `until` takes the time at which an event was published.
    async fn settle(
        &self,
        receipts: &[Receipt],
        left: &BTreeSet<i64>,
        until: impl Fn(i64) -> i64,
    ) -> Result<bool, StoreError> {
        let mut postponed = Vec::new();
        let mut forgotten = Vec::new();
        for Receipt { kind, key, id, event, publication } in receipts {
            if left.contains(event) {
                postponed.push((kind.clone(), key.clone(), id.clone(), until(publication.at)));
            } else {
                forgotten.push((kind.clone(), key.clone(), id.clone()));
            }
        }
        self.change(sql::POSTPONE, None, postponed).await?;
        self.change(sql::FORGET, None, forgotten).await?;
        Ok(receipts.len() >= STEP_ROWS)
    }

    /// Returns the number and the id of each event that has one of some ids. No index has those, so it reads the shard.
    async fn find_events(
        &self,
        topic: &str,
        shard: u8,
        ids: &BTreeSet<i64>,
    ) -> Result<Vec<(u64, i64)>, StoreError> {
        let mut found = Vec::new();
        let mut after = 0;
        loop {
            let page = self.events(topic, shard, after, STEP_ROWS).await?;
            for &(number, id, _) in &page {
                after = number;
                if ids.contains(&id) {
                    found.push((number, id));
                }
            }
            if page.len() < STEP_ROWS {
                return Ok(found);
            }
        }
    }

    async fn events(
        &self,
        topic: &str,
        shard: u8,
        after: u64,
        limit: usize,
    ) -> Result<Vec<(u64, i64, i64)>, StoreError> {
        let arguments = vec![topic.into(), i64::from(shard).into(), after.into(), limit.into()];
        self.0.list(sql::EVENTS, arguments, Row::head).await
    }

    async fn mail(
        &self,
        kind: &str,
        wanted: &Wanted,
    ) -> Result<Vec<(i64, u8, i64, i64)>, StoreError> {
        let arguments = vec![kind.into(), Argument::list(wanted.values().flatten())];
        self.0.list(sql::MAIL, arguments, Row::head).await
    }

    async fn subscribers(&self, topic: &str) -> Result<Subscribers, StoreError> {
        let mut subscribers = Subscribers { kinds: Vec::new(), read: [u64::MAX; SHARDS] };
        for row in self.0.call(sql::SUBSCRIPTIONS, vec![topic.into()]).await? {
            let (kind, followed): (String, i64) = row.head()?;
            subscribers.kinds.push(kind);
            if followed != 0 {
                // A subscriber whose cursor is malformed has read nothing.
                let cursor: Cursor = serde_json::from_str(row.value()).unwrap_or_default();
                for (read, seen) in subscribers.read.iter_mut().zip(seen_events(&cursor)) {
                    *read = (*read).min(*seen);
                }
            }
        }
        Ok(subscribers)
    }

    /// Runs a statement on a list of rows, unless that is empty.
    async fn change(
        &self,
        statement: Sql,
        kind: Option<&str>,
        rows: Vec<impl Serialize>,
    ) -> Result<(), StoreError> {
        if rows.is_empty() {
            return Ok(());
        }
        let mut arguments = Vec::from_iter(kind.map(Argument::from));
        arguments.push(Argument::list(rows));
        self.0.call(statement, arguments).await.map(drop)
    }
}

fn by_topic(receipts: &[Receipt]) -> BTreeMap<String, Wanted> {
    let mut topics = BTreeMap::<String, Wanted>::new();
    for Receipt { event, publication, .. } in receipts {
        let wanted = topics.entry(publication.topic.clone()).or_default();
        wanted.entry(publication.shard).or_default().insert(*event);
    }
    topics
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}
