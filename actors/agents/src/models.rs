//! Models for agents: [`OpenAi`] is a client for every server with OpenAI's `/chat/completions` and `/embeddings`.
//!
//! Such servers differ in details, so the client treats nearly every field as optional. Its settings are those of
//! [`Client`], which the clients of `providers` share. With the feature `model-server`, `ModelServer` serves a
//! script over HTTP, for tests.

mod chat;
mod client;
mod concession;
mod conversation;
mod embeddings;
mod endpoint;
mod events;
mod key;
mod refusal;
mod schema;
#[cfg(feature = "model-server")]
mod server;

pub use chat::{Chat, OpenAi};
pub use client::{Client, Protocol};
pub use endpoint::EndpointError;
#[cfg(feature = "model-server")]
pub use server::{Fault, ModelServer};
pub use umbel_config::secret::Secret;

/// The parts that `umbel-connectors` needs for the protocols of providers. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::models::concession::Concession;
    pub use crate::models::conversation::{Content, Conversation, Function, Message, Outcome};
    pub use crate::models::endpoint::{Endpoint, Post};
    pub use crate::models::events::{Events, Progress};
}
