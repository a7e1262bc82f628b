//! The tools of MCP servers, for agents.
//!
//! Describe each server by [`McpServer`], start them by [`Mcp::start`], and pass the result to
//! `AgentsBuilder::tools`. An application does both in `AppBuilder::mcp`.
//!
//! A tool is named `server.tool`. [`Pins`] withholds a tool whose definition has
//! changed, and [`Signatures`] one whose SchemaPin signature is wrong.
//!
//! In the other direction, `McpEndpoint` offers methods of services and kinds of agents to MCP clients. It needs
//! the feature `mcp-server`.

mod connection;
mod content;
mod credentials;
#[cfg(feature = "mcp-server")]
mod endpoint;
mod error;
mod link;
mod pins;
mod server;
mod signatures;
mod source;
mod token;

pub use credentials::ClientCredentials;
#[cfg(feature = "mcp-server")]
pub use endpoint::{McpEndpoint, McpEndpointBuilder};
pub use error::McpError;
pub use link::Withheld;
pub use pins::Pins;
pub use server::McpServer;
pub use signatures::Signatures;
pub use source::Mcp;
pub use umbel_config::secret::Secret;

/// Items for the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::mcp::source::{Running, start_within};
}
