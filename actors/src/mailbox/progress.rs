//! Detects whether an actor makes progress.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use umbel_supervision::Backoff;

/// The intervals between two checks.
const POLL: Backoff = Backoff::exponential(Duration::from_millis(1), Duration::from_millis(50));

/// A counter of the started and finished hooks of one incarnation. It is odd while a hook runs.
///
/// Only the actor writes it, with two plain stores for each message. An actor between two hooks is
/// ready for the next message, so a health check does not need to send it one. An actor that stays
/// in the same hook makes no progress.
#[derive(Debug, Default)]
pub(crate) struct Progress(AtomicU64);

impl Progress {
    /// Records that a hook starts.
    #[inline]
    pub(crate) fn begin(&self) {
        self.0.store(self.0.load(Ordering::Relaxed) | 1, Ordering::Relaxed);
    }

    /// Records that a hook has returned.
    #[inline]
    pub(crate) fn end(&self) {
        self.0.store((self.0.load(Ordering::Relaxed) | 1).wrapping_add(1), Ordering::Relaxed);
    }

    /// Returns the counter.
    pub(crate) fn steps(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Waits until the hook that is running now, if any, has returned.
    pub(crate) async fn wait(&self) {
        let now = self.0.load(Ordering::Relaxed);
        let mut checks = 0_u32;
        while now % 2 == 1 && self.0.load(Ordering::Relaxed) == now {
            checks = checks.saturating_add(1);
            sleep(POLL.ceiling(checks)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn between_two_hooks_an_actor_makes_progress_at_once() {
        let (progress, begun) = (Progress::default(), Instant::now());
        progress.wait().await;
        progress.begin();
        progress.end();
        progress.wait().await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn in_a_hook_an_actor_makes_progress_when_it_returns_though_the_next_has_started() {
        let progress = Arc::new(Progress::default());
        progress.begin();
        let asked = {
            let progress = progress.clone();
            tokio::spawn(async move { progress.wait().await })
        };
        sleep(Duration::from_secs(3600)).await;
        assert!(!asked.is_finished());
        progress.end();
        progress.begin();
        timeout(POLL.ceiling(u32::MAX), asked).await.unwrap().unwrap();
    }
}
