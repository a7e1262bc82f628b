//! The pure decisions of a pool: when to start a sandbox, and how long to wait after failures.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::Backoff;

use crate::sandboxes::{PoolView, SandboxError};

/// The number of failed starts in a row from which on a pool waits between attempts.
const FAILURES_MAX: u32 = 5;

/// The delays between those attempts. The pool waits for the whole ceiling, without jitter.
const BACKOFF: Backoff = Backoff::exponential(Duration::from_secs(1), Duration::from_secs(60));

#[derive(Default)]
pub(crate) struct Pool {
    /// The ids of the ready sandboxes, the oldest first.
    pub(crate) ready: VecDeque<String>,
    /// The number of times that its template was replaced.
    pub(super) generation: u64,
    size: usize,
    starting: usize,
    /// The number of starts that the last change of size still needs.
    owed: usize,
    failures: u32,
    failure: Option<SandboxError>,
    not_before: Option<Instant>,
}

impl Pool {
    /// Sets the size, and returns the sandboxes that exceed it.
    pub(super) fn resize(&mut self, size: usize) -> VecDeque<String> {
        (self.size, self.owed) = (size, size.saturating_sub(self.ready.len()));
        self.forget_failures();
        self.ready.split_off(size.min(self.ready.len()))
    }

    /// Marks the sandboxes that are starting as unwanted. The ready ones leave with the next change of size.
    pub(super) fn outdate(&mut self) {
        self.generation += 1;
    }

    /// Forgets the starts and the timer of the actor's previous incarnation.
    pub(super) fn restart(&mut self) {
        (self.starting, self.not_before) = (0, None);
    }

    /// Counts one more start, if one is due.
    pub(super) fn begin(&mut self, now: Instant, starts_max: usize) -> bool {
        let starts_max = if self.failures > 0 { 1 } else { starts_max };
        let is_due = self.ready.len() + self.starting < self.size
            && self.starting < starts_max
            && self.not_before <= Some(now);
        self.starting += usize::from(is_due);
        is_due
    }

    /// Ends a start, and returns whether the pool keeps its sandbox.
    pub(super) fn succeed(&mut self, id: Option<String>) -> bool {
        self.starting -= 1;
        self.forget_failures();
        let Some(id) = id.filter(|_| self.ready.len() < self.size) else { return false };
        self.ready.push_back(id);
        self.owed = self.owed.saturating_sub(1);
        true
    }

    /// Ends a start after an error, and returns the time to wait.
    pub(super) fn fail(&mut self, now: Instant, why: SandboxError) -> Option<Duration> {
        self.starting -= 1;
        (self.failures, self.failure) = (self.failures.saturating_add(1), Some(why));
        let delay = BACKOFF.ceiling(self.failures.checked_sub(FAILURES_MAX)? + 1);
        self.not_before = Some(now + delay);
        Some(delay)
    }

    /// Returns the outcome of the last change of size, once it has one.
    pub(super) fn outcome(&self) -> Option<Result<(), SandboxError>> {
        if self.owed == 0 { Some(Ok(())) } else { self.failure.clone().map(Err) }
    }

    pub(crate) fn view(&self) -> PoolView {
        PoolView {
            size: self.size,
            ready: self.ready.len(),
            starting: self.starting,
            reason: self.failure.as_ref().map(ToString::to_string),
        }
    }

    fn forget_failures(&mut self) {
        (self.failures, self.failure, self.not_before) = (0, None, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_five_failures_a_pool_waits_and_it_never_exceeds_its_size() {
        let (mut pool, mut now) = (Pool::default(), Instant::now());
        pool.resize(3);
        for seconds in [0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 60] {
            assert!(pool.begin(now, 8));
            let delay = pool.fail(now, SandboxError::InUse).unwrap_or_default();
            assert_eq!(delay.as_secs(), seconds);
            assert!(seconds == 0 || !pool.begin(now, 8));
            now += delay;
        }
        assert!(pool.begin(now, 8) && pool.succeed(Some("a".into())));
        assert_eq!([(); 3].map(|()| pool.begin(now, 8)), [true, true, false]);
        assert_eq!(pool.resize(0), ["a"]);
        assert!(!pool.succeed(Some("b".into())));
    }
}
