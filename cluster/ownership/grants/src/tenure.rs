//! The lease of a session, as its node counts it.

use std::time::Duration;

/// The time until which a node may act under its session, and the schedule of its renewals.
#[derive(Clone, Debug)]
pub struct Tenure {
    lease: Duration,
    /// The time at which the session lapses without another confirmation.
    lapses_at: Duration,
    is_confirmed: bool,
    renews_at: Duration,
}

/// A request to renew a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// A time at which the request was not yet sent.
    pub sent: Duration,
}

impl Tenure {
    /// Begins to count for a new session. The node may act after the first confirmation.
    #[must_use]
    pub fn new(now: Duration, lease: Duration) -> Self {
        Self { lease, lapses_at: now + lease, is_confirmed: false, renews_at: now }
    }

    /// Returns a renewal to send, if one is due: six times in each lease, and four times as often
    /// while the confirmation is missing.
    pub fn renew(&mut self, now: Duration) -> Option<Renewal> {
        (now >= self.renews_at && !self.has_lapsed(now)).then(|| {
            self.renews_at = now + self.lease / 24;
            Renewal { sent: now }
        })
    }

    /// Makes a renewal due at once, for example because there is a new leader.
    pub fn hurry(&mut self) {
        self.renews_at = Duration::ZERO;
    }

    /// Extends the lease, unless it has lapsed.
    pub fn confirmed(&mut self, now: Duration, Renewal { sent }: Renewal) {
        if !self.has_lapsed(now) {
            self.lapses_at = self.acts_until().max(sent + self.lease / 20 * 19);
            self.renews_at = self.renews_at.max(sent + self.lease / 6);
            self.is_confirmed = true;
        }
    }

    /// Returns the time from which the node must not act.
    #[must_use]
    pub fn acts_until(&self) -> Duration {
        if self.is_confirmed { self.lapses_at } else { Duration::ZERO }
    }

    /// Returns whether the session has ended for good. The node must enrol again.
    #[must_use]
    pub fn has_lapsed(&self, now: Duration) -> bool {
        now >= self.lapses_at
    }

    /// Returns the time of the next renewal, or of the lapse.
    #[must_use]
    pub fn wakes_at(&self) -> Duration {
        self.renews_at.min(self.lapses_at)
    }
}
