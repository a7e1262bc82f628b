//! The connection of a lane, and the schedule for its replacement.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::greeting::{Admitted, Path};
use crate::transport::{Proof, Renewable, Renewal};

/// Minimum time between two attempts to replace a connection. A certificate that expires sooner is
/// not worth another handshake.
const RETRY_MIN: Duration = Duration::from_millis(250);

/// Maximum time between two attempts.
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Maximum time between two checks of a peer's certificate. The wall clock may be changed at any
/// time.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The age at which a connection that needed small packets is replaced, to try large ones again. The
/// first value is for a single such connection, whose need may have been chance.
const FALLBACK_AGES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(20)];

/// The current connection of a lane.
pub(super) struct LaneConnection {
    pub(super) renewal: Renewal,
    pub(super) proof: Option<Proof>,
    pub(super) path: Path,
    pub(super) lifetime: Lifetime,
    /// The running dial for its replacement.
    pub(super) dial: Option<AbortOnDropHandle<()>>,
    /// Deadline of a replacement that has begun.
    pub(super) replace_deadline: Option<Instant>,
}

impl LaneConnection {
    /// Wraps the first connection of a lane. Also returns the stream for the lane.
    pub(super) fn new(admitted: Admitted, lifetime: Lifetime) -> (Renewable, Self) {
        let Admitted { stream, proof, path, .. } = admitted;
        let ((stream, renewal), lifetime) = (Renewable::new(stream), lifetime.on(&path));
        (stream, Self { renewal, proof, path, lifetime, dial: None, replace_deadline: None })
    }

    /// Replaces the connection by another one.
    pub(super) fn replace(&mut self, admitted: Admitted, lifetime: Lifetime) {
        let Admitted { stream, proof, mut path, .. } = admitted;
        if self.renewal.arrive(stream) {
            if path.fallbacks > 0 {
                path.fallbacks = path.fallbacks.saturating_add(self.path.fallbacks);
            }
            (self.proof, self.lifetime, self.path) = (proof, lifetime.on(&path), path);
        }
    }

    /// Returns the time of the next action for this connection.
    pub(super) fn due(&self) -> Instant {
        let Lifetime { renew_at, ends_at, check_at, .. } = self.lifetime;
        match self.replace_deadline {
            Some(replace_deadline) => replace_deadline.min(renew_at).min(check_at),
            None => ends_at.min(renew_at).min(check_at),
        }
    }
}

/// Times at which a connection is replaced, closed and checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lifetime {
    since: Instant,
    pub(super) renew_at: Instant,
    pub(super) ends_at: Instant,
    /// Next check of the peer's certificate. A check takes some tenths of a millisecond.
    pub(super) check_at: Instant,
    retry: Duration,
}

/// This node's role in a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Dialler,
    Acceptor,
}

impl Lifetime {
    /// Returns the schedule for a connection that is established at `now`.
    ///
    /// Its certificates are valid for `lasts`, and its maximum age is `age_max`. The dialler
    /// replaces it early enough for several attempts. `chance` spreads the replacements, so that
    /// links that came up together are not replaced together. If the dialler does not act, the
    /// acceptor sends it a reminder.
    pub(super) fn new(
        now: Instant,
        age_max: Duration,
        lasts: Duration,
        side: Side,
        chance: u64,
    ) -> Self {
        let span = age_max.min(lasts);
        let thousandths = match side {
            Side::Dialler => 700 + chance % 150,
            Side::Acceptor => 850 + chance % 50,
        } as u32;
        let renew_in = (span / 1000 * thousandths).max(RETRY_MIN);
        let retry = (span / 40).clamp(RETRY_MIN, RETRY_MAX);
        let (renew_at, ends_at) = (now + renew_in, now + age_max);
        let mut lifetime = Self { since: now, renew_at, ends_at, check_at: now, retry };
        lifetime.checked(now, lasts);
        lifetime
    }

    /// Moves the replacement forward if the connection needed small packets.
    fn on(mut self, path: &Path) -> Self {
        if path.fallbacks > 0 {
            self.replace_by(self.since + FALLBACK_AGES[usize::from(path.fallbacks > 1)]);
        }
        self
    }

    /// Schedules the next check after a successful one. The certificates are valid for another
    /// `lasts`.
    pub(super) fn checked(&mut self, now: Instant, lasts: Duration) {
        // A certificate is valid until the end of its last second.
        self.check_at = now + lasts.saturating_add(Duration::from_secs(1)).min(CHECK_INTERVAL_MAX);
    }

    /// Schedules the next attempt, when one begins or has failed.
    pub(super) fn postpone(&mut self, now: Instant) {
        self.renew_at = now + self.retry;
    }

    /// Moves the replacement forward to `at`, unless it is due earlier.
    pub(super) fn replace_by(&mut self, at: Instant) {
        self.renew_at = self.renew_at.min(at);
    }

    /// Returns whether the connection is old enough to be replaced at the peer's request.
    pub(super) fn may_be_replaced(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.since) >= RETRY_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 60 * 60);

    #[test]
    fn a_connection_is_replaced_before_its_age_and_before_a_certificate_expires() {
        let now = Instant::now();
        for chance in [0, 77, 149, u64::MAX] {
            let forever = Lifetime::new(now, DAY, Duration::MAX, Side::Dialler, chance);
            assert!(forever.renew_at >= now + DAY * 7 / 10 && forever.renew_at < now + DAY);
            assert_eq!(forever.ends_at, now + DAY);
            let hour = Lifetime::new(now, DAY, DAY / 24, Side::Dialler, chance);
            assert!(hour.renew_at < now + DAY / 24, "{chance}");
            let reminded = Lifetime::new(now, DAY, Duration::MAX, Side::Acceptor, chance);
            assert!(reminded.renew_at > forever.renew_at && reminded.renew_at < now + DAY);
        }
    }

    #[test]
    fn several_attempts_fit_into_the_lifetime_with_time_in_between() {
        let now = Instant::now();
        let mut lifetime = Lifetime::new(now, DAY, Duration::MAX, Side::Dialler, 149);
        let mut attempts = 0;
        while lifetime.renew_at < lifetime.ends_at {
            lifetime.postpone(lifetime.renew_at);
            attempts += 1;
        }
        assert!(attempts >= 4, "{attempts}");
        let mut expired = Lifetime::new(now, DAY, Duration::ZERO, Side::Dialler, 0);
        assert!(expired.renew_at >= now + RETRY_MIN);
        expired.postpone(now);
        assert!(expired.renew_at >= now + RETRY_MIN);
    }
}
