//! Models for agents, by the own APIs of Anthropic, Gemini and OpenAI.
//!
//! [`Anthropic`], [`Gemini`] and [`OpenAiResponses`] have the settings, the errors and the bounds of
//! [`umbel_agents::models::Client`]. The library rig-core writes their requests and reads their answers, but sends
//! nothing itself. Signed reasoning goes back to the model that has written it, also after a restart.
//!
//! ```
//! use umbel::agents::About;
//! use umbel::agents::models::EndpointError;
//! use umbel::agents::providers::Anthropic;
//!
//! fn model(key: &str) -> Result<Anthropic, EndpointError> {
//!     Ok(Anthropic::at("https://api.anthropic.com/v1")?
//!         .model("claude-sonnet-4-6")
//!         .key(key)
//!         .limits(About { window_tokens: 200_000, ..About::default() })
//!         .parameter("service_tier", "standard_only"))
//! }
//! ```

mod anthropic;
mod api;
mod exchange;
mod gemini;
mod relay;
mod request;
mod responses;

pub use anthropic::{Anthropic, Messages};
pub use gemini::{Gemini, GenerateContent};
pub use responses::{OpenAiResponses, Responses};
