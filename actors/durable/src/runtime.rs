//! The tasks that run the kinds of a node, from their start to the end of the process.
//!
//! `durables` starts `kinds`. Each kind has a supervised `host`, whose `worker` drives the engine and gives each
//! turn to the `runner`.

pub(crate) mod durables;
mod host;
pub(crate) mod kinds;
mod releases;
mod runner;
mod stage;
mod survey;
mod variants;
mod worker;
