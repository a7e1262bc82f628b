//! Durable actors and the shared log, on nodes of one process.

mod busy;
mod callers;
mod databases;
mod deployments;
mod log;
mod nodes;
mod outages;
mod switch;
