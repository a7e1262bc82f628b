//! The tests of the client for model servers.

mod client;
mod errors;
mod requests;
mod settings;
mod stub;
