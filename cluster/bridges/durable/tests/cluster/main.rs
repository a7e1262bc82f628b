//! Durable actors and the shared log, on nodes of one process.

mod busy;
mod databases;
mod log;
mod nodes;
mod outages;
mod switch;
