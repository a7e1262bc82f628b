//! The tests of agents in a cluster.

mod failover;
mod seats;
mod topics;
