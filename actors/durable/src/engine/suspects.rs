//! The search for mail that kills its process.
//!
//! Mail from before the claim of its shard may have killed the last holder. So the first turn of each actor with such
//! mail is *marked* before it starts: the mail's row counts it as a crash. The turn's commit deletes that row, and
//! a holder that drops the turn restores it. Each mark that stays lets the mail run beside fewer others.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Engine, Note};
use crate::engine::isolation::{ALONE, Permit};
use crate::requests::recent::Recent;
use crate::store::queues::Crashes;
use crate::store::{Mail, Place, Waiting, shard_of};

/// Interval at which mail that waits for that of other kinds tries again.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Suspects {
    /// The letters that this holder marks.
    marks: BTreeMap<Place, Mark>,
    /// The ids and the numbers of crashes that the next call writes.
    unwritten: BTreeMap<Place, (i64, u8)>,
    /// The mark of the letter that waits to be alone.
    deferred: Option<Crashes>,
    /// The marked letters whose turns have not begun.
    pub(super) starting: BTreeSet<Place>,
    /// The actors whose next letter has found no room.
    waiting: BTreeSet<Arc<str>>,
    pub(super) retry_at: Option<Instant>,
    /// The tenures and keys of the actors that have finished a marked turn.
    cleared: Recent<(u64, Arc<str>), ()>,
}

struct Mark {
    key: Arc<str>,
    is_written: bool,
    permits: Vec<Permit>,
}

impl Suspects {
    /// Returns whether the mark of a letter is written, if it has one.
    pub(super) fn is_written(&self, letter: &Waiting) -> Option<bool> {
        if self.marks.is_empty() {
            return None;
        }
        Some(self.marks.get(&letter.place())?.is_written)
    }

    /// Returns the places whose crashes the next call writes.
    pub(super) fn unwritten(&self) -> impl Iterator<Item = &Place> {
        self.unwritten.keys()
    }

    /// Returns whether the store has a mark of a turn that this holder has dropped.
    pub(super) fn must_restore(&self) -> bool {
        self.unwritten().any(|it| !self.marks.contains_key(it))
    }

    pub(super) fn take_writes(&mut self) -> Arc<[Crashes]> {
        let unwritten = take(&mut self.unwritten).into_iter();
        unwritten.map(|(place, (id, crashes))| (place, id, crashes)).collect()
    }

    /// Takes note that the turn of a letter is committed.
    pub(super) fn committed(&mut self, tenure: u64, letter: &Waiting) {
        if self.remove(letter) {
            self.cleared.insert((tenure, letter.mail.key.clone()), ());
        }
    }

    /// Restores the crashes of a letter that stays in the store.
    pub(super) fn dropped(&mut self, letter: &Waiting) {
        if self.remove(letter) {
            self.unwritten.insert(letter.place(), (letter.mail.id, letter.mail.meta.crashes));
        }
    }

    /// Frees the room of an actor whose marked turns have ended, and cannot be committed yet.
    pub(super) fn free(&mut self, key: &str) {
        for mark in self.marks.values_mut().filter(|it| *it.key == *key) {
            mark.permits.clear();
        }
    }

    /// Makes the engine try again soon.
    pub(super) fn retry(&mut self, now: Instant) {
        self.retry_at.get_or_insert(now + RETRY_INTERVAL);
    }

    fn remove(&mut self, letter: &Waiting) -> bool {
        if self.is_written(letter).is_none() {
            return false;
        }
        self.starting.remove(&letter.place());
        self.marks.remove(&letter.place());
        self.deferred.take_if(|it| it.0 == letter.place());
        true
    }
}

impl Engine {
    /// Returns whether a letter without a mark of this holder needs one.
    pub(super) fn needs_mark(&self, mail: &Mail) -> bool {
        let shard = &self.shards[usize::from(shard_of(&mail.key))];
        let is_first = || self.suspects.cleared.get(&(shard.tenure, mail.key.clone())).is_none();
        mail.meta.crashes > 0 || mail.time() < shard.claimed_at && is_first()
    }

    /// Begins to mark a letter. Returns `false` if it must wait for room.
    pub(super) fn mark(&mut self, letter: &Waiting) -> bool {
        let (mail, isolation) = (&letter.mail, &self.isolation);
        let turns = mail.meta.crashes;
        let Some(permit) = isolation.admit(turns) else {
            self.suspects.waiting.insert(mail.key.clone());
            self.suspects.retry(self.now.instant);
            return false;
        };
        let mark = Mark {
            key: mail.key.clone(),
            is_written: false,
            permits: vec![permit, isolation.turn()],
        };
        self.suspects.marks.insert(letter.place(), mark);
        self.suspects.starting.insert(letter.place());
        if turns == ALONE {
            self.suspects.deferred = Some((letter.place(), mail.id, turns + 1));
            self.suspects.retry(self.now.instant);
        } else {
            self.suspects.unwritten.insert(letter.place(), (mail.id, turns + 1));
        }
        if turns > 1 {
            self.note(Note::Suspect { key: mail.key.clone(), turns });
        }
        true
    }

    /// Lets the turns start whose marks the store has written.
    pub(super) fn marked(&mut self, counts: &[Crashes]) {
        for (place, ..) in counts {
            let suspects = &mut self.suspects;
            // This call may have restored the crashes of a letter that has got a new mark since.
            let is_newer = suspects.unwritten.contains_key(place)
                || suspects.deferred.as_ref().is_some_and(|it| it.0 == *place);
            if let Some(mark) =
                suspects.marks.get_mut(place).filter(|it| !it.is_written && !is_newer)
            {
                mark.is_written = true;
                let key = mark.key.clone();
                self.advance(&key);
            }
        }
    }

    /// Tries the letters again that wait for other mail.
    pub(super) fn retry_suspects(&mut self) {
        let (now, suspects) = (self.now.instant, &mut self.suspects);
        if suspects.retry_at.take_if(|it| *it <= now).is_none() {
            return;
        }
        if let Some((place, id, crashes)) =
            suspects.deferred.take_if(|_| self.isolation.is_quiet(now))
        {
            suspects.unwritten.insert(place, (id, crashes));
        } else if suspects.deferred.is_some() {
            suspects.retry(now);
        }
        for key in take(&mut suspects.waiting) {
            self.advance(&key);
        }
    }
}
