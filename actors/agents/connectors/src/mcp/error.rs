//! Errors of servers and pins.

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// The reason why servers were not started, a tool was not approved, or a client was not served.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum McpError {
    /// The request or the configuration is wrong. Nothing was changed.
    #[error("MCP: {0}")]
    Invalid(String),
    /// The file cannot be read or written. No pin was changed.
    #[error("cannot use the pins in {0}")]
    Pins(String),
    /// The client on the standard input has broken the protocol, or its connection has failed.
    #[error("cannot serve the MCP client: {0}")]
    Client(String),
}
