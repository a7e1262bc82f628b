//! Methods that answer requests in parallel, and that callers find by name on any node.
//!
//! Mark the type with [`#[actor(service)]`](crate::actor), and pass its [`ServiceHost`] to
//! [`AppBuilder::service`](crate::app::AppBuilder::service). A method refuses a request with a [`Failure`].
//!
//! The guide is `docs/guides/services.md` in the repository.

pub use umbel_services::{
    BlockingHandle, BlockingServices, BreakerChange, BreakerOptions, BreakerState, Bulkhead,
    CONFIG_BYTES_MAX, Cache, CacheOptions, Call, CallContext, CallError, CallOptions, Chain,
    CircuitBreaker, ConfigError, ConfigFormat, Directory, DirectoryError, ENVIRONMENT_PREFIX,
    Executed, Failure, Fallback, Figures, Flow, Follow, HANDLES_IDLE, HANDLES_MAX, Handle,
    HandleBatch, HostOptions, Hosted, Instance, Keyed, LocalDirectory, Logging, Method, Methods,
    Middleware, Next, Outlet, Payload, PayloadError, Placement, Policy, RateLimit, Request,
    RequestId, ResponseTimes, Sending, Serve, ServeKeyed, Served, ServedAnswer, ServedMethod,
    ServedReturns, Service, ServiceChild, ServiceHandle, ServiceHost, ServiceManager,
    ServiceManagerBuilder, ServiceMessage, ServiceOptions, ServiceRef, ServiceView, ServicesConfig,
    StartServiceError, serde_json, serve, tower,
};
