//! Backoff between dials, and the random numbers for it.
//!
//! The protocol is pure, so it may not import `umbel-supervision`, which has the usual `Backoff`.

use std::time::Duration;

use crate::protocol::PeersConfig;

/// The time of the next dial of a peer or a seed.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    pub(crate) attempts: u32,
    pub(crate) since: Duration,
    pub(crate) until: Duration,
}

impl Backoff {
    pub(crate) fn at_once(now: Duration) -> Self {
        Self { attempts: 0, since: now, until: now }
    }

    /// Sets the delay before the next dial. It is random, between zero and the maximum for the
    /// current number of `attempts` ("full jitter"). If this node `yields` to the other, a full
    /// step is added.
    pub(crate) fn wait(&mut self, config: &PeersConfig, now: Duration, yields: bool, random: u64) {
        let step = step(config, self.attempts);
        let yielded = if yields { step } else { Duration::ZERO };
        self.since = now;
        self.until = now.saturating_add(yielded).saturating_add(part_of(step, random));
    }

    pub(crate) fn failed(&mut self, config: &PeersConfig, now: Duration, random: u64) {
        self.attempts = self.attempts.saturating_add(1);
        self.wait(config, now, false, random);
    }

    /// Shortens the delay to `backoff_min`, because there is new information about the peer. It is
    /// never shorter than that, since the information may be false.
    pub(crate) fn hasten(&mut self, config: &PeersConfig) {
        self.until = self.until.min(self.since.saturating_add(config.backoff_min));
    }
}

fn step(config: &PeersConfig, attempts: u32) -> Duration {
    let factor = 1_u32.checked_shl(attempts).unwrap_or(u32::MAX);
    config.backoff_min.saturating_mul(factor).min(config.backoff_max)
}

fn part_of(step: Duration, random: u64) -> Duration {
    let nanos = u64::try_from(step.as_nanos()).unwrap_or(u64::MAX);
    let part = (u128::from(nanos) * u128::from(random)) >> 64;
    // The product of two 64-bit numbers, shifted by 64, fits 64 bits.
    Duration::from_nanos(part as u64)
}

/// A random number generator for one step, seeded with the random number that was passed in. It
/// uses SplitMix64 (Steele, Lea and Flood, *Fast Splittable Pseudorandom Number Generators*, OOPSLA
/// 2014).
#[derive(Debug)]
pub(crate) struct SplitMix64(u64);

impl SplitMix64 {
    pub(crate) fn from(entropy: u64) -> Self {
        Self(entropy)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_double_up_to_the_maximum_and_never_overflow() {
        let config = PeersConfig::default();
        let millis = [0, 1, 2, 5, 6, 31, 32, u32::MAX].map(|n| step(&config, n).as_millis());
        assert_eq!(millis, [100, 200, 400, 3200, 5000, 5000, 5000, 5000]);
    }

    #[test]
    fn a_delay_is_between_zero_and_one_step_and_yielding_adds_a_step() {
        let config = PeersConfig::default();
        let now = Duration::from_secs(9);
        let wait = |yields, random| {
            let mut backoff = Backoff::at_once(now);
            backoff.wait(&config, now, yields, random);
            (backoff.until - now).as_millis()
        };
        assert_eq!((wait(false, 0), wait(false, u64::MAX)), (0, 99));
        assert_eq!((wait(true, 0), wait(true, u64::MAX)), (100, 199));
    }

    #[test]
    fn the_random_numbers_are_those_of_splitmix64() {
        // The reference implementation's first output for the seed 1234567.
        assert_eq!(SplitMix64::from(1_234_567).next(), 6_457_827_717_110_365_317);
    }
}
