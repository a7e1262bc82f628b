//! The times at which a holder reads its mail without a hint.

#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::time::Instant;

use super::Engine;
use super::flights::Call;
use super::shard_set::ShardSet;
use crate::store::probe::Safeguard;

/// Interval at which a holder reads its mail without a hint. This also shows a lost shard.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Polls {
    pub(super) next_at: Instant,
    /// The time from which the polls count, if they keep step with those of other kinds.
    from: Option<Instant>,
    /// True if the last tick has begun a poll while the kind made no call and expected no mail.
    pub(super) is_idle: bool,
}

impl Polls {
    pub(super) fn new(now: Instant) -> Self {
        Self { next_at: now + POLL_INTERVAL, from: None, is_idle: false }
    }
}

impl Engine {
    pub(super) fn poll_if_due(&mut self) {
        let now = self.now.instant;
        self.polls.is_idle = false;
        if self.polls.next_at <= now {
            self.polls.is_idle = self.reads.wants_mail.is_empty() && self.flights.all.is_empty();
            self.reads.wants_pauses = true;
            self.cache.hot.expire(now);
            self.polls.next_at = now + self.poll_pause();
            if !self.omits(Safeguard::Polls) {
                self.reads.wants_mail = ShardSet::ALL;
            }
        }
    }

    /// Returns the time until the next poll. Idle kinds keep step, and busy ones drift apart, because each reads by itself.
    fn poll_pause(&mut self) -> Duration {
        let Some(from) = self.polls.from else { return POLL_INTERVAL };
        let early_ns = match self.polls.is_idle {
            true => (self.now.instant - from).as_nanos() % POLL_INTERVAL.as_nanos(),
            false => u128::from(self.draw()) % (POLL_INTERVAL.as_nanos() / 4),
        };
        POLL_INTERVAL.saturating_sub(Duration::from_nanos(early_ns as u64))
    }

    /// Sets the time from which the polls count.
    pub(crate) fn set_polls_from(&mut self, from: Option<Instant>) {
        self.polls.from = from;
    }

    /// Returns whether a new call is the poll of a kind that has no other work.
    pub(crate) fn is_idle_poll(&self, call: &Call) -> bool {
        self.polls.is_idle
            && self.requests.count + self.letters.count == 0
            && matches!(call, Call::Read(read, _) if !read.mail.is_empty())
    }
}
