//! Tests of the shop: its saga, its processes, and a simulation of its cluster.

mod ledger;
#[cfg(unix)]
mod postgres;
#[cfg(unix)]
mod processes;
#[cfg(target_os = "linux")]
mod rolling;
mod saga;
#[cfg(target_os = "linux")]
mod simulation;
