use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use governor::clock::{Clock, Reference};
use governor::middleware::NoOpMiddleware;
use governor::nanos::Nanos;
use governor::state::{InMemoryState, NotKeyed};
use governor::{Quota, RateLimiter};
use tokio::time::Instant;

use super::{Flow, Limiter, Middleware};
use crate::call::Call;
use crate::error::CallError;

/// Limits the number of calls per second, with bursts. Further calls are
/// [refused](CallError::Rejected), with the time after which they may be made again. Uses
/// `governor` with tokio's clock.
#[derive(Debug)]
pub struct RateLimit {
    quota: Quota,
    limiter: RateLimiter<NotKeyed, InMemoryState, TokioClock, NoOpMiddleware<Since>>,
    clock: TokioClock,
}

impl RateLimit {
    /// Creates a limit of `calls` per second (at least 1). A burst may be of the same number.
    #[must_use]
    pub fn per_second(calls: u32) -> Self {
        Self::of(Quota::per_second(NonZeroU32::new(calls).unwrap_or(NonZeroU32::MIN)))
    }

    /// Sets the maximum number of calls in a burst (at least 1).
    #[must_use]
    pub fn burst(self, calls: u32) -> Self {
        Self::of(self.quota.allow_burst(NonZeroU32::new(calls).unwrap_or(NonZeroU32::MIN)))
    }

    fn of(quota: Quota) -> Self {
        let clock = TokioClock(Arc::new(std::sync::OnceLock::new()));
        Self { quota, limiter: RateLimiter::direct_with_clock(quota, clock.clone()), clock }
    }
}

impl Middleware for RateLimit {
    async fn before(&self, _: &mut Call) -> Result<Flow, CallError> {
        match self.limiter.check() {
            Ok(()) => Ok(Flow::Continue),
            Err(until) => {
                let now = self.clock.now();
                Err(CallError::Rejected {
                    by: Limiter::RateLimit.name().into(),
                    why: format!("limit of {} calls per second reached", self.calls_per_second()),
                    again_after: Some(until.wait_time_from(now)),
                })
            }
        }
    }
}

impl RateLimit {
    fn calls_per_second(&self) -> u32 {
        let interval = self.quota.replenish_interval();
        u32::try_from(Duration::from_secs(1).as_nanos() / interval.as_nanos().max(1))
            .unwrap_or(u32::MAX)
    }
}

/// Tokio's clock, measured from its first use, because a chain may be created before the runtime.
#[derive(Clone, Debug)]
struct TokioClock(Arc<std::sync::OnceLock<Instant>>);

impl Clock for TokioClock {
    type Instant = Since;

    fn now(&self) -> Since {
        let now = Instant::now();
        // Measure from the first use: `governor` also calculates with times before now.
        let since = now.saturating_duration_since(*self.0.get_or_init(|| now));
        Since(since)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Since(Duration);

impl std::ops::Add<Nanos> for Since {
    type Output = Self;

    fn add(self, other: Nanos) -> Self {
        Self(self.0.saturating_add(other.into()))
    }
}

impl Reference for Since {
    fn duration_since(&self, earlier: Self) -> Nanos {
        self.0.saturating_sub(earlier.0).into()
    }

    fn saturating_sub(&self, duration: Nanos) -> Self {
        Self(self.0.saturating_sub(duration.into()))
    }
}
