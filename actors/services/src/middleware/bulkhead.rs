use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tower::limit::GlobalConcurrencyLimitLayer;

use super::Limiter;
use crate::call::Call;
use crate::chain::{Chain, Link};
use crate::error::CallError;
use crate::service::Outcome;

/// Limits how many calls to a service run at the same time, and how many wait for that and for how
/// long. Further calls are [refused](CallError::Rejected), so a slow service does not block all of
/// its callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bulkhead {
    /// Maximum number of concurrent calls, at least 1. Default: 25.
    pub concurrent_max: usize,
    /// Maximum number of calls that wait for a permit. Default: 0.
    pub waiting_max: usize,
    /// Maximum time that a call waits for a permit. Default: 1 s.
    pub wait: Duration,
}

impl Default for Bulkhead {
    fn default() -> Self {
        Self { concurrent_max: 25, waiting_max: 0, wait: Duration::from_secs(1) }
    }
}

impl Chain {
    /// Adds a bulkhead inside the middleware added before.
    ///
    /// A reentrant call, which goes to a service that already waits for it, passes without a
    /// permit: the waiting call already holds one.
    #[must_use]
    pub fn bulkhead(self, options: Bulkhead) -> Self {
        let state = BulkheadState {
            options,
            permits: Semaphore::new(options.concurrent_max.clamp(1, Semaphore::MAX_PERMITS)),
            waiting: AtomicUsize::new(0),
        };
        let state = Arc::new(state);
        self.link(move |next| Arc::new(BulkheadLink { state: state.clone(), next }))
    }

    /// Adds a limit on the number of concurrent calls (at least 1) inside the middleware added
    /// before. Uses tower's `GlobalConcurrencyLimitLayer`.
    ///
    /// Further calls wait for their turn until their deadlines. To limit the number of waiting
    /// calls, use a [bulkhead](Chain::bulkhead). Reentrant calls pass, as they do there.
    #[must_use]
    pub fn concurrency_limit(self, calls: usize) -> Self {
        let calls = calls.clamp(1, Semaphore::MAX_PERMITS);
        let limit = Self::new().layer(GlobalConcurrencyLimitLayer::new(calls));
        self.link(move |next| Arc::new(LimitLink { limited: limit.around(next.clone()), next }))
    }
}

struct LimitLink {
    limited: Arc<dyn Link>,
    next: Arc<dyn Link>,
}

impl Link for LimitLink {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        if call.is_reentrant { self.next.call(call) } else { self.limited.call(call) }
    }
}

struct BulkheadState {
    options: Bulkhead,
    permits: Semaphore,
    waiting: AtomicUsize,
}

struct BulkheadLink {
    state: Arc<BulkheadState>,
    next: Arc<dyn Link>,
}

/// Counts a waiting call until dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Link for BulkheadLink {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        if call.is_reentrant {
            return self.next.call(call);
        }
        Box::pin(async move {
            let BulkheadState { options, permits, waiting } = &*self.state;
            let rejected = |why: String| {
                let service = call.context.service.to_string();
                metrics::counter!("umbel_service_bulkhead_rejected_total", "service" => service)
                    .increment(1);
                CallError::Rejected { by: Limiter::Bulkhead.name().into(), why, again_after: None }
            };
            let permit = match permits.try_acquire() {
                Ok(permit) => permit,
                Err(_) => {
                    let before = waiting.fetch_add(1, Ordering::AcqRel);
                    let _waiting = Waiting(waiting);
                    if before >= options.waiting_max {
                        let Bulkhead { concurrent_max, waiting_max, .. } = options;
                        return Err(rejected(format!(
                            "limit of {concurrent_max} running and {waiting_max} waiting calls reached"
                        )));
                    }
                    let wait = options.wait.min(call.context.remaining());
                    match timeout(wait, permits.acquire()).await {
                        Ok(permit) => permit.expect("the semaphore is never closed"),
                        Err(_) => return Err(rejected(format!("no permit within {wait:?}"))),
                    }
                }
            };
            let outcome = self.next.call(call).await;
            drop(permit);
            outcome
        })
    }
}
