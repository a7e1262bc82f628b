use std::time::Duration;

use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};

/// The delay before a supervisor restarts a failed child.
///
/// OTP has no such delay: its supervisors restart at once and give up when the intensity is
/// exceeded. A restart counts towards the intensity at the moment of the failure, with or without a
/// delay. A back-off therefore does not weaken the intensity.
///
/// The delay applies to restarts only. If a child fails to start while its supervisor *starts*, the
/// whole start fails, as in OTP. An actor whose dependency may be unavailable at that time should
/// connect after `pre_start`.
///
/// ```
/// use std::time::Duration;
/// use umbel::Backoff;
///
/// // at most 0.1 s, 0.2 s, 0.4 s ... up to 10 s; starts over after a minute without a failure
/// let backoff = Backoff::exponential(Duration::from_millis(100), Duration::from_secs(10))
///     .reset_after(Duration::from_secs(60));
/// # let _ = backoff;
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    curve: Curve,
    reset_after: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Curve {
    #[default]
    None,
    Constant(Duration),
    Exponential {
        min: Duration,
        max: Duration,
    },
}

impl Backoff {
    /// Restarts without a delay. This is the default, and what OTP does.
    pub const fn none() -> Self {
        Self { curve: Curve::None, reset_after: None }
    }

    /// Waits for the same time before each restart.
    pub const fn constant(wait: Duration) -> Self {
        Self { curve: Curve::Constant(wait), reset_after: None }
    }

    /// Waits for a random time that grows exponentially. The n-th delay in a row is between zero
    /// and `min * 2^(n-1)`, but at most `max`.
    ///
    /// This is the "full jitter" of "Exponential Backoff And Jitter" (AWS Architecture Blog, 2015):
    /// children that failed together should not all restart at the same moment. The random numbers
    /// come from the supervisor's seeded generator.
    pub const fn exponential(min: Duration, max: Duration) -> Self {
        Self { curve: Curve::Exponential { min, max }, reset_after: None }
    }

    /// Sets how long a child must run before its failures are forgotten. If it fails after that,
    /// its delays start over.
    ///
    /// Default: the longest delay of the back-off, which is `max` for an exponential one.
    #[must_use]
    pub const fn reset_after(mut self, stable: Duration) -> Self {
        self.reset_after = Some(stable);
        self
    }

    /// Returns how long a child must run before its consecutive failures are forgotten.
    pub fn stable_after(&self) -> Duration {
        self.reset_after.unwrap_or(match self.curve {
            Curve::None => Duration::ZERO,
            Curve::Constant(wait) => wait,
            Curve::Exponential { min, max } => max.max(min),
        })
    }

    /// Returns the longest possible delay after `failures` consecutive failures (at least 1).
    pub fn ceiling(&self, failures: u32) -> Duration {
        match self.curve {
            Curve::None => Duration::ZERO,
            Curve::Constant(wait) => wait,
            Curve::Exponential { min, max } => {
                // The shift cannot overflow. 2^31 times any useful minimum exceeds every practical
                // maximum.
                let doublings = failures.saturating_sub(1).min(31);
                min.saturating_mul(1 << doublings).min(max)
            }
        }
    }

    /// Draws the delay after `failures` consecutive failures (at least 1). The crate of the
    /// generator is exported as [`engine::rand`](crate::engine::rand).
    pub fn wait(&self, failures: u32, rng: &mut impl Rng) -> Duration {
        let ceiling = self.ceiling(failures);
        match self.curve {
            Curve::None | Curve::Constant(_) => ceiling,
            Curve::Exponential { .. } => {
                let nanos = u64::try_from(ceiling.as_nanos()).unwrap_or(u64::MAX);
                Duration::from_nanos(rng.random_range(0..=nanos))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;

    const MIN: Duration = Duration::from_millis(100);
    const MAX: Duration = Duration::from_secs(10);

    #[test]
    fn ceilings_double_up_to_the_cap() {
        let backoff = Backoff::exponential(MIN, MAX);
        let ceilings: Vec<_> = (1..=9).map(|n| backoff.ceiling(n).as_millis()).collect();
        assert_eq!(ceilings, [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]);
        assert_eq!(backoff.ceiling(u32::MAX), MAX);
    }

    #[test]
    fn a_wait_is_drawn_from_the_whole_range_below_its_ceiling() {
        let backoff = Backoff::exponential(MIN, MAX);
        let mut rng = StdRng::seed_from_u64(7);
        let waits: Vec<_> = (0..1000).map(|_| backoff.wait(3, &mut rng)).collect();
        assert!(waits.iter().all(|wait| *wait <= MIN * 4));
        assert!(waits.iter().any(|wait| *wait < MIN / 2));
        assert!(waits.iter().any(|wait| *wait > MIN * 7 / 2));
    }

    #[test]
    fn the_same_seed_draws_the_same_waits() {
        let backoff = Backoff::exponential(MIN, MAX);
        let draw = |seed| {
            let mut rng = StdRng::seed_from_u64(seed);
            (1..20).map(|n| backoff.wait(n, &mut rng)).collect::<Vec<_>>()
        };
        assert_eq!(draw(42), draw(42));
        assert_ne!(draw(42), draw(43));
    }

    #[test]
    fn a_cap_below_the_minimum_wins() {
        let backoff = Backoff::exponential(MAX, MIN);
        assert_eq!(backoff.ceiling(1), MIN);
    }
}
