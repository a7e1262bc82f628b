//! The tools of MCP servers, for agents.
//!
//! Describe each server by [`McpServer`], start them by [`Mcp::start`], and pass the result to
//! `AgentsBuilder::tools`. A tool is named `server.tool`. [`Pins`] withholds a tool whose definition has
//! changed, and [`Signatures`] one whose SchemaPin signature is wrong.
//!
//! In the other direction, `McpEndpoint` offers methods of services and kinds of agents to MCP clients. It needs
//! the feature `mcp-server` of `umbel`.

mod connection;
mod content;
#[cfg(feature = "server")]
mod endpoint;
mod error;
mod link;
mod mcp;
mod pins;
mod server;
mod signatures;

#[cfg(feature = "server")]
pub use endpoint::{McpEndpoint, McpEndpointBuilder};
pub use error::McpError;
pub use link::Withheld;
pub use mcp::Mcp;
pub use pins::Pins;
pub use server::McpServer;
pub use signatures::Signatures;
pub use umbel_secret::Secret;
