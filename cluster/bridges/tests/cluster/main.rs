//! Durable actors and the shared log, on the nodes of a cluster.

mod billing;
mod busy;
mod callers;
mod databases;
mod deployments;
mod feeds;
mod giving_way;
mod log;
mod nodes;
mod outages;
mod requests;
mod restarts;
mod starts;
mod stores;
mod switch;
