//! Services as actors: typed methods behind a bounded queue and a pool of workers. Callers find a
//! service by name, on this node or another. Calls have deadlines, retries and middleware.
//!
//! ```
//! use umbel::System;
//! use umbel::services::serde_json::json;
//! use umbel::services::{Failure, ServiceHost, ServiceManager};
//!
//! struct Catalog;
//!
//! #[umbel::actor(service)]
//! impl Catalog {
//!     /// Returns the price of an item, in cents.
//!     #[idempotent]
//!     pub fn price(&self, item: String) -> Result<u64, Failure> {
//!         match item.as_str() {
//!             "tea" => Ok(250),
//!             item => Err(Failure::new(format!("there is no {item}"))),
//!         }
//!     }
//! }
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let services = ServiceManager::new(&System::new("shop"));
//! services.start(ServiceHost::new("catalog", || Catalog)).await?;
//!
//! let price = CatalogRef::service(&services, "catalog").price("tea".into()).await?;
//! assert_eq!(price, 250);
//! let price = services.call_json("catalog", "price", json!({ "item": "tea" })).await?;
//! assert_eq!(price, json!(250));
//! # Ok(())
//! # }
//! ```
//!
//! # Overview
//! | start here | for |
//! |---|---|
//! | `#[umbel::actor(service)]` | defining a service |
//! | [`serve`] | putting an actor or entities behind a service |
//! | [`Service`], [`Method`], [`Handle`], [`HandleBatch`] | a service by hand, or with batches |
//! | [`ServiceHost`], [`HostOptions`] | running it: queue, workers, deadlines, health checks, restarts |
//! | [`Figures`] | its request counts and response times |
//! | [`ServiceManager`], [`ServiceHandle`], [`CallOptions`] | calling it |
//! | [`BlockingServices`] | calling it from blocking code |
//! | [`CallError`], [`Executed`] | errors, and whether the request was executed |
//! | [`Chain`], [`Middleware`] | middleware around calls, including any [`tower::Layer`] |
//! | [`CircuitBreaker`], [`Bulkhead`], [`RateLimit`], [`Cache`], [`Fallback`], [`Metering`], [`Logging`] | ready-made middleware |
//! | [`ServicesConfig`] | configuring services by a file and environment variables |
//! | [`Directory`] | finding services: [`LocalDirectory`], or a cluster's registry through `umbel::cluster::ClusterDirectory` |
//!
//! # Guarantees
//! Every call ends by its deadline, with an answer or with an error that reports whether the
//! request was [executed](CallError::executed). A request that may have been executed is retried
//! only if its method is [idempotent](Method::IDEMPOTENT).
//!
//! All attempts of a call have the same [id](RequestId). An instance that has already executed the
//! request answers a retry with the outcome of the first execution. It keeps outcomes for
//! [`HostOptions::remember`], and loses them when it restarts.
//!
//! A request is not started if its caller has stopped waiting. If the deadline passes while the
//! request runs, it is dropped at its next await point.
//!
//! # Bounds
//! A host holds the requests that its [workers](HostOptions::workers) execute, and a queue with a
//! maximum number of [requests](HostOptions::queue) and [bytes](HostOptions::queue_bytes). It also
//! keeps a maximum number of [outcomes](HostOptions::remembered); their size depends on the
//! service.
//!
//! The host estimates from recent execution times whether a new request would finish within its
//! caller's deadline. If not, the request is refused as [busy](CallError::Busy) on arrival. Under
//! overload, the accepted requests therefore finish in time.
//!
//! A manager caches the instances of at most [`HANDLES_MAX`] services.
//!
//! # Traces
//! A call has one span at its caller and one at the service, with the fields of OpenTelemetry's
//! conventions for remote procedure calls. Their [`tracing`] target is `umbel::service`, their
//! level debug. A failed attempt is an event in the caller's span. In a system with
//! [`Traces`](umbel_actors::Traces), both spans belong to one trace, even if the service runs on
//! another node.

// Invariant: a service gets no requests before its first health check has passed.

mod call;
mod callers;
mod chain;
mod class;
mod config;
mod directory;
mod error;
mod failure;
mod figures;
mod host;
mod keyed;
mod message;
mod method;
mod middleware;
mod migrate;
mod payload;
mod policy;
mod served;
mod service;
mod services;
mod spans;

pub use call::{Call, CallContext, RequestId};
pub use chain::{Chain, Next};
pub use config::{
    CONFIG_BYTES_MAX, ConfigError, ConfigFormat, ConfigReader, ENVIRONMENT_PREFIX, ServicesConfig,
};
pub use directory::{Directory, DirectoryError, Follow, Instance, LocalDirectory};
pub use error::{CallError, Executed};
pub use failure::Failure;
pub use figures::{Figures, ResponseTimes};
pub use host::{HostOptions, ServiceChild, ServiceHost, ServiceRef, ServiceView};
pub use keyed::{Keyed, ServeKeyed};
pub use message::{Request, ServiceMessage};
pub use method::Method;
pub use middleware::{
    BreakerChange, BreakerOptions, BreakerState, Bulkhead, Cache, CacheOptions, CircuitBreaker,
    Fallback, Flow, Logging, Metering, Middleware, RateLimit,
};
pub use payload::{Payload, PayloadError};
pub use policy::{Placement, Policy};
pub use served::{
    Outlet, Sending, Serve, Served, ServedAnswer, ServedMethod, ServedReturns, serve,
};
pub use service::{Handle, HandleBatch, Methods, Service};
pub use services::{
    BlockingHandle, BlockingServices, CallOptions, HANDLES_IDLE, HANDLES_MAX, Hosted,
    ServiceHandle, ServiceManager, ServiceManagerBuilder, ServiceOptions, StartServiceError,
};
pub use umbel_config::{Problem as ConfigProblem, Source as ConfigSource, Tree as ConfigTree};
pub use {serde_json, tower};

/// Items for Umbel's own crates and for generated code. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::class::{class_of_call, class_of_failure, is_failed_turn};
    pub use crate::keyed::{Keyed, KeyedMethod, ServeKeyed};
    pub use crate::middleware::Limiter;
}
