//! OpenAI's chat protocol, which most servers speak.

mod request;
mod response;
mod tags;

use crate::{Answer, BoxFuture, ModelError, TextSink};

#[cfg(feature = "model-server")]
pub(crate) use self::request::FILES_FOLLOW;
use crate::models::client::{Client, Protocol};
use crate::models::conversation::Conversation;
use crate::models::endpoint::{Endpoint, Post};
use crate::models::events::Progress;

/// The entry of `Answer::opaque` for this protocol, with the version of its format.
///
/// Its `names` are the fields in which the reasoning came, unless that was only `reasoning_content`. Its `message`
/// has further fields of the message, and its `calls` those of each call, by position.
const OPAQUE: &str = "openai-chat/1";

/// A model or an embedder on an OpenAI-compatible server, whose URL precedes `/chat/completions`.
///
/// [`Client`] has the settings. A request for embeddings is repeated three times if the server is unavailable. It may
/// take two minutes, or the client's `start_max`.
///
/// Without an agent, `Model::call` repeats a request three times after the statuses 429 and 503.
///
/// ```
/// use umbel::agents::About;
/// use umbel::agents::models::{EndpointError, OpenAi};
///
/// fn main() -> Result<(), EndpointError> {
///     // Pass the result to `AgentsBuilder::model`. The client connects at its first call.
///     let model = OpenAi::at("http://127.0.0.1:11434/v1")?
///         .model("qwen3:8b")
///         .limits(About { window_tokens: 8192, ..About::default() })
///         .parameter("temperature", 0.2);
///     Ok(())
/// }
/// ```
pub type OpenAi = Client<Chat>;

/// The protocol of [`OpenAi`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Chat;

impl Protocol for Chat {
    const PROVIDER: &str = "openai";
    const RETRIES_MAX: u32 = 3;

    fn call<'a>(
        endpoint: &'a Endpoint,
        conversation: &'a Conversation,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async move {
            let post = Post::new("chat/completions", request::body(conversation));
            let progress = Progress::default();
            response::read(endpoint.events(post, progress.clone()).await?, &progress, text).await
        })
    }
}
