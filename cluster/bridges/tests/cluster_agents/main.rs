//! The tests of agents in a cluster.

mod epochs;
mod failover;
mod members;
mod moves;
mod refusals;
mod sealing;
mod seats;
mod tap;
mod topics;
