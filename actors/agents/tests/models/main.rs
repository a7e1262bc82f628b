//! The tests of the client for model servers.

mod client;
mod errors;
#[cfg(target_os = "linux")]
mod outages;
#[cfg(target_os = "linux")]
mod port;
#[cfg(target_os = "linux")]
mod real;
mod requests;
mod retries;
mod settings;
mod stub;
