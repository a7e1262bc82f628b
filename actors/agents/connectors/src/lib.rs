//! Connections from agents to other people's products. Each module needs the feature of its name.

#[cfg(feature = "cedar")]
pub mod cedar;
#[cfg(feature = "mcp")]
pub mod mcp;
#[cfg(feature = "providers")]
pub mod providers;
#[cfg(feature = "qdrant")]
pub mod qdrant;
