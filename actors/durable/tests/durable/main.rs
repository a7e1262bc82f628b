//! Durable actors on one system, with a store in memory and a paused clock.

mod bench;
mod methods;
