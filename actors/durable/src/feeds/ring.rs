//! The newest events of an actor, and the decisions on hints and reads. This module is pure.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::{Arc, OnceLock};

use super::mark::{Entry, Mark};
use super::source::{BYTES_MAX, EVENTS_MAX, Page};
use crate::feeds::hints::{EventId, NewEvents};
use crate::store::{EventRow, shard_of};

/// The final [`Mark::through`] of the readers that wait at the end of a ring. It is set when that end moves, so idle
/// readers need not wake while the events of other actors expire.
pub(super) type Through = Arc<OnceLock<u64>>;

/// Consecutive events of an actor. The default knows nothing, and has no reader's place.
#[derive(Default)]
pub(super) struct Ring {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The event before the first entry, if it is known.
    base: Option<EventId>,
    /// Set if the store has no older event. The ring then has each one above this number.
    floor: Option<u64>,
    /// The number up to which the actor has no further event, as the store has shown.
    through: u64,
    /// The same, as the absence of hints has shown. It only prevents false reports of expiry.
    quiet: u64,
    end: Through,
}

/// The successor of a mark.
pub(super) enum Next {
    Event(Entry),
    /// The mark is at the end.
    Wait(Through),
    /// Only the store knows.
    Unknown,
}

impl Ring {
    pub(super) fn next(&self, mark: Mark) -> Next {
        match self.index(mark).map(|index| self.entries.get(index)) {
            Some(Some(entry)) => Next::Event(entry.clone()),
            Some(None) => Next::Wait(self.end.clone()),
            None => Next::Unknown,
        }
    }

    /// Returns the place before the last `count` events up to a mark, and the first of them, if the ring knows both.
    pub(super) fn back(&self, mark: Mark, count: usize) -> Option<(Mark, Entry)> {
        let index = self.index(mark).filter(|it| *it >= count || self.floor.is_some())?;
        let index = index.saturating_sub(count);
        let first = self.entries.get(index)?.clone();
        let before = match index.checked_sub(1) {
            Some(previous) => Mark::after(self.entries[previous].id),
            None if self.floor.is_some() => Mark::OLDEST,
            None => Mark::after(self.base?),
        };
        Some((before, first))
    }

    /// Returns the mark after which the next read looks.
    pub(super) fn end(&self) -> Mark {
        if self.entries.is_empty() && self.floor.is_none() {
            return Mark::OLDEST;
        }
        let last = self.entries.back().map(|it| it.id).or(self.base);
        Mark { last, through: self.through.max(self.quiet), is_expired: self.entries.is_empty() }
    }

    /// Takes the newest events after the [end](Self::end). Returns the mark of a reader that begins after them.
    pub(super) fn read(&mut self, page: Page) -> Mark {
        if page.has_more {
            self.clear();
        } else if self.entries.is_empty() {
            self.floor = Some(self.floor.map_or(page.floor, |it| it.min(page.floor)));
        }
        while let Some(expired) =
            self.entries.front().map(|it| it.id.number).filter(|it| *it <= page.floor)
        {
            self.pop();
            self.floor = Some(expired);
        }
        for entry in page.entries {
            self.push(entry);
        }
        (self.through, self.quiet) = (page.head, 0);
        Mark { last: self.entries.back().map(|it| it.id), ..Mark::empty(page.head) }
    }

    /// Takes the events of a hint if they follow the end. Returns `false` if a read is needed.
    pub(super) fn hinted(&mut self, kind: &str, new: &NewEvents, checks: bool) -> bool {
        let entry = |(number, at, json): &(u64, i64, Arc<str>)| {
            let (shard, key) = (shard_of(&new.key), new.key.clone());
            Entry::new(kind, EventRow { shard, number: *number, key, at: *at, json: json.clone() })
        };
        self.quiet = self.quiet.min(new.first.saturating_sub(1));
        let Some(last) = new.events.last() else { return false };
        let follows =
            |end: EventId| end.number < new.first && (new.previous == Some(end) || !checks);
        if !self.end().last.is_some_and(follows) {
            return self.index(Mark::after(entry(last).id)).is_some();
        }
        for event in &new.events {
            self.push(entry(event));
        }
        true
    }

    /// Notes that no hint has come for the shard's events up to a number. 0 withdraws that.
    pub(super) fn set_quiet(&mut self, through: u64) {
        self.quiet = through;
    }

    /// Forgets all events. Each reader then checks its own mark against the store.
    pub(super) fn clear(&mut self) {
        let old = take(self);
        let _ = old.end.set(old.through.max(old.quiet));
    }

    /// Returns the number of the entries before a mark.
    fn index(&self, mark: Mark) -> Option<usize> {
        if let Some(last) = mark.last {
            match self.entries.binary_search_by_key(&last, |it| it.id) {
                Ok(index) => return Some(index + 1),
                Err(_) if self.base == Some(last) => return Some(0),
                Err(0) if mark.is_expired => {}
                Err(_) => return None,
            }
        }
        (self.floor? <= mark.through).then_some(0)
    }

    fn push(&mut self, entry: Entry) {
        let _ = take(&mut self.end).set(entry.id.number.saturating_sub(1));
        self.through = entry.id.number;
        self.bytes += entry.row.json.len();
        while self.entries.len() >= EVENTS_MAX || self.bytes > BYTES_MAX && !self.entries.is_empty()
        {
            self.pop();
            self.floor = None;
        }
        self.entries.push_back(entry);
    }

    fn pop(&mut self) {
        if let Some(oldest) = self.entries.pop_front() {
            self.bytes -= oldest.row.json.len();
            self.base = Some(oldest.id);
        }
    }
}

#[cfg(test)]
mod tests;
