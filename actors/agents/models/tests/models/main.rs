//! The tests of the client for model servers.

mod client;
