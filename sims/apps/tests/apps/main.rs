//! Whole applications in the simulation. A plain `cargo test` runs these tests.
#![cfg(target_os = "linux")]

mod agent_ends;
mod agent_steps;
mod agents;
mod kinds;
mod machine;
mod outages;
#[expect(dead_code, reason = "the README's program has a `main`")]
mod readme;
mod registered;
mod restarts;
