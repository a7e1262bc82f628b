//! The HTTP client.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use reqwest::{Client, Response, Url, redirect};
use serde_json::{Map, Value, json};
use thiserror::Error;
use tokio::time::{sleep, timeout};
use umbel_agents::{About, Answer, BoxFuture, Embedder, Model, ModelError, ModelRequest, TextSink};
use umbel_derive::DebugAsDisplay;
use umbel_secret::Secret;
use umbel_supervision::Backoff;

use crate::request::{chat, wire_name};
use crate::response::{Body, read_answer};

const RETRY: Backoff = Backoff::exponential(Duration::from_millis(500), RETRY_AFTER_MAX);
const RETRIES_MAX: u32 = 3;
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// A model on an OpenAI-compatible server.
///
/// The client reads no key from the environment, and follows no redirect. It retries three times after
/// the statuses 429 and 503.
///
/// ```
/// use umbel::agents::About;
/// use umbel::models::{EndpointError, OpenAi};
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
#[derive(Clone, Debug)]
#[must_use]
pub struct OpenAi {
    client: Client,
    url: Url,
    key: Option<Secret>,
    about: About,
    silence_max: Duration,
    parameters: Map<String, Value>,
    /// Bytes per thousand tokens in past calls, or zero.
    learned: Arc<AtomicU64>,
}

/// Error returned when no client can be made for a URL.
#[derive(DebugAsDisplay, Error)]
#[error("invalid model URL: {0}; write it like http://127.0.0.1:11434/v1")]
pub struct EndpointError(String);

impl OpenAi {
    /// Creates a client for the URL that precedes `/chat/completions`.
    ///
    /// # Errors
    /// Returns an error if the URL is invalid, has a password, or uses neither `http` nor `https`. It is also
    /// returned if no HTTP client can be created.
    pub fn at(url: &str) -> Result<Self, EndpointError> {
        let url = Url::parse(url).map_err(|why| EndpointError(why.to_string()))?;
        if !["http", "https"].contains(&url.scheme()) || url.password().is_some() {
            return Err(EndpointError("it must use http or https, and have no password".into()));
        }
        let mut client = Client::builder()
            .redirect(redirect::Policy::none())
            .connect_timeout(Duration::from_secs(10));
        if url.scheme() == "http" {
            // A proxy could read the key and the prompts.
            client = client.no_proxy().tls_certs_only([]);
        }
        let client = client.build().map_err(|why| EndpointError(why.to_string()))?;
        Ok(Self {
            client,
            url,
            key: None,
            about: About::default(),
            silence_max: Duration::from_secs(30),
            parameters: Map::new(),
            learned: Arc::default(),
        })
    }

    /// Sets the name of the model.
    pub fn model(mut self, name: &str) -> Self {
        (self.about.name, self.learned) = (name.into(), Arc::default());
        self
    }

    /// Sets the key, which is sent only to this client's URL.
    pub fn key(self, key: impl Into<Secret>) -> Self {
        Self {
            key: Some(key.into().expose().trim().into()).filter(|it: &Secret| !it.is_empty()),
            ..self
        }
    }

    /// Sets the model's limits and prices. An empty name keeps the current one.
    pub fn limits(self, mut about: About) -> Self {
        if about.name.is_empty() {
            about.name.clone_from(&self.about.name);
        }
        Self { about, ..self }
    }

    /// Sets the maximum time without a byte from the server. Default: 30 s.
    pub fn silence_max(self, silence_max: Duration) -> Self {
        Self { silence_max, ..self }
    }

    /// Sets a field of each chat request, such as `temperature`. `null` removes one.
    ///
    /// Set `max_completion_tokens` for a model that refuses `max_tokens`. The budget still lowers either.
    pub fn parameter(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.parameters.insert(name.into(), value.into());
        self
    }

    async fn post(&self, path: &str, body: &Value) -> Result<Body, ModelError> {
        let (mut url, mut retries) = (self.url.clone(), 0);
        url.set_path(&format!("{}/{path}", self.url.path().trim_end_matches('/')));
        loop {
            let response = self.send(url.clone(), body).await?;
            let status = response.status().as_u16();
            let named =
                response.headers().get("retry-after").and_then(|it| it.to_str().ok()?.parse().ok());
            let wait = named.map_or(RETRY.ceiling(retries + 1), Duration::from_secs);
            let mut body = Body { response, silence_max: self.silence_max };
            match status {
                200..300 => return Ok(body),
                429 | 503 if retries < RETRIES_MAX && wait <= RETRY_AFTER_MAX => sleep(wait).await,
                _ => {
                    let text = self.excerpt(&String::from_utf8_lossy(
                        &body.up_to(8192).await.unwrap_or_default(),
                    ));
                    return Err(ModelError::Refused { status, text });
                }
            }
            retries += 1;
        }
    }

    async fn send(&self, url: Url, body: &Value) -> Result<Response, ModelError> {
        let mut request = self.client.post(url).json(body);
        if let Some(key) = &self.key {
            request = request.bearer_auth(key.expose());
        }
        match timeout(self.silence_max, request.send()).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(why)) if why.is_connect() || why.is_builder() => {
                let causes =
                    std::iter::successors(Some(&why as &dyn std::error::Error), |it| it.source());
                let cause = causes.last().map(ToString::to_string).unwrap_or_default();
                Err(ModelError::NotSent(format!(
                    "{}: {cause}",
                    self.url.origin().ascii_serialization()
                )))
            }
            _ => Err(ModelError::Cut { after_bytes: 0 }),
        }
    }

    /// Returns the beginning of a server's text, without the key.
    fn excerpt(&self, text: &str) -> String {
        let text = self
            .key
            .as_ref()
            .map_or_else(|| text.into(), |key| text.replace(key.expose(), "[key]"));
        text.chars().take(500).collect()
    }
}

impl Model for OpenAi {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async move {
            let body = self
                .post("chat/completions", &chat(&self.about.name, request, &self.parameters))
                .await?;
            let mut answer = read_answer(body, text).await.map_err(|why| match why {
                ModelError::Unreadable(why) => ModelError::Unreadable(self.excerpt(&why)),
                other => other,
            })?;
            for call in &mut answer.calls {
                if let Some(tool) = request.tools.iter().find(|it| wire_name(&it.name) == call.name)
                {
                    call.name.clone_from(&tool.name);
                }
            }
            if let Some(seen) =
                answer.usage.and_then(|it| (1000 * request.bytes() as u64).checked_div(it.input))
            {
                let before = (1000.0 * self.about().bytes_per_token.min(100.0)) as u64;
                self.learned.store((3 * before + seen.clamp(1000, 6000)) / 4, Relaxed);
            }
            Ok(answer)
        })
    }

    fn about(&self) -> About {
        match self.learned.load(Relaxed) {
            0 => self.about.clone(),
            learned => About { bytes_per_token: learned as f64 / 1000.0, ..self.about.clone() },
        }
    }
}

impl Embedder for OpenAi {
    fn name(&self) -> &str {
        &self.about.name
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        #[derive(serde::Deserialize)]
        struct Embeddings {
            data: Vec<Embedding>,
        }
        #[derive(serde::Deserialize)]
        struct Embedding {
            index: Option<usize>,
            embedding: Vec<f32>,
        }
        Box::pin(async move {
            let mut body = self
                .post("embeddings", &json!({ "model": self.about.name, "input": texts }))
                .await?;
            let read = serde_json::from_slice(&body.up_to(64 << 20).await?);
            let Embeddings { mut data } =
                read.map_err(|why| ModelError::Unreadable(self.excerpt(&why.to_string())))?;
            data.sort_by_key(|it| it.index);
            Ok(data.into_iter().map(|it| it.embedding).collect())
        })
    }
}
