//! Tests of the shop: its saga, its processes, and a simulation of its cluster.

mod ledger;
#[cfg(unix)]
mod processes;
mod saga;
#[cfg(target_os = "linux")]
mod simulation;
