//! The events of a kind, and a reader's position in them.

use std::fmt;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_actors::live::{Feed, Recorded, Start};
use umbel_derive::DebugAsDisplay;

use crate::actors::Actors;
use crate::data::limits::duration;
use crate::durable::Durable;
use crate::store::{EventRow, EventRows, LIST_BYTES, SHARDS, Store, StoreError, shards};

/// Maximum number of events of one shard on a page.
const SHARD_EVENTS_MAX: usize = 64;

/// A reader's position in the events of a kind. The default is the start. Store it by serde.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Encoded", into = "Encoded")]
pub struct Cursor(pub(crate) Box<[u64; SHARDS]>);

/// A cursor as it is stored, after the version of its format.
#[derive(Serialize, Deserialize)]
struct Encoded(u32, Vec<u64>);

/// The rows from which a page is made.
struct Selection {
    rows: EventRows,
    /// The number of rows of each shard that the page takes.
    share: usize,
    /// True if a shard may have events although it has no row.
    is_cut: bool,
}

/// An event that a turn has [recorded](crate::Turn::record).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The key of the actor.
    pub key: Arc<str>,
    /// The time of the turn, by its holder's clock.
    pub at: SystemTime,
    /// The event, as JSON.
    pub json: Arc<str>,
}

/// Up to 4,096 events that follow a cursor. Those of each actor are in order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The events. The list is empty if the reader has seen all, or if the rest has expired or was purged.
    pub events: Vec<Event>,
    /// The cursor after them.
    pub next: Cursor,
    /// The number of events between the two cursors that had [expired](crate::Options::keep_events).
    pub missed: u64,
    /// True if the store had further events when the page was read.
    pub has_more: bool,
}

/// The reason why no events were read.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EventsError {
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The cursor has seen events that the store does not have.
    #[error(
        "the cursor is ahead of the events: it belongs to another kind, or the database was restored; \
         begin again with a new cursor"
    )]
    Ahead,
}

impl<A: Durable> Actors<A> {
    /// Returns the events after a cursor. A reader that goes on from each page's cursor gets each event once.
    ///
    /// # Errors
    /// Returns an [`EventsError`].
    pub async fn events(&self, after: &Cursor) -> Result<Page, EventsError> {
        after.read(&*self.client.shared.store, A::KIND).await
    }

    /// Returns the events of one actor: first the stored ones, then each after its commit.
    ///
    /// The feed has no gap and no repetition, on any node. It waits while the database is down. With
    /// `#[umbel::actor(durable, event = E)]`, the handle has the same as `events(from)`.
    ///
    /// [`with_position`](umbel_actors::methods::Call::with_position) returns a state together with the start of its feed:
    ///
    /// ```
    /// use umbel::durable::{Durables, MemoryStore, Turn};
    ///
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Board(Vec<String>);
    ///
    /// #[umbel::actor(durable, event = String)]
    /// impl Board {
    ///     pub fn add(&mut self, card: String, turn: &mut Turn<Self>) {
    ///         turn.record(&card);
    ///         self.0.push(card);
    ///     }
    ///
    ///     pub fn cards(&self) -> Vec<String> {
    ///         self.0.clone()
    ///     }
    /// }
    ///
    /// # use umbel::tokio;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let durables = Durables::start(&umbel::System::new("app"), MemoryStore::new()).await?;
    /// let board = durables.run::<Board>().await?.get("plans");
    /// board.add("write".into()).await?;
    /// let (cards, position) = board.cards().with_position().await?;
    /// board.add("test".into()).await?;
    /// assert_eq!(cards, ["write"]);
    /// assert_eq!(board.events(position).recv().await?.unwrap().event, "test");
    /// # Ok(())
    /// # }
    /// ```
    pub fn events_of<E: DeserializeOwned + 'static>(
        &self,
        key: &str,
        from: impl Into<Start>,
    ) -> Feed<Recorded<E>> {
        self.client.events(key, from.into()).decode()
    }
}

impl Cursor {
    /// Returns the events of a kind after this cursor, as [`Actors::events`] does.
    ///
    /// # Errors
    /// Returns an [`EventsError`].
    pub async fn read(&self, store: &dyn Store, kind: &str) -> Result<Page, EventsError> {
        self.read_up_to(usize::MAX, store, kind).await
    }

    /// Returns a page of at most `events`, as [`read`](Self::read) does. A limit below 64 counts as 64.
    /// The shards that have events share the page equally, and none gets more than 64.
    ///
    /// # Errors
    /// Returns an [`EventsError`].
    pub async fn read_up_to(
        &self,
        events: usize,
        store: &dyn Store,
        kind: &str,
    ) -> Result<Page, EventsError> {
        let rows = store.events(kind, &self.0, SHARD_EVENTS_MAX).await?;
        let is_cut = rows.events.iter().map(|it| it.json.len()).sum::<usize>() >= LIST_BYTES;
        let share = share(events, &rows.events);
        self.page(Selection { rows, share, is_cut }, store, kind).await
    }

    async fn page(
        &self,
        Selection { rows, share, is_cut }: Selection,
        store: &dyn Store,
        kind: &str,
    ) -> Result<Page, EventsError> {
        if self.0.iter().zip(rows.heads).any(|(seen, head)| *seen > head) {
            return Err(EventsError::Ahead);
        }
        let mut page = Page { events: Vec::new(), next: self.clone(), missed: 0, has_more: false };
        let mut room = [share; SHARDS];
        let mut gaps = Vec::new();
        for EventRow { shard, number, key, at, json } in rows.events {
            let Some(left) = room[usize::from(shard)].checked_sub(1) else { continue };
            room[usize::from(shard)] = left;
            let seen = std::mem::replace(&mut page.next.0[usize::from(shard)], number);
            gaps.push((shard, seen, number.saturating_sub(1)));
            page.events.push(Event { key, at: UNIX_EPOCH + duration(at), json });
        }
        for ((next, shard), head) in page.next.0.iter_mut().zip(shards()).zip(rows.heads) {
            // A shard without a row in a whole list has lost all its new events.
            if *next == self.0[usize::from(shard)] && !is_cut {
                gaps.push((shard, std::mem::replace(next, head), head));
            }
            page.has_more |= *next < head;
        }
        gaps.retain(|(_, after, last)| after < last);
        page.missed = gaps.iter().map(|(_, after, last)| last - after).sum();
        if page.missed > 0 {
            page.missed = page.missed.saturating_sub(store.purged(kind, &gaps).await?);
        }
        Ok(page)
    }
}

/// Returns a page of the oldest events after a cursor: at most `events`, which must not be 0.
///
/// With a limit of 1, the page has either one event or a number of missed ones.
///
/// # Errors
/// Returns an [`EventsError`].
#[cfg(feature = "sql")]
pub(crate) async fn oldest_events(
    cursor: &Cursor,
    events: usize,
    store: &dyn Store,
    kind: &str,
) -> Result<Page, EventsError> {
    let mut rows = store.events(kind, &cursor.0, events.min(SHARD_EVENTS_MAX)).await?;
    // An event counts as no older than those before it in its shard, so that each shard keeps its order.
    let mut latest = [i64::MIN; SHARDS];
    let mut timed = Vec::new();
    for row in std::mem::take(&mut rows.events) {
        let time = &mut latest[usize::from(row.shard)];
        *time = row.at.max(*time);
        timed.push((*time, row));
    }
    timed.sort_by_key(|(time, _)| *time);
    rows.events = timed.into_iter().take(events).map(|(_, row)| row).collect();
    let first_shard = rows.events.first().map(|it| usize::from(it.shard));
    let selection = Selection { rows, share: events, is_cut: first_shard.is_some() };
    let mut page = cursor.page(selection, store, kind).await?;
    if let Some(shard) = first_shard.filter(|_| events == 1 && page.missed > 0) {
        page.events.clear();
        page.next.0[shard] -= 1;
        page.has_more = true;
    }
    Ok(page)
}

/// Returns the number of the last event that a cursor has seen in each shard.
#[cfg(feature = "sql")]
pub(crate) fn seen_events(cursor: &Cursor) -> &[u64; SHARDS] {
    &cursor.0
}

/// Returns the most rows of each shard with which a page keeps its limit, but at least one.
fn share(limit: usize, rows: &[EventRow]) -> usize {
    let mut counts = [0; SHARDS];
    rows.iter().for_each(|it| counts[usize::from(it.shard)] += 1);
    let fits =
        |share: &usize| counts.iter().map(|it| share.min(it)).sum::<usize>() <= limit.max(SHARDS);
    (1..=SHARD_EVENTS_MAX).rfind(fits).unwrap_or(1)
}

impl Event {
    /// Decodes the event.
    ///
    /// # Errors
    /// Fails if it has another type.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_str(&self.json)
    }
}

impl Default for Cursor {
    fn default() -> Self {
        Self(Box::new([0; SHARDS]))
    }
}

impl From<Cursor> for Encoded {
    fn from(cursor: Cursor) -> Self {
        Self(1, cursor.0.to_vec())
    }
}

impl TryFrom<Encoded> for Cursor {
    type Error = &'static str;

    fn try_from(Encoded(version, numbers): Encoded) -> Result<Self, Self::Error> {
        let numbers = numbers.try_into().ok().filter(|_| version == 1);
        numbers.map(Self).ok_or("this is no cursor of version 1")
    }
}

impl fmt::Debug for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cursor(after {} events)", self.0.iter().copied().fold(0, u64::saturating_add))
    }
}
