//! The defences against sealed messages that are sent again.
//!
//! A request needs a ticket of its receiver. That holds over moves and restarts, and needs no clocks in step.
//! A publication has many receivers, so it has a number and a date instead.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel_agents::__private::digest;

use crate::agents::envelope::Flaw;

/// Maximum number of unused tickets of one agent. A further one replaces the oldest.
const TICKETS_MAX: usize = 1024;

/// Time for which a ticket is valid. It bounds how long a request can be held back.
const TICKET_LASTS: Duration = Duration::from_secs(20);

/// Time by which the clock of a publisher may be behind that of a listener.
const SKEW_MS_MAX: u64 = 60_000;

/// Number of later publications of a node that may overtake one.
const OVERTAKERS_MAX: usize = 1024;

/// Number of publishing incarnations that a listener remembers.
const ORIGINS_MAX: usize = 1024;

/// The unused tickets of one agent. They are only in memory, so none outlives a move.
#[derive(Default)]
pub(crate) struct Tickets(VecDeque<(String, Instant)>);

/// The identity of a publication.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// A random name of the incarnation of the publishing node.
    pub(crate) origin: String,
    pub(crate) number: u64,
    pub(crate) sent_ms: u64,
}

/// The publications that one listener has seen.
pub(crate) struct Seen {
    /// The earliest date that an unknown origin may have.
    since_ms: u64,
    origins: BTreeMap<String, Origin>,
}

#[derive(Default)]
struct Origin {
    since_ms: u64,
    latest_ms: u64,
    /// All lower numbers count as seen.
    floor: u64,
    numbers: BTreeSet<u64>,
}

impl Tickets {
    pub(crate) fn issue(&mut self, now: Instant) -> String {
        self.expire(now);
        if self.0.len() == TICKETS_MAX {
            self.0.pop_front();
        }
        let ticket = digest::random::<16>();
        self.0.push_back((ticket.clone(), now));
        ticket
    }

    pub(crate) fn redeem(&mut self, ticket: &str, now: Instant) -> Result<(), Flaw> {
        self.expire(now);
        let at = self.0.iter().position(|it| it.0 == ticket).ok_or(Flaw::Stale)?;
        self.0.remove(at);
        Ok(())
    }

    fn expire(&mut self, now: Instant) {
        self.0.drain(..self.0.partition_point(|it| it.1 + TICKET_LASTS < now));
    }
}

impl Seen {
    pub(crate) fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms.saturating_sub(SKEW_MS_MAX), origins: BTreeMap::new() }
    }

    /// Remembers a publication, unless it may have been seen or is older than the listener.
    pub(crate) fn admit(&mut self, Stamp { origin, number, sent_ms }: Stamp) -> Result<(), Flaw> {
        if sent_ms < self.origins.get(&origin).map_or(self.since_ms, |it| it.since_ms) {
            return Err(Flaw::Stale);
        }
        let since_ms = self.since_ms;
        let origin = self.origins.entry(origin).or_insert(Origin { since_ms, ..Origin::default() });
        if number < origin.floor || !origin.numbers.insert(number) {
            return Err(Flaw::Stale);
        }
        origin.latest_ms = origin.latest_ms.max(sent_ms);
        if origin.numbers.len() > OVERTAKERS_MAX {
            origin.floor = origin.numbers.pop_first().map_or(0, |it| it + 1);
        }
        if self.origins.len() > ORIGINS_MAX {
            // The date then refuses the publications whose numbers are forgotten.
            let oldest = self.origins.values().map(|it| it.latest_ms).min().unwrap_or(0);
            self.origins.retain(|_, it| it.latest_ms > oldest);
            self.since_ms = self.since_ms.max(oldest.saturating_add(1));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_000_000;

    fn stamp(origin: usize, number: usize, sent_ms: u64) -> Stamp {
        Stamp { origin: origin.to_string(), number: number as u64, sent_ms }
    }

    #[test]
    fn a_ticket_is_valid_once_for_20_seconds_and_among_the_last_1024() {
        let (mut tickets, now) = (Tickets::default(), Instant::now());
        let all = Vec::from_iter((0..=TICKETS_MAX).map(|_| tickets.issue(now)));
        let end = now + TICKET_LASTS;
        assert_eq!(tickets.redeem(&all[0], now), Err(Flaw::Stale));
        assert_eq!(tickets.redeem(&all[1], end), Ok(()));
        assert_eq!(tickets.redeem(&all[1], end), Err(Flaw::Stale));
        assert_eq!(tickets.redeem(&all[2], end + Duration::from_millis(1)), Err(Flaw::Stale));
        assert!(tickets.0.is_empty());
    }

    #[test]
    fn a_publication_is_admitted_once_even_if_1024_others_have_overtaken_it() {
        let mut seen = Seen::new(NOW_MS);
        for number in (2..2 + OVERTAKERS_MAX).chain([1]) {
            assert_eq!(seen.admit(stamp(0, number, NOW_MS)), Ok(()));
        }
        for number in 0..2 + OVERTAKERS_MAX {
            assert_eq!(seen.admit(stamp(0, number, NOW_MS)), Err(Flaw::Stale));
        }
        assert_eq!(seen.origins["0"].numbers.len(), OVERTAKERS_MAX);
    }

    #[test]
    fn a_publication_from_more_than_a_minute_before_the_listener_is_refused() {
        let mut seen = Seen::new(NOW_MS);
        assert_eq!(seen.admit(stamp(0, 2, NOW_MS - SKEW_MS_MAX)), Ok(()));
        for origin in [0, 1] {
            assert_eq!(seen.admit(stamp(origin, 1, NOW_MS - SKEW_MS_MAX - 1)), Err(Flaw::Stale));
        }
    }

    #[test]
    fn the_publications_of_a_forgotten_origin_stay_refused() {
        let mut seen = Seen::new(NOW_MS);
        for origin in 0..=ORIGINS_MAX {
            assert_eq!(seen.admit(stamp(origin, 0, NOW_MS + origin as u64)), Ok(()));
        }
        assert_eq!(seen.origins.len(), ORIGINS_MAX);
        assert_eq!(seen.admit(stamp(0, 1, 2 * NOW_MS)), Ok(()));
        assert_eq!(seen.admit(stamp(0, 0, NOW_MS)), Err(Flaw::Stale));
    }
}
