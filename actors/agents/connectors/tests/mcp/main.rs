//! The tests of the MCP client, against servers in other processes and over HTTP.
#![cfg(target_os = "linux")]

mod conformance;
mod endpoint;
mod hosted;
mod pins;
mod results;
mod sdk;
mod servers;
