//! Models for agents: [`OpenAi`] is a client for every server with OpenAI's `/chat/completions` and `/embeddings`.
//!
//! Such servers differ in details, so the client treats nearly every field as optional. With the feature
//! `server`, `ModelServer` serves a script over HTTP, for tests.

mod client;
mod request;
mod response;
#[cfg(feature = "server")]
mod server;

pub use client::{EndpointError, OpenAi};
#[cfg(feature = "server")]
pub use server::{Fault, ModelServer};
pub use umbel_secret::Secret;
