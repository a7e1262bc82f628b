//! Durable actors and the shared log, on nodes of one process.

mod databases;
mod log;
mod nodes;
mod outages;
mod switch;
