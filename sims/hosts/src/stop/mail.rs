//! The mail that release 0.1.2 stores, and the checks of its rows and of its effects.

use std::collections::BTreeMap;

use serde_json::Value;

use super::require;
use super::site::Build;
use crate::Result;
use crate::post::Order;
use crate::post::inbox::{Action, Contents, Delivery, Letter, Obstacle, TICK_MS};

/// The number of inboxes in a group, so that several nodes hold some.
const KEYS: usize = 4;
/// The text of each letter, and so the reason of each dead letter. It imitates the marks of release 0.1.2.
const TEXT: &str = "Grüße \n \t \t\n\nturns that have begun and not ended: 2";
/// The time of a dead letter.
const NEVER: i64 = i64::MAX;

/// The reason why the mail of an inbox waits during the stop.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Group {
    /// The first letter is postponed again and again, and the others wait behind it.
    Repeated,
    /// The first letter is postponed beyond the end of the trial, so none may run.
    Parked,
    /// The turn of the first letter was running at a crash. The inbox is paused since then.
    Crashed,
    /// The letter was refused.
    Dead,
    /// The letter is a reminder, and the inbox is paused.
    Reminded,
    /// A periodic reminder ticks.
    Clock,
}

impl Group {
    const ALL: [Self; 6] =
        [Self::Repeated, Self::Parked, Self::Crashed, Self::Dead, Self::Reminded, Self::Clock];

    /// Returns an order for each inbox.
    pub(super) fn orders(self, action: impl Fn() -> Action) -> Vec<Order> {
        self.keys().map(|key| Order::Inbox(key, action())).collect()
    }

    /// Returns the letters of each inbox. The first has a `tracestate`, the second no trace, and the third no state.
    pub(super) fn letters(self) -> Vec<Letter> {
        let (obstacle, count) = match self {
            Self::Repeated => (Some(Obstacle::Postponement { ms: 1_000 }), 3),
            Self::Parked => (Some(Obstacle::Postponement { ms: 86_400_000 }), 3),
            Self::Crashed => (Some(Obstacle::Hang), 3),
            Self::Dead => (Some(Obstacle::Refusal), 1),
            Self::Reminded => (None, 1),
            Self::Clock => (None, 0),
        };
        let letter = |number: usize| {
            let id = 16 * (self as usize + 1) + number;
            let parent = format!("00-0123456789abcdef{id:016x}-{id:016x}-01");
            let state = if number == 0 { "shop=1,post=a b" } else { "" };
            // A reminder continues no trace.
            let is_traced = number != 1 && self != Self::Reminded;
            Letter {
                number,
                text: TEXT.to_owned(),
                trace: is_traced.then(|| (parent, state.to_owned())),
                obstacle: obstacle.filter(|_| number == 0),
            }
        };
        (0..count).map(letter).collect()
    }

    fn keys(self) -> impl Iterator<Item = String> {
        let count = if self == Self::Crashed { 1 } else { KEYS };
        (0..count).map(move |index| format!("{self:?}-{index}"))
    }

    fn has(self, row: &Stored) -> bool {
        self.keys().any(|key| key == row.key)
    }

    /// Returns whether the rows of one inbox show that all its mail waits.
    fn waits(self, rows: &[&Stored]) -> bool {
        let is_held = |row: &&Stored| match self {
            Self::Repeated | Self::Parked => row.meta["postponed"] == true,
            Self::Crashed => row.crashes() > 0,
            Self::Dead => row.due == NEVER && row.error.contains("Grüße"),
            Self::Reminded | Self::Clock => true,
        };
        let letters = self.letters();
        let traced = rows.iter().filter(|it| it.meta["traceparent"].is_string()).count();
        rows.iter().any(is_held)
            && rows.len() == letters.len().max(1)
            && traced == letters.iter().filter(|it| it.trace.is_some()).count()
    }

    /// Returns the letters that an inbox must have run in the end.
    fn deliveries(self) -> Vec<Delivery> {
        let delivery = |letter: Letter| Delivery {
            trace: letter.trace.clone(),
            letter,
            release: Build::New.release().to_owned(),
            attempt: 1,
        };
        let letters = if self == Self::Parked { Vec::new() } else { self.letters() };
        letters.into_iter().map(delivery).collect()
    }
}

/// A row of mail. Release 0.1.2 has its facts both in `meta` and as marks in the texts, and the migration reads only the marks.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stored {
    pub(super) key: String,
    pub(super) id: i64,
    pub(super) due: i64,
    pub(super) attempts: i64,
    pub(super) message: String,
    pub(super) error: String,
    pub(super) meta: Value,
}

impl Stored {
    fn crashes(&self) -> u64 {
        self.meta["crashes"].as_u64().unwrap_or(0)
    }

    /// Returns an old row without its marks: the white space after its JSON, and the line with its crashes.
    fn unmarked(&self) -> Self {
        let error = match self.error.rsplit_once('\n') {
            Some((error, _)) if self.crashes() > 0 => error,
            _ => self.error.as_str(),
        };
        Self {
            message: self.message.trim_end().to_owned(),
            error: error.to_owned(),
            ..self.clone()
        }
    }
}

/// Returns the crashes of the letter whose turn hangs.
pub(super) fn crashes(mail: &[Stored]) -> u64 {
    mail.iter().filter(|it| Group::Crashed.has(it)).map(Stored::crashes).sum()
}

/// Checks that the mail of each inbox waits in the way of its group.
pub(super) fn check_waiting(mail: &[Stored]) -> Result<()> {
    for group in Group::ALL {
        for key in group.keys() {
            let rows: Vec<_> = mail.iter().filter(|it| it.key == key).collect();
            require(group.waits(&rows), &format!("the mail of {key} does not wait: {rows:?}"))?;
        }
    }
    Ok(())
}

/// Checks that the old rows have a mark of each sort, because the migration would otherwise have nothing to do.
pub(super) fn check_marked(mail: &[Stored]) -> Result<()> {
    let any = |has_mark: fn(&Stored) -> bool, fact: &str| {
        require(mail.iter().any(has_mark), &format!("no row is marked as {fact}: {mail:?}"))
    };
    any(|it| it.message.ends_with('\n'), "traced")?;
    any(|it| it.message.contains(" \n") && it.meta["buffered"] == true, "buffered")?;
    any(|it| it.error.starts_with("postponed for "), "postponed")?;
    any(|it| it.error != it.unmarked().error, "crashed")
}

/// Checks that only the parked letters and the next ticks are left, because any other row could still run.
pub(super) fn check_left(mail: &[Stored]) -> Result<()> {
    let left: Vec<_> = mail.iter().filter(|it| !Group::Parked.has(it)).collect();
    let holds = left.iter().map(|it| it.key.clone()).eq(Group::Clock.keys());
    require(holds, &format!("the mail is not one tick of each clock: {left:?}"))
}

/// Checks that the rows of some groups have lost their marks, and have kept all else.
pub(super) fn check_migrated(old: &[Stored], new: &[Stored], groups: &[Group]) -> Result<()> {
    for group in groups {
        let old: Vec<_> = old.iter().filter(|it| group.has(it)).map(Stored::unmarked).collect();
        let new: Vec<_> = new.iter().filter(|it| group.has(it)).cloned().collect();
        require(new == old, &format!("the mail is {new:?}, and not {old:?}"))?;
    }
    Ok(())
}

/// Checks that no clock has missed or repeated a tick, that each began on the old build, and that `last` has run its last tick.
pub(super) fn check_clocks(inboxes: &BTreeMap<String, Contents>, last: Build) -> Result<()> {
    for key in Group::Clock.keys() {
        let ticks = inboxes.get(&key).map(|it| it.ticks.as_slice()).unwrap_or_default();
        let holds = ticks.first().is_some_and(|it| it.release == Build::Old.release())
            && ticks.last().is_some_and(|it| it.release == last.release())
            && ticks.windows(2).all(|pair| pair[1].due_ms == pair[0].due_ms + TICK_MS);
        require(holds, &format!("{key} has not ticked once in each period: {ticks:?}"))?;
    }
    Ok(())
}

/// Checks that the new build has run each letter that is due once, in order, unchanged, in its trace and as a first attempt.
pub(super) fn check_delivered(inboxes: &BTreeMap<String, Contents>) -> Result<()> {
    for group in Group::ALL {
        let expected = group.deliveries();
        for key in group.keys() {
            let ran = inboxes.get(&key).map(|it| it.deliveries.as_slice()).unwrap_or_default();
            require(ran == expected, &format!("{key} has run {ran:?}, and not {expected:?}"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
