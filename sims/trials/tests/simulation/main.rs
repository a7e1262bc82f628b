//! Tests of the simulation: its worlds, disks, scenarios and planted bugs.
//!
//! One program: building one for each file takes several times as long.

mod app_agents;
mod app_drops;
mod approvals;
mod apps;
mod attention;
mod bugs;
mod busy;
mod busy_moves;
mod cancelled_turns;
#[cfg(unix)]
mod chaos;
mod checking;
mod command;
mod determinism;
mod disk;
mod every_state;
mod exploring;
mod feeds;
mod following;
mod format;
mod handlers;
mod hangs;
mod idle;
mod journal;
mod lasting;
mod leases;
mod leavings;
mod life_cycle;
mod lost_holders;
mod migrations;
mod mutants;
mod network;
mod operations;
mod postgres;
mod presence;
mod programs;
mod quorum;
mod regressions;
mod restarts;
mod scenarios_on_postgres;
mod searching;
mod servers;
#[cfg(unix)]
mod sigint;
mod sockets;
mod sql;
mod sql_faults;
mod sql_states;
mod store;
mod stored_events;
mod sweep;
mod threads;
mod unloads;
mod versions;
mod voters;
mod world;
