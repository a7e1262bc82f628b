//! The times at which a holder may start mail. All holders of a kind reserve them in the store.

use std::time::Duration;

use tokio::time::Instant;

/// The time that a holder reserves at once, unless one turn needs more.
const SPAN: Duration = Duration::from_millis(100);

/// The longest wait for reserved time. A holder that ends takes its reservation with it.
pub(crate) const RESERVED_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) struct Rate {
    pub(super) interval: Duration,
    /// The number of reserved starts.
    left: u32,
    /// The time of the first of them, or else that of the next reservation.
    pub(super) next_at: Instant,
}

impl Rate {
    pub(super) fn new((turns, period): (u32, Duration), now: Instant) -> Self {
        Self { interval: (period / turns).max(Duration::from_micros(1)), left: 0, next_at: now }
    }

    /// Returns whether a turn may start. Starts that were not used in time expire, so that no burst follows.
    pub(super) fn allows(&mut self, now: Instant) -> bool {
        while self.left > 0 && self.next_at + SPAN.max(self.interval / 2) < now {
            self.take();
        }
        self.left > 0 && self.next_at <= now
    }

    pub(super) fn take(&mut self) {
        self.left -= 1;
        if self.left > 0 {
            self.next_at += self.interval;
        }
    }

    /// Returns the number of starts to reserve now for this number of letters.
    pub(super) fn wanted(&self, letters: usize, now: Instant) -> Option<u32> {
        let most = SPAN.as_nanos() / self.interval.as_nanos();
        (self.left == 0 && self.next_at <= now).then(|| most.min(letters as u128).max(1) as u32)
    }

    /// Takes the store's answer. After a refusal, `chance` gives each holder the same odds of the next start.
    pub(super) fn reserved(&mut self, starts: u32, wait: Duration, now: Instant, chance: u8) {
        if wait <= RESERVED_WAIT_MAX {
            (self.left, self.next_at) = (starts, now + wait);
        } else {
            self.next_at = now + wait.saturating_sub(RESERVED_WAIT_MAX / 256 * chance.into());
        }
    }
}
