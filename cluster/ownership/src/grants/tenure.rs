//! The lease of a session, as its node counts it.

use std::time::Duration;

/// The time until which a node may act under its session, and the schedule of its renewals.
#[derive(Clone, Debug)]
pub struct Tenure {
    lease: Duration,
    /// The time at which the lease ends without another confirmation.
    lapses_at: Duration,
    is_confirmed: bool,
    renews_at: Duration,
    freeze_max: Duration,
    /// The time at which the node has noticed the end of its lease.
    frozen_at: Option<Duration>,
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
        Self {
            lease,
            lapses_at: now + lease,
            is_confirmed: false,
            renews_at: now,
            freeze_max: Duration::ZERO,
            frozen_at: None,
        }
    }

    /// Lets the session outlast the end of its lease by this time, in which the node renews and does not act.
    ///
    /// The time begins at the first [`renew`](Self::renew) after that end, so a pause of the node does not use it up.
    #[must_use]
    pub fn freeze_max(self, freeze_max: Duration) -> Self {
        Self { freeze_max, ..self }
    }

    /// Returns a renewal to send, if one is due: six times in each lease, and four times as often
    /// while the confirmation is missing.
    pub fn renew(&mut self, now: Duration) -> Option<Renewal> {
        if now >= self.lapses_at && !self.freeze_max.is_zero() {
            self.frozen_at.get_or_insert(now);
        }
        (now >= self.renews_at && !self.has_lapsed(now)).then(|| {
            self.renews_at = now + self.lease / 24;
            Renewal { sent: now }
        })
    }

    /// Makes a renewal due at once, for example because there is a new leader.
    pub fn hurry(&mut self) {
        self.renews_at = Duration::ZERO;
    }

    /// Extends the lease, unless the session has lapsed.
    pub fn confirmed(&mut self, now: Duration, Renewal { sent }: Renewal) {
        if !self.has_lapsed(now) {
            self.lapses_at = self.acts_until().max(sent + self.lease / 20 * 19);
            self.renews_at = self.renews_at.max(sent + self.lease / 6);
            self.is_confirmed = true;
            self.frozen_at.take_if(|_| now < self.lapses_at);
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
        now >= self.deadline() && (self.frozen_at.is_some() || self.freeze_max.is_zero())
    }

    /// Returns the time of the next renewal, of the end of the lease, or of the lapse.
    #[must_use]
    pub fn wakes_at(&self) -> Duration {
        self.renews_at.min(self.deadline())
    }

    fn deadline(&self) -> Duration {
        self.frozen_at.map_or(self.lapses_at, |since| since.saturating_add(self.freeze_max))
    }
}
