//! An HTTP server whose routes can be added, replaced and removed while it runs.
//!
//! ```
//! use std::time::Duration;
//!
//! use umbel::http::axum::{Router, routing::get};
//! use umbel::http::{HttpServer, Readiness, Routes};
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let routes = Routes::new();
//! let server = HttpServer::builder(routes.clone())
//!     .listen("127.0.0.1:0")
//!     .ready(|| async { Readiness::new().ready("catalog") })
//!     .start()
//!     .await?;
//!
//! let catalog = Router::new().route("/tea", get(|| async { "250" }));
//! let mut mounted = routes.mount("/catalog", catalog)?;       // GET /catalog/tea
//!
//! let better = Router::new().route("/tea", get(|| async { "240" }));
//! let retired = mounted.replace(better);                      // no request fails
//! assert!(retired.idle(Duration::from_secs(5)).await);        // running requests complete
//!
//! let interrupted = server.shutdown(Duration::from_secs(5)).await;
//! assert_eq!(interrupted, 0);
//! # Ok(())
//! # }
//! ```
//!
//! # Where things are
//! | start here | for |
//! |---|---|
//! | [`Routes`], [`Mounted`], [`Retired`] | mounting, replacing and removing routers |
//! | [`HttpServer`], [`HttpServerBuilder`], [`HttpOptions`] | serving them |
//! | [`Readiness`], [`Metrics`] | the content of `/readyz` and `/metrics` |
//! | [`Problem`] | error responses according to RFC 9457, also from the errors of calls |
//! | [`IdempotencyKey`] | requests that a client may repeat |
//! | [`sse`], [`websocket`], [`LastEventId`] | feeds for browsers |
//! | [`RouteDeadline`] | another deadline for one route |
//! | [`HttpServerBuilder::layer`] | CORS and other layers that also see the errors of the server |
//! | [`Bearer`], [`Secret`] | access by token |
//!
//! # Guarantees for handlers
//! * A request stays with the router that was mounted when the request arrived. Replacing or
//!   unmounting the router does not interrupt it. A shutdown lets it complete within the shutdown's
//!   timeout.
//! * A handler that exceeds its [deadline](HttpOptions::deadline) is dropped at its next `.await`.
//! * The handler of a POST, PUT, PATCH or DELETE goes on if its client leaves, until its end or its deadline.
//!   It counts towards the limits, and a shutdown waits for it. Its response is dropped, so work that should
//!   end with its client belongs in a streamed body.
//! * The handler of a GET or of another [safe method](axum::http::Method::is_safe) is dropped when its client leaves.
//!   With HTTP/1 that takes 5 s, because a client that closes only its writing half looks the same. Such a
//!   client gets its response if that begins within these 5 s, and never pauses for longer.
//! * If a handler panics, the client gets status 500, and the connection stays open.
//! * Error responses without a body become problems. So do those with at most 4 KiB of plain text,
//!   which becomes the detail. All other responses are sent unchanged.
//! * A request's body arrives as it was sent. If the client breaks it off, reading it fails.
//! * A page of another origin reaches no handler of a WebSocket, unless that origin is [listed](HttpServerBuilder::origins).
//! * The client's address is available as axum's [`ConnectInfo`](axum::extract::ConnectInfo).
//!
//! # Load balancers and Kubernetes
//! * Probe `/healthz` for liveness and `/readyz` for readiness. `/readyz` may take up to 5 s if the
//!   readiness check hangs. A Kubernetes probe times out after 1 s by default (`timeoutSeconds`),
//!   and counts that as not ready.
//! * The load balancer must close idle connections before the server does: see
//!   [`HttpOptions::idle`].
//! * It must stop sending requests before the port closes: see [`HttpServer::announce_shutdown`].
//!
//! # Limits
//! [`HttpOptions`] limits the number of connections, the size of headers, and the time that each
//! step may take. At most [`ROUTES_MAX`] routers can be mounted, under prefixes of at most
//! [`PREFIX_BYTES_MAX`] bytes. A connection with HTTP/2 has at most 200 requests in progress.
//! The clients of feeds have [their own limit](HttpServerBuilder::readers).
//!
//! # Metrics
//! These are recorded through [`metrics`](::metrics):
//!
//! | metric | labels | value |
//! |---|---|---|
//! | `umbel_http_requests_total` | `prefix`, `method`, `status` | finished requests; `status` is `2xx` and so on, or `gone` if the handler was dropped before its response |
//! | `umbel_http_request_seconds` | `prefix`, `method` | time until the response was passed on to the connection |
//! | `umbel_http_requests_under_way` | `prefix` | requests in progress |
//! | `umbel_http_connections` | | open connections |
//! | `umbel_http_readers` | | clients of [`sse`] and [`websocket`] |
//! | `umbel_http_readers_refused_total` | | such clients that were over the limit |
//! | `umbel_http_feed_errors_total` | `kind` | feeds that ended early: `interrupted`, `reset`, `skipped` or `failed` |
//! | `umbel_http_upgrades_cut_off_total` | | WebSockets and other upgraded connections that were cut off with their module |
//!
//! Clients cannot create labels: `prefix` is `none` if no router matches, and `method` is `other`
//! for non-standard methods. Each request is also logged with [`tracing`], at debug level.

// Invariants:
// - A router is dropped outside the lock of the routing table, because it may own other mounted routers.
// - A reader of a feed that has a connection of its own holds no permit of the limit `connections`. In HTTP/1,
//   a reader of server-sent events leaves hyper after the headers, which frees hyper's buffers.
// - `feeds` states the invariant of the ids from which a client resumes.

mod bearer;
mod connection;
mod deadline;
mod dispatch;
mod event;
mod feeds;
mod idempotency_key;
mod last_event_id;
mod listen;
mod metrics;
mod options;
mod origin;
mod phase;
mod problem;
mod readers;
mod readiness;
mod request_body;
mod routes;
mod server;
mod slots;
mod socket;
mod stream;
mod tracker;

pub use bearer::{Bearer, BearerError, Guarded};
pub use deadline::{Deadline, RouteDeadline};
pub use feeds::{SseResponse, WebSocketResponse, sse, websocket};
pub use idempotency_key::IdempotencyKey;
pub use last_event_id::LastEventId;
pub use metrics::{InstallError, Metrics};
pub use options::HttpOptions;
pub use problem::Problem;
pub use readiness::Readiness;
pub use routes::{MountError, Mounted, PREFIX_BYTES_MAX, RESERVED, ROUTES_MAX, Retired, Routes};
pub use server::{HttpServer, HttpServerBuilder, StartError};
pub use umbel_config::secret::Secret;
pub use {axum, metrics_exporter_prometheus, serde_json};

/// Items for Umbel's other crates. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::connection::{CancelAtHangUp, UpgradeEnd};
    pub use crate::metrics::keep_up;
    pub use crate::origin::Origins;
    pub use crate::readers::Reader;
    pub use crate::routes::Group;
}
