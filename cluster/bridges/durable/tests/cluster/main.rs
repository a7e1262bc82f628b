//! Durable actors and the shared log, on nodes of one process with a paused clock.

mod log;
mod nodes;
