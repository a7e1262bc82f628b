//! The place of a reader, its text, and its check against the store.
//!
//! Expiry and purges delete the oldest events of an actor first. So if a reader's last event exists, all later ones do.

use std::borrow::Borrow;
use std::sync::Arc;

use umbel_actors::__private::feeds::{format_position, parse_position};
use umbel_actors::__private::rendezvous::{mixed, place};
use umbel_actors::live::{FeedError, Position};

use crate::feeds::hints::EventId;
use crate::store::EventRow;

/// The highest number that a store takes.
pub(super) const NUMBER_MAX: u64 = i64::MAX.cast_unsigned();

/// A place among the events of an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark {
    /// The event before this place. Without one, all stored events follow it.
    pub(super) last: Option<EventId>,
    /// The number up to which the shard's events may expire without a loss for the reader.
    pub(super) through: u64,
    /// True if the store has shown that `last` has expired.
    pub(super) is_expired: bool,
}

/// An event that readers share.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) row: Arc<EventRow>,
    pub(super) id: EventId,
    pub(super) position: Position,
}

/// The facts of the store about a mark whose event it does not have.
pub(super) struct Absence {
    pub(super) head: u64,
    pub(super) floor: u64,
    /// True if the event of that number was purged.
    pub(super) is_purged: bool,
    /// The number of purged events of the shard after `through`, up to `floor`.
    pub(super) purged_later: u64,
}

impl Mark {
    pub(super) const OLDEST: Self = Self::empty(NUMBER_MAX);

    pub(super) const fn empty(through: u64) -> Self {
        Self { last: None, through, is_expired: false }
    }

    pub(super) fn after(id: EventId) -> Self {
        Self { last: Some(id), through: id.number, is_expired: false }
    }

    /// Returns the number of the last event, or 0.
    pub(super) fn number(self) -> u64 {
        self.last.map_or(0, |it| it.number)
    }

    /// Returns the text of format 1: the version, a number, the event's checksum or 0, and a hash that binds the actor.
    pub(super) fn position(self, kind: &str, key: &str) -> Position {
        let (number, checksum) = self.last.map_or((self.through, 0), |it| (it.number, it.checksum));
        let check = hash([place(kind.as_bytes()), place(key.as_bytes()), number, checksum]) >> 32;
        format_position([number, checksum, check])
    }

    pub(super) fn parse(position: &Position, kind: &str, key: &str) -> Option<Self> {
        let [number, checksum, _] =
            parse_position(position.as_str()).filter(|[number, ..]| *number <= NUMBER_MAX)?;
        let mark = match (number, checksum) {
            (_, 0) => Self::empty(number),
            (0, _) => return None,
            _ => Self::after(EventId { number, checksum }),
        };
        (mark.position(kind, key) == *position).then_some(mark)
    }

    /// Checks that the stored events follow this mark, although its own event is not among them.
    pub(super) fn check(self, absence: &Absence) -> Result<Self, FeedError> {
        let Absence { head, floor, is_purged, purged_later } = *absence;
        if self.number() > head || self.number() > floor && !is_purged {
            Err(FeedError::Restored)
        } else if is_purged || floor.saturating_sub(self.through) > purged_later {
            Err(FeedError::Expired)
        } else {
            Ok(Self { is_expired: self.last.is_some(), ..self })
        }
    }
}

impl Entry {
    pub(super) fn new(kind: &str, row: EventRow) -> Self {
        let id = id_of(&row);
        Self { id, position: Mark::after(id).position(kind, &row.key), row: row.into() }
    }
}

impl Borrow<EventRow> for Entry {
    fn borrow(&self) -> &EventRow {
        &self.row
    }
}

/// Returns the identity of an event. This never changes, because clients keep positions.
pub(super) fn id_of(row: &EventRow) -> EventId {
    let checksum = hash([row.at.cast_unsigned(), place(row.json.as_bytes())]) >> 16;
    EventId { number: row.number, checksum: checksum | 1 }
}

fn hash(parts: impl IntoIterator<Item = u64>) -> u64 {
    parts.into_iter().fold(0, |sum, part| mixed(sum.wrapping_add(0x9e37_79b9_7f4a_7c15) ^ part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_of_format_1_keep_their_meaning_and_fit_only_their_actor() {
        let row = EventRow {
            shard: 0,
            number: 2,
            key: "room".into(),
            at: 1000,
            json: r#"[1,""]"#.into(),
        };
        for (text, mark) in [
            ("1.2.8d352de089c1.33e294ea", Mark::after(id_of(&row))),
            ("1.1f.0.7fbd4a0", Mark::empty(31)),
        ] {
            assert_eq!(mark.position("Room", "room").as_str(), text);
            assert_eq!(Mark::parse(&text.into(), "Room", "room"), Some(mark));
            assert_eq!(Mark::parse(&text.into(), "Room", "hall"), None);
            assert_eq!(Mark::parse(&text.into(), "Hall", "room"), None);
            for end in 0..text.len() {
                assert_eq!(Mark::parse(&text[..end].into(), "Room", "room"), None);
            }
        }
    }

    #[test]
    fn a_mark_without_its_event_is_accepted_only_if_no_later_one_can_be_lost() {
        let mark = Mark { through: 7, ..Mark::after(EventId { number: 5, checksum: 1 }) };
        for (head, floor, is_purged, purged_later, error) in [
            (4, 4, false, 0, Some(FeedError::Restored)),
            (9, 4, false, 0, Some(FeedError::Restored)),
            (9, 4, true, 0, Some(FeedError::Expired)),
            (9, 5, false, 0, None),
            (9, 7, false, 0, None),
            (9, 8, false, 0, Some(FeedError::Expired)),
            (9, 8, false, 1, None),
        ] {
            let absence = Absence { head, floor, is_purged, purged_later };
            assert_eq!(mark.check(&absence).err(), error, "{head}, {floor}");
        }
    }
}
