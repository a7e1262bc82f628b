//! The choice of the next call of the store. If the store allows it, calls overlap by these rules:
//!
//! * One read without mail runs beside the other calls, which are the *main* ones.
//! * A commit or a read of mail starts beside commits, and leaves out their shards. So the main calls of each shard
//!   follow each other.
//! * Marks and reservations wait for all main calls. No further one starts meanwhile, so they do not starve.
//! * Claims, deletions and the calls during an outage overlap nothing.

use std::mem::take;
use std::time::Duration;

use super::Engine;
use super::batch::BATCH_TURNS_MAX;
use super::flights::{Call, Flight};
use crate::store::Overlap;
use crate::store::probe::Step;

/// Maximum number of main calls in progress.
const MAIN_CALLS_MAX: usize = 4;

/// The length of the ended turns from which they are worth a further commit at once.
const OVERLAP_BYTES: usize = 64 << 10;

/// The time for which shorter ones wait for the commit of other shards. On a near database, few commits cost least.
const OVERLAP_AFTER: Duration = Duration::from_millis(10);

/// The duration of its quickest call from which a database is distant. Commits then spread over that time.
const DISTANT: Duration = Duration::from_millis(1);

impl Engine {
    /// Sets the calls that the store allows together.
    pub(crate) fn set_overlap(&mut self, overlap: Overlap) {
        self.flights.overlap = overlap;
    }

    /// Returns a call that the shell must make now, with its id.
    pub(crate) fn next_call(&mut self) -> Option<(u64, Call)> {
        self.flights.overlap_at = None;
        if self.flights.retry_at.is_some_and(|it| it > self.now.instant) {
            return None;
        }
        let flight = if self.flights.all.is_empty() {
            self.plan()?
        } else if self.flights.all.iter().all(|it| it.sent_at.is_none()) {
            self.flights.all.remove(0)
        } else {
            let flight = self.plan_beside()?;
            if self.flights.all.iter().any(Flight::is_commit) {
                self.observe(Step::Overlaps { is_commit: flight.is_commit() });
            }
            flight
        };
        Some(self.flights.send(flight, self.now.instant))
    }

    /// Returns a call in progress.
    pub(crate) fn call(&self, id: u64) -> Option<&Call> {
        Some(&self.flights.all.iter().find(|it| it.id == id)?.call)
    }

    /// Returns whether marks of a shard are on their way to a store that answers.
    pub(super) fn writes_marks(&self, shard: u8) -> bool {
        let sent = self.flights.all.iter().flat_map(|it| match &it.call {
            Call::Mark(counts) => &counts[..],
            _ => &[],
        });
        let mut places = sent.map(|it| &it.0).chain(self.suspects.unwritten());
        self.flights.outage.is_none() && places.any(|it| it.shard == shard)
    }

    /// Returns a call that can run beside those in progress.
    fn plan_beside(&mut self) -> Option<Flight> {
        if self.flights.overlap == Overlap::None
            || self.flights.outage.is_some()
            || !self.erasures.is_empty()
            || self.unclaimed().next().is_some()
        {
            return None;
        }
        if self.flights.main().next().is_none() {
            self.plan()
        } else if self.allows_further_commit() && self.is_further_commit_due() {
            self.plan_turns()
        } else {
            self.plan_read_without_mail()
        }
    }

    fn allows_further_commit(&self) -> bool {
        self.flights.overlap == Overlap::Commits
            && self.flights.main().all(Flight::is_commit)
            && self.flights.main().count() < MAIN_CALLS_MAX
            && self.flights.turns_max == BATCH_TURNS_MAX
            && self.suspects.unwritten().next().is_none()
            && self.reservation().is_none()
            && !self.wants_only_pauses()
    }

    /// Returns whether a further commit pays now. If it does so later, the engine wakes then.
    fn is_further_commit_due(&mut self) -> bool {
        let has_turns = !self.committable().is_empty();
        if !has_turns && self.readable(self.reads.wants_mail).is_empty() {
            return false;
        }
        let wait = match self.flights.quickest {
            _ if has_turns && self.can_commit(OVERLAP_BYTES) => return true,
            Some(trip) if trip >= DISTANT => OVERLAP_AFTER.min(trip / MAIN_CALLS_MAX as u32),
            _ => OVERLAP_AFTER,
        };
        let latest = self.flights.main().filter_map(|it| it.sent_at).max();
        self.flights.overlap_at = latest.map(|it| it + wait).filter(|it| *it > self.now.instant);
        self.flights.overlap_at.is_none()
    }

    /// Returns the next call while no main one is in progress.
    fn plan(&mut self) -> Option<Flight> {
        if self.unclaimed().next().is_some() {
            let shards = self.unclaimed().collect();
            return Some(Flight::new(Call::Claim { shards, stamp: self.draw().cast_signed() }));
        }
        // A read would take the mark of a dropped turn for a crash.
        if self.suspects.must_restore() {
            return Some(Flight::new(Call::Mark(self.suspects.take_writes())));
        }
        let flight = match self.flights.has_erased {
            true => self.plan_work().or_else(|| self.plan_erasure()),
            false => self.plan_erasure().or_else(|| self.plan_work()),
        };
        self.flights.has_erased = matches!(flight, Some(Flight { call: Call::Erase(_), .. }));
        flight
    }

    fn plan_work(&mut self) -> Option<Flight> {
        let flight = match self.flights.has_prepared {
            true => self.plan_turns().or_else(|| self.plan_preparation()),
            false => self.plan_preparation().or_else(|| self.plan_turns()),
        };
        self.flights.has_prepared =
            matches!(flight, Some(Flight { call: Call::Mark(_) | Call::Reserve { .. }, .. }));
        flight
    }

    /// Returns the marks or the reservation for which turns wait.
    fn plan_preparation(&mut self) -> Option<Flight> {
        if self.suspects.unwritten().next().is_some() {
            return Some(Flight::new(Call::Mark(self.suspects.take_writes())));
        }
        self.reservation().map(Flight::new)
    }

    fn reservation(&self) -> Option<Call> {
        let rate = self.rate.as_ref().filter(|_| {
            self.turns.ready.with_mail() > 0 && self.has_free_turn() && !self.isolation.is_closed()
        })?;
        let starts = rate.wanted(self.letters.count, self.now.instant)?;
        Some(Call::Reserve { starts, interval: rate.interval })
    }

    /// Returns the next read or commit.
    fn plan_turns(&mut self) -> Option<Flight> {
        let choice = self.choose_batch();
        if !choice.writes {
            let batch = self.take_batch(choice);
            self.add_checks(batch);
            return self.plan_read();
        }
        if take(&mut self.flights.has_committed)
            && let Some(read) = self.plan_read()
        {
            return Some(read);
        }
        let batch = self.take_batch(choice);
        Some(Flight::with_turns(Call::Commit(self.commit_of(&batch).into()), batch))
    }
}
