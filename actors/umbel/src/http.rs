//! HTTP routes of axum, with errors, idempotency keys and live responses.
//!
//! [`AppBuilder::routes`](crate::app::AppBuilder::routes) serves an axum `Router`, as on [the front page](crate). A handler
//! returns a [`Problem`] as its error. [`sse`] and [`websocket`] send a [feed](crate::live) to a browser.
//!
//! A program without an `App` starts an [`HttpServer`].
//!
//! The guides are `docs/guides/http-and-databases.md` and `docs/guides/web.md` in the repository.

pub use umbel_http::{
    Bearer, BearerError, Guarded, HttpOptions, HttpServer, HttpServerBuilder, IdempotencyKey,
    InstallError, LastEventId, Metrics, MountError, Mounted, Problem, ROUTES_MAX, Readiness,
    Retired, RouteDeadline, Routes, Secret, SseResponse, StartError, WebSocketResponse, axum,
    metrics_exporter_prometheus, serde_json, sse, websocket,
};
