//! Tests of the HTTP server, with real clients.

mod metrics;
mod misbehavior;
mod routes;
mod server;
mod support;
