//! The events of one key.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::{EventRow, SHARDS, Store, StoreError, shard_of};

/// The numbers of a shard that are searched at a time in a store without a call for single keys.
const WINDOW: u64 = 256;

/// The argument of [`Store::key_events`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRead {
    /// The kind.
    pub kind: &'static str,
    /// The key.
    pub key: Arc<str>,
    /// The lowest number in the range.
    pub first: u64,
    /// The highest number in the range.
    pub last: u64,
    /// True for the newest events in the range, and false for the oldest.
    pub newest: bool,
    /// Maximum number of events.
    pub limit: usize,
    /// The length after which the list gets no further event, if it has two.
    pub bytes_max: usize,
}

/// The result of [`Store::key_events`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyEvents {
    /// The number of the shard's last event.
    pub head: u64,
    /// The number up to which all events of the shard are deleted.
    pub floor: u64,
    /// The events, in ascending order.
    pub events: Vec<EventRow>,
    /// True if the list has reached a bound, so that the range may have further events.
    pub has_more: bool,
}

impl KeyRead {
    /// Returns whether a list of this size takes no further event.
    #[must_use]
    pub fn is_full(&self, rows: usize, bytes: usize) -> bool {
        rows >= self.limit || (rows >= 2 && bytes >= self.bytes_max)
    }

    /// Returns the result for the key's events, which come in the order of the search.
    pub fn result(
        &self,
        head: u64,
        floor: u64,
        found: impl IntoIterator<Item = EventRow>,
    ) -> KeyEvents {
        let mut found = found.into_iter();
        let mut events = Vec::new();
        let mut bytes = 0;
        while !self.is_full(events.len(), bytes)
            && let Some(event) = found.next()
        {
            bytes += event.json.len();
            events.push(event);
        }
        if self.newest {
            events.reverse();
        }
        KeyEvents { head, floor, has_more: self.is_full(events.len(), bytes), events }
    }

    /// Finds the events in the pages that every store has.
    pub(super) async fn by_pages(
        &self,
        store: &(impl Store + ?Sized),
    ) -> Result<KeyEvents, StoreError> {
        let (head, floor) = self.head_and_floor(store).await?;
        let mut first = self.first.max(floor + 1);
        let mut last = self.last.min(head);
        let mut found = Vec::new();
        let mut bytes = 0;
        while first <= last && !self.is_full(found.len(), bytes) {
            let width = WINDOW.min(last - first + 1);
            let known = found.len();
            if self.newest {
                last -= width;
                found.extend(self.window(store, last + 1..=last + width).await?.into_iter().rev());
            } else {
                found.extend(self.window(store, first..=first + width - 1).await?);
                first += width;
            }
            bytes += found[known..].iter().map(|it| it.json.len()).sum::<usize>();
            tokio::task::coop::consume_budget().await;
        }
        // A sweep or a restore between two pages can leave a gap in the list.
        let (later_head, floor) = self.head_and_floor(store).await?;
        if later_head < head || found.iter().any(|it| it.number <= floor) {
            return Err(StoreError::Unavailable("events were deleted during the read".into()));
        }
        Ok(self.result(head, floor.min(head), found))
    }

    async fn head_and_floor(
        &self,
        store: &(impl Store + ?Sized),
    ) -> Result<(u64, u64), StoreError> {
        let (head, oldest) = self.page(store, 0, 1).await?;
        Ok((head, oldest.first().map_or(head, |it| it.number.saturating_sub(1))))
    }

    /// Returns all events of the key that have these numbers.
    async fn window(
        &self,
        store: &(impl Store + ?Sized),
        numbers: RangeInclusive<u64>,
    ) -> Result<Vec<EventRow>, StoreError> {
        let mut found = Vec::new();
        let mut after = numbers.start() - 1;
        while after < *numbers.end() {
            let (_, page) = self.page(store, after, (numbers.end() - after) as usize).await?;
            after = page.last().map_or(u64::MAX, |it| it.number);
            found.extend(
                page.into_iter().filter(|it| it.key == self.key && numbers.contains(&it.number)),
            );
        }
        Ok(found)
    }

    /// Returns the head of the key's shard, and events of all its keys.
    async fn page(
        &self,
        store: &(impl Store + ?Sized),
        after: u64,
        limit: usize,
    ) -> Result<(u64, Vec<EventRow>), StoreError> {
        let shard = shard_of(&self.key);
        // A store may convert these numbers to signed ones, and add the limit.
        let mut cursor = [1 << 62; SHARDS];
        cursor[usize::from(shard)] = after;
        let mut page = store.events(self.kind, &cursor, limit).await?;
        page.events.retain(|it| it.shard == shard && it.number > after);
        Ok((page.heads[usize::from(shard)], page.events))
    }
}
