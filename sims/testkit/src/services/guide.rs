//! A service whose methods call other services and the service itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::sleep;
use umbel_services::{
    CallContext, CallError, CallOptions, Failure, Handle, HandleBatch, HostOptions, Hosted, Method,
    Methods, Service, ServiceHost, ServiceManager,
};

const SECOND: Duration = Duration::from_secs(1);

fn once() -> CallOptions {
    CallOptions::new().retries(0)
}

/// Calls the first of these services, which then calls the next one, and so on.
#[derive(Clone, Serialize, Deserialize)]
pub struct Visit(pub Vec<String>);

impl Method for Visit {
    const NAME: &'static str = "visit";
    type Answer = usize;
}

/// Makes this number of concurrent calls to its own service, each of which visits these services.
#[derive(Clone, Serialize, Deserialize)]
pub struct Spread(pub usize, pub Vec<String>);

impl Method for Spread {
    const NAME: &'static str = "spread";
    type Answer = ();
}

/// Like `Visit`, in batches.
#[derive(Clone, Serialize, Deserialize)]
pub struct Tour(pub Vec<String>);

impl Method for Tour {
    const NAME: &'static str = "tour";
    type Answer = usize;
}

/// The number of innermost visits that are running, and its maximum so far.
pub type Running = Arc<(AtomicUsize, AtomicUsize)>;

pub struct Guide {
    services: ServiceManager,
    running: Running,
}

impl Service for Guide {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Visit>().on::<Spread>().on_batch::<Tour>(3)
    }
}

impl Guide {
    async fn visit(&self, mut services: Vec<String>) -> Result<usize, Failure> {
        if services.is_empty() {
            let (running, most) = &*self.running;
            most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            sleep(SECOND / 1_000).await;
            running.fetch_sub(1, Ordering::SeqCst);
            return Ok(0);
        }
        sleep(SECOND / 1_000).await;
        let next = services.remove(0);
        Ok(1 + self.services.service(&next).call_with(once(), Visit(services)).await?)
    }
}

impl Handle<Visit> for Guide {
    async fn handle(&self, Visit(services): Visit, _: &CallContext) -> Result<usize, Failure> {
        self.visit(services).await
    }
}

impl Handle<Spread> for Guide {
    async fn handle(
        &self,
        Spread(calls, next): Spread,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let service = self.services.service(&context.service);
        let calls = (0..calls).map(|_| service.call_with(once(), Visit(next.clone())));
        futures_util::future::try_join_all(calls).await?;
        Ok(())
    }
}

impl HandleBatch<Tour> for Guide {
    async fn handle_batch(&self, tours: Vec<Tour>) -> Vec<Result<usize, Failure>> {
        futures_util::future::join_all(tours.into_iter().map(|Tour(services)| self.visit(services)))
            .await
    }
}

/// Starts a guide service with this name.
pub async fn start(
    services: &ServiceManager,
    name: &str,
    options: HostOptions,
    running: &Running,
) -> Hosted {
    let (guides, running) = (services.clone(), running.clone());
    let make = move || Guide { services: guides.clone(), running: running.clone() };
    services.start(ServiceHost::new(name, make).options(options)).await.unwrap().unwrap()
}

/// Makes `callers` concurrent calls with the same request.
pub async fn at_once<M: Method<Answer: Send>>(
    services: &ServiceManager,
    callers: usize,
    service: &str,
    request: M,
) -> Vec<Result<M::Answer, CallError>> {
    let mut calls = JoinSet::new();
    for _ in 0..callers {
        let (handle, request) = (services.service(service), request.clone());
        calls.spawn(async move { handle.call_with(once(), request).await });
    }
    calls.join_all().await
}

pub fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}
