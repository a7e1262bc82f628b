//! Circuit breakers.

mod state;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::{Subscription, Topic};

use self::state::{Breaker, Verdict};
pub use self::state::{BreakerOptions, BreakerState};
use super::Limiter;
use crate::call::Call;
use crate::chain::{Chain, Link};
use crate::error::CallError;
use crate::service::Outcome;

/// Refuses all calls to a failing service for a while, so that they fail at once and the service
/// can recover.
///
/// While it is closed, the breaker watches the most recent calls. If too many of them failed
/// [because of the service](CallError::is_the_services), it opens and refuses all calls. After a
/// while it is half open: it lets some trial calls through, and closes or opens again by their
/// outcomes.
///
/// An error that a method returns by `?` counts as a failure of the service. An error created by
/// [`Failure::new`](crate::Failure::new) counts as an answer: see [`Failure`](crate::Failure).
///
/// State changes are published as [events](CircuitBreaker::events). The metrics are the gauge
/// `umbel_service_breaker_state` (0 closed, 1 half open, 2 open) and the counter
/// `umbel_service_breaker_changes_total`. Add a breaker with [`Chain::circuit_breaker`].
///
/// (The breaker of `tower-resilience` reads the operating system's clock, so it can be neither
/// tested with paused time nor simulated.)
#[derive(Clone)]
pub struct CircuitBreaker {
    shared: Arc<Shared>,
}

/// An event: the state of a circuit breaker has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BreakerChange {
    /// The name of the breaker.
    pub name: Arc<str>,
    /// The new state.
    pub to: BreakerState,
}

struct Shared {
    name: Arc<str>,
    breaker: Mutex<Breaker>,
    changes: Topic<BreakerChange>,
}

impl CircuitBreaker {
    /// Creates a closed breaker. `name` identifies it in events and metrics, and is usually the
    /// name of the service.
    #[must_use]
    pub fn new(name: impl Into<Arc<str>>, options: BreakerOptions) -> Self {
        let (breaker, changes) = (Mutex::new(Breaker::new(options)), Topic::new("umbel.breaker"));
        Self { shared: Arc::new(Shared { name: name.into(), breaker, changes }) }
    }

    /// Returns the current state.
    #[must_use]
    pub fn state(&self) -> BreakerState {
        self.shared.breaker.lock().state(Instant::now())
    }

    /// Subscribes to the breaker's state changes from now on.
    #[must_use]
    pub fn events(&self) -> Subscription<BreakerChange> {
        self.shared.changes.subscribe()
    }
}

impl Shared {
    /// Runs a step of the breaker, and publishes the change if its state has changed.
    fn step<T>(&self, step: impl FnOnce(&mut Breaker, Instant) -> T) -> T {
        let now = Instant::now();
        let mut breaker = self.breaker.lock();
        let before = breaker.last_state();
        let stepped = step(&mut breaker, now);
        let to = breaker.last_state();
        if to != before {
            // Publish while the lock is held, so that changes arrive in order.
            let name = self.name.clone();
            self.changes.publish(BreakerChange { name, to });
            let labels = [("service", self.name.to_string())];
            metrics::gauge!("umbel_service_breaker_state", &labels).set(f64::from(to as u8));
            metrics::counter!("umbel_service_breaker_changes_total", &labels).increment(1);
            tracing::info!(target: "umbel::service", service = %self.name, ?to, "circuit breaker");
        }
        stepped
    }
}

impl Chain {
    /// Adds a circuit breaker inside the middleware added before.
    #[must_use]
    pub fn circuit_breaker(mut self, breaker: &CircuitBreaker) -> Self {
        self.breakers.push(breaker.clone());
        let shared = breaker.shared.clone();
        self.link(move |next| Arc::new(BreakerLink { shared: shared.clone(), next }))
    }
}

struct BreakerLink {
    shared: Arc<Shared>,
    next: Arc<dyn Link>,
}

/// A call that was let through. Its result is recorded when this value is dropped.
struct AdmittedCall<'a> {
    shared: &'a Shared,
    /// The number of the phase in which the call was let through.
    phase_number: u64,
    verdict: Verdict,
}

impl Drop for AdmittedCall<'_> {
    fn drop(&mut self) {
        let (phase_number, verdict) = (self.phase_number, self.verdict);
        self.shared.step(|breaker, now| breaker.ended(now, phase_number, verdict));
    }
}

impl Link for BreakerLink {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            let phase_number = match self.shared.step(Breaker::admit) {
                Ok(phase_number) => phase_number,
                Err(again_after) => return Err(self.rejected(again_after)),
            };
            let mut admitted =
                AdmittedCall { shared: &self.shared, phase_number, verdict: Verdict::Ignored };
            let outcome = self.next.call(call).await;
            admitted.verdict = match &outcome {
                Err(why) if why.is_the_services() => Verdict::Failure,
                // A refusal by another middleware gives no information about the service.
                Err(CallError::Rejected { .. }) => Verdict::Ignored,
                _ => Verdict::Success,
            };
            drop(admitted);
            outcome
        })
    }
}

impl BreakerLink {
    fn rejected(&self, again_after: Duration) -> CallError {
        let service = self.shared.name.to_string();
        metrics::counter!("umbel_service_breaker_rejected_total", "service" => service)
            .increment(1);
        let (by, why) = (Limiter::CircuitBreaker.name().into(), "the service is failing".into());
        CallError::Rejected { by, why, again_after: Some(again_after) }
    }
}

impl fmt::Debug for CircuitBreaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CircuitBreaker")
            .field("name", &self.shared.name)
            .field("state", &self.shared.breaker.lock().last_state())
            .finish()
    }
}
