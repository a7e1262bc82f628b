//! Tests of services: calls, middleware, restarts and configuration.
//!
//! One program: building one for each file takes several times as long.

mod cached_methods;
mod calls;
mod config;
mod failures;
mod host;
mod hung_instances;
mod middleware;
mod outages;
mod placement;
mod promises;
mod reentrant_calls;
mod resources;
mod restarts;
mod traces;

use umbel_testkit::services::{self as support, guide, suite};

#[tokio::test(start_paused = true)]
async fn the_suite_passes_on_one_system() {
    let services = support::manager();
    suite::all(&services, &services).await;
}
