//! The parts that all kinds on a node share: their state, their health, and their home on a system or in a cluster.

pub(crate) mod health;
pub(crate) mod home;
pub(crate) mod shared;
