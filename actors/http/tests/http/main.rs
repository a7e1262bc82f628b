//! Tests of the HTTP server, with real clients.

mod events;
mod expiry;
mod http2;
mod layers;
mod metrics;
mod misbehavior;
mod origins;
mod routes;
mod server;
mod slots;
mod support;
mod writes;
