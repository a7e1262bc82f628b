//! Tests of whole applications.

mod agent_ends;
mod agent_formats;
mod agent_replicas;
mod agent_tools;
mod agents;
mod browsers;
mod cancelled_end;
mod catalog;
mod code;
mod database;
mod deployments;
mod durable_traces;
mod error_classes;
mod fixture;
mod http_calls;
mod http_ends;
mod http_paths;
mod kinds;
mod late_work;
mod layers;
mod migrations;
#[cfg(unix)]
mod outsiders;
mod owned;
#[cfg(unix)]
mod pgbouncer;
mod presence;
mod processes;
mod projections;
mod refusals;
mod registered;
mod replicas;
mod resuming;
mod secrets;
mod server;
mod state;
mod stored;
mod tasks;
mod trails;
mod unregistered;
