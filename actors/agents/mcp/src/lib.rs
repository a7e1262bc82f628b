//! The tools of MCP servers, for agents.
//!
//! Describe each server by [`McpServer`], start them by [`Mcp::start`], and pass the result to
//! `AgentsBuilder::tools`. A tool is named `server.tool`. [`Pins`] withholds a tool whose definition has
//! changed, and [`Signatures`] one whose SchemaPin signature is wrong.

mod connection;
mod error;
mod link;
mod mcp;
mod pins;
mod server;
mod signatures;

pub use error::McpError;
pub use link::Withheld;
pub use mcp::Mcp;
pub use pins::Pins;
pub use server::McpServer;
pub use signatures::Signatures;
pub use umbel_secret::Secret;
