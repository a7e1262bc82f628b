//! The decision to stop waiting for a node that has no room for publications.

use std::time::Duration;

use tokio::time::Instant;

use crate::lane::Obstacle;

/// The interval at which a waiting publisher looks at the node again.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The treatment that a subscriber asks for when it cannot keep up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// The subscriber loses messages.
    Drops,
    /// The publisher waits.
    Waits,
}

/// The times for which a publisher waits for a receiver that makes no progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    short: Duration,
    pub(super) long: Duration,
}

impl Patience {
    /// Returns the times for a node that pings at this interval. Its peers report their progress
    /// with each answer to a ping.
    pub(super) fn new(ping_interval: Duration) -> Self {
        let interval = ping_interval.max(Duration::from_secs(1));
        Self { short: interval.saturating_mul(2), long: interval.saturating_mul(10) }
    }
}

/// The times for which a link has made no progress, for each kind of obstacle. All publishers of a
/// node share them, so a stuck peer costs one wait.
#[derive(Debug, Default)]
pub(crate) struct Stalls {
    credit: Option<Stall>,
    large: Option<Stall>,
}

/// A time without progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stall {
    obstacle: Obstacle,
    seen_at: Instant,
    lasted: Duration,
    /// The part of `lasted` since the peer last reported that a subscriber holds its credit.
    unexplained: Duration,
}

impl Stalls {
    /// Records that a publisher faces `obstacle`, and returns the stall that this begins or continues.
    pub(super) fn observe(&mut self, obstacle: Obstacle, now: Instant) -> Stall {
        let kept = match obstacle {
            Obstacle::Credit(_) => &mut self.credit,
            Obstacle::Large(_) => &mut self.large,
        };
        let new =
            Stall { obstacle, seen_at: now, lasted: Duration::ZERO, unexplained: Duration::ZERO };
        let mut stall = kept.filter(|stall| stall.obstacle == obstacle).unwrap_or(new);
        // A longer gap may be a pause of this process, in which the peer's progress was not read.
        let passed = now.saturating_duration_since(stall.seen_at).min(LOOK_INTERVAL);
        stall.seen_at = stall.seen_at.max(now);
        stall.lasted += passed;
        stall.unexplained += passed;
        *kept.insert(stall)
    }

    /// Records the peer's report that a subscriber holds credit. That subscriber is reading, because
    /// it would be disconnected otherwise.
    pub(crate) fn explain(&mut self) {
        for stall in [&mut self.credit, &mut self.large].into_iter().flatten() {
            stall.unexplained = Duration::ZERO;
        }
    }
}

impl Stall {
    /// Returns whether a publisher skips a node whose subscribers have this pace.
    pub(super) fn exceeds(&self, patience: Patience, pace: Pace) -> bool {
        match (pace, self.obstacle) {
            (Pace::Drops, Obstacle::Credit(_)) => self.lasted >= patience.short,
            // A healthy node shows no progress while it decodes a large message, at a low priority.
            (Pace::Drops, Obstacle::Large(_)) => self.lasted >= patience.long,
            (Pace::Waits, _) => self.unexplained >= patience.long,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_pause_of_the_publishers_process_is_not_taken_for_a_stall_of_the_peer() {
        let (mut stalls, now) = (Stalls::default(), Instant::now());
        stalls.observe(Obstacle::Credit(1), now);
        let stall = stalls.observe(Obstacle::Credit(1), now + 60 * SECOND);
        assert!(!stall.exceeds(Patience::new(SECOND), Pace::Drops));
    }

    #[test]
    fn credit_that_a_subscriber_holds_keeps_only_the_publishers_of_waiting_subscribers_waiting() {
        let (mut stalls, now) = (Stalls::default(), Instant::now());
        let looks = (0..200).map(|look| {
            stalls.explain();
            stalls.observe(Obstacle::Credit(1), now + look * LOOK_INTERVAL)
        });
        let stall = looks.collect::<Vec<_>>()[199];
        let skips =
            [Pace::Drops, Pace::Waits].map(|pace| stall.exceeds(Patience::new(SECOND), pace));
        assert_eq!(skips, [true, false]);
    }

    #[test]
    fn progress_of_the_data_lane_does_not_hide_a_stall_of_large_messages() {
        let (mut stalls, now) = (Stalls::default(), Instant::now());
        let skipped = (0..200).find(|look| {
            let now = now + *look * LOOK_INTERVAL;
            let stalls = [Obstacle::Credit((*look).into()), Obstacle::Large(1)]
                .map(|obstacle| stalls.observe(obstacle, now));
            stalls.iter().any(|stall| stall.exceeds(Patience::new(SECOND), Pace::Drops))
        });
        assert_eq!(skipped, Some(100));
    }
}
