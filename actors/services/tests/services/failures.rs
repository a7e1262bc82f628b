//! Effects of unexpected errors on retries, circuit breakers and stored outcomes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::{manager, system};
use serde::{Deserialize, Serialize};
use umbel_services::{
    BreakerOptions, BreakerState, CallContext, CallError, CallOptions, Chain, CircuitBreaker,
    Executed, Failure, Handle, Method, Methods, RequestId, Service, ServiceHost, ServiceManager,
    ServiceOptions,
};

/// Reads the stock. Idempotent.
#[derive(Clone, Serialize, Deserialize)]
struct Count;

impl Method for Count {
    const NAME: &'static str = "count";
    const IDEMPOTENT: bool = true;
    type Answer = ();
}

/// Changes the stock. Not idempotent.
#[derive(Clone, Serialize, Deserialize)]
struct Take;

impl Method for Take {
    const NAME: &'static str = "take";
    type Answer = ();
}

/// A stock whose database is broken.
struct Stock(Arc<AtomicUsize>);

impl Stock {
    fn query(&self) -> Result<(), std::io::Error> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Err(std::io::Error::other("no such table: item"))
    }
}

impl Service for Stock {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Count>().on::<Take>()
    }
}

impl Handle<Count> for Stock {
    async fn handle(&self, _: Count, _: &CallContext) -> Result<(), Failure> {
        Ok(self.query()?)
    }
}

impl Handle<Take> for Stock {
    async fn handle(&self, _: Take, _: &CallContext) -> Result<(), Failure> {
        Ok(self.query()?)
    }
}

async fn start(services: &ServiceManager) -> Arc<AtomicUsize> {
    let queries = Arc::new(AtomicUsize::new(0));
    let seen = queries.clone();
    services.start(ServiceHost::new("stock", move || Stock(seen.clone()))).await.unwrap();
    queries
}

#[tokio::test(start_paused = true)]
async fn an_unexpected_error_is_retried_only_if_the_method_is_idempotent() {
    let services = manager();
    let queries = start(&services).await;
    let why = services.call("stock", Count).await.unwrap_err();
    assert!(matches!(why, CallError::Failed(_)));
    assert_eq!(
        (why.to_string().as_str(), why.executed()),
        ("no such table: item", Executed::Unknown)
    );
    assert_eq!(queries.swap(0, Ordering::SeqCst), 4);
    services.call("stock", Take).await.unwrap_err();
    assert_eq!(queries.swap(0, Ordering::SeqCst), 1);
    // A repeated request is not executed again if the method is not idempotent.
    let id = RequestId::new(services.system());
    for _ in 0..2 {
        let options = CallOptions::new().id(id);
        services.service("stock").call_with(options, Take).await.unwrap_err();
    }
    assert_eq!(queries.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn unexpected_errors_open_the_circuit_breaker() {
    let options = BreakerOptions { calls_min: 5, ..BreakerOptions::default() };
    let breaker = CircuitBreaker::new("stock", options);
    let middleware = Chain::new().circuit_breaker(&breaker);
    let options = ServiceOptions { middleware, retries: 0, ..ServiceOptions::default() };
    let services = ServiceManager::builder(&system()).service("stock", options).build();
    let queries = start(&services).await;
    for _ in 0..12 {
        services.call("stock", Take).await.unwrap_err();
    }
    assert_eq!((breaker.state(), queries.load(Ordering::SeqCst)), (BreakerState::Open, 5));
}
