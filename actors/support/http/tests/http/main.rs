//! Tests of the HTTP server, with real clients.

mod events;
mod http2;
mod metrics;
mod misbehavior;
mod routes;
mod server;
mod support;
