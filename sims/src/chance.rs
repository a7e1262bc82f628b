//! The only source of randomness in a run.

use std::time::Duration;

/// SplitMix64 (Steele, Lea and Flood, *Fast Splittable Pseudorandom Number Generators*, 2014). It
/// is short and never changes between builds, so a seed that failed once can always be run again.
#[derive(Clone, Debug)]
pub struct Chance(u64);

impl Chance {
    /// Creates the generator of a seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a generator for one purpose in a run of `seed`. It is named by numbers, and its
    /// output does not depend on other draws. So a run with one fault less is otherwise the same
    /// run, which makes a reduction possible.
    pub fn of(seed: u64, name: &[u64]) -> Self {
        let mix = |seed: u64, part: &u64| Self(seed ^ part.wrapping_add(1)).next();
        Self(name.iter().fold(seed, mix))
    }

    /// Returns the next 64 bits.
    #[allow(clippy::should_implement_trait, reason = "the numbers never end")]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`. The bound is small, so the bias of the remainder does not
    /// matter.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound.max(1) as u64) as usize
    }

    /// Returns a number from 1 to `most`, or 0 if that is 0. Each number of binary digits is equally likely.
    pub fn logarithmic(&mut self, most: u64) -> u64 {
        let least = 1 << self.below(most.max(1).ilog2() as usize + 1);
        (least + self.next() % least).min(most)
    }

    /// Returns true in one of `bound` cases.
    pub fn one_in(&mut self, bound: usize) -> bool {
        self.below(bound) == 0
    }

    /// Returns a duration from `least` to `most`, in microseconds.
    pub fn between(&mut self, least: Duration, most: Duration) -> Duration {
        let span = most.saturating_sub(least).as_micros() as usize;
        least + Duration::from_micros(self.below(span + 1) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generator_returns_the_published_numbers() {
        // The first outputs for seed 0 of the authors' C program.
        let mut chance = Chance::new(0);
        assert_eq!(chance.next(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(chance.next(), 0x6e78_9e6a_a1b9_65f4);
    }
}
