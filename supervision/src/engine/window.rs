use std::{collections::VecDeque, time::Duration};

use crate::Intensity;

/// Counts restarts in a sliding window.
#[derive(Clone, Debug)]
pub struct Window {
    intensity: Intensity,
    /// The times of the counted restarts, at most `intensity.restarts`.
    restarts: VecDeque<Duration>,
}

impl Window {
    /// Creates a window without restarts.
    #[must_use]
    pub fn new(intensity: Intensity) -> Self {
        Self { intensity, restarts: VecDeque::new() }
    }

    /// Returns the number of restarts within the period before `now`.
    pub(super) fn used(&self, now: Duration) -> u32 {
        let expired =
            self.restarts.partition_point(|at| now.saturating_sub(*at) > self.intensity.period);
        (self.restarts.len() - expired) as u32
    }

    /// Counts a restart and returns true, or returns false if it exceeds the limit.
    ///
    /// OTP, "Supervisor Behaviour", Maximum Restart Intensity: "If more than MaxR number of
    /// restarts occur in the last MaxT seconds", the supervisor gives up. A restart exactly one
    /// period ago still counts.
    pub fn admits(&mut self, now: Duration) -> bool {
        while let Some(oldest) = self.restarts.front() {
            if now.saturating_sub(*oldest) <= self.intensity.period {
                break;
            }
            self.restarts.pop_front();
        }
        if self.restarts.len() >= self.intensity.restarts as usize {
            return false;
        }
        self.restarts.push_back(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(restarts: u32) -> Window {
        Window::new(Intensity { restarts, period: Duration::from_secs(5) })
    }

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn restarts_are_allowed_up_to_the_intensity() {
        let mut window = window(2);
        assert!(window.admits(at(0)));
        assert!(window.admits(at(1)));
        assert!(!window.admits(at(2)));
    }

    #[test]
    fn an_intensity_of_zero_allows_no_restart() {
        assert!(!window(0).admits(at(0)));
    }

    #[test]
    fn a_restart_counts_until_more_than_a_period_has_passed() {
        let mut window = window(1);
        assert!(window.admits(at(0)));
        assert!(!window.clone().admits(at(5000)));
        assert!(window.admits(at(5001)));
    }
}
