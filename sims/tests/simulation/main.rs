//! Tests of the simulation: its worlds, disks, scenarios and planted bugs.
//!
//! One program: building one for each file takes several times as long.

#[cfg(feature = "app")]
mod app_agents;
#[cfg(feature = "app")]
mod app_drops;
#[cfg(feature = "command")]
mod approvals;
#[cfg(feature = "app")]
mod apps;
mod attention;
#[cfg(feature = "app")]
mod bugs;
#[cfg(feature = "command")]
mod busy;
#[cfg(feature = "command")]
mod busy_moves;
mod cancelled_turns;
#[cfg(all(feature = "command", unix))]
mod chaos;
mod checking;
#[cfg(feature = "command")]
mod command;
mod determinism;
mod disk;
#[cfg(feature = "command")]
mod every_state;
mod exploring;
mod feeds;
mod following;
#[cfg(feature = "command")]
mod format;
#[cfg(feature = "command")]
mod handlers;
mod hangs;
mod idle;
mod journal;
#[cfg(feature = "command")]
mod lasting;
mod leases;
mod leavings;
mod life_cycle;
#[cfg(feature = "command")]
mod lost_holders;
#[cfg(feature = "app")]
mod migrations;
mod mutants;
mod network;
mod operations;
mod postgres;
mod presence;
mod programs;
mod quorum;
mod regressions;
#[cfg(feature = "command")]
mod restarts;
#[cfg(all(feature = "command", feature = "live"))]
mod scenarios_on_postgres;
#[cfg(feature = "app")]
mod searching;
mod servers;
#[cfg(all(feature = "command", unix))]
mod sigint;
mod sockets;
mod sql;
#[cfg(feature = "app")]
mod sql_faults;
#[cfg(feature = "app")]
mod sql_states;
mod store;
#[cfg(feature = "app")]
mod stored_events;
mod sweep;
mod threads;
mod unloads;
mod versions;
mod voters;
mod world;
