//! The settings of a client, and the part of a call that all protocols share.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use serde_json::{Map, Value};
use umbel_config::secret::Secret;

use crate::model::attempt::is_single_attempt;
use crate::models::concession::{Concession, Concessions};
use crate::models::conversation::Conversation;
use crate::models::endpoint::{Endpoint, EndpointError};
use crate::models::key::Key;
use crate::{About, Answer, BoxFuture, Model, ModelError, ModelRequest, TextSink};

/// A model on a server that speaks the protocol `P`. Use it by a name such as [`OpenAi`](crate::models::OpenAi).
///
/// The client reads no key from the environment, and follows no redirect. For an agent it makes one attempt,
/// because the agent repeats the call. If a server does not support an optional field, the client continues without it.
#[derive(Clone, Debug)]
#[must_use]
pub struct Client<P> {
    pub(crate) endpoint: Endpoint,
    pub(crate) about: About,
    parameters: Map<String, Value>,
    learned: Arc<Learned>,
    protocol: PhantomData<P>,
}

/// The wire format of a provider. Only Umbel's crates implement it; for another one, implement [`Model`].
pub trait Protocol: Send + Sync + 'static {
    /// The value for `gen_ai.provider.name`.
    const PROVIDER: &str;
    /// The header for the key. In `authorization`, the key is a bearer token.
    const KEY_HEADER: &str = "authorization";
    /// The default of [`Client::silence_max`].
    const SILENCE_MAX: Duration = Duration::from_secs(30);
    /// Number of times that [`Model::call`] repeats a request after the statuses 429 and 503.
    #[doc(hidden)]
    const RETRIES_MAX: u32 = 0;
    /// True if one step of a turn can do without the parameter `thinking`.
    #[doc(hidden)]
    const PAUSES_THINKING: bool = false;

    /// Sends one request, and reads its answer.
    #[doc(hidden)]
    fn call<'a>(
        endpoint: &'a Endpoint,
        conversation: &'a Conversation,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>>;
}

/// The findings of past calls.
#[derive(Debug, Default)]
struct Learned {
    /// Bytes per thousand tokens, or zero.
    bytes: AtomicU64,
    concessions: AtomicU16,
}

impl<P: Protocol> Client<P> {
    /// Creates a client for a base URL, which usually ends in `/v1`. Its query goes with each request.
    ///
    /// # Errors
    /// Returns an error if the URL is invalid, has a password, or uses neither `http` nor `https`. It is also
    /// returned if no HTTP client can be created.
    pub fn at(url: &str) -> Result<Self, EndpointError> {
        Ok(Self {
            endpoint: Endpoint::new(url, P::KEY_HEADER, P::SILENCE_MAX)?,
            about: About::default(),
            parameters: Map::new(),
            learned: Arc::default(),
            protocol: PhantomData,
        })
    }

    /// Sets the name of the model.
    pub fn model(mut self, name: &str) -> Self {
        (self.about.name, self.learned) = (name.into(), Arc::default());
        self
    }

    /// Sets the key, which is sent only to this client's URL.
    pub fn key(mut self, key: impl Into<Secret>) -> Self {
        self.endpoint.key = Key::fixed(&key.into());
        self
    }

    /// Sets a function that returns a key which expires, such as a token of a cloud.
    ///
    /// The client calls it before the first request, and again after the status 401. Clones share the key. If the
    /// function fails or takes more than 30 s, the model is unavailable. Operators see the text of its error.
    pub fn renewable_key<F, K, E>(mut self, source: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<K, E>> + Send + 'static,
        K: Into<Secret>,
        E: fmt::Display,
    {
        self.endpoint.key = Key::renewable(Box::new(move || {
            let key = source();
            Box::pin(async move { key.await.map(K::into).map_err(|why| why.to_string()) })
        }));
        self
    }

    /// Sets a header of each request, such as Azure's `api-key`. Its value is kept as secret as the key.
    ///
    /// An invalid name or value makes each call fail with [`ModelError::NotSent`].
    pub fn header(mut self, name: &str, value: impl Into<Secret>) -> Self {
        self.endpoint.headers.insert(name.to_ascii_lowercase(), value.into());
        self
    }

    /// Sets the model's limits and prices. An empty name keeps the current one.
    pub fn limits(self, mut about: About) -> Self {
        if about.name.is_empty() {
            about.name.clone_from(&self.about.name);
        }
        Self { about, ..self }
    }

    /// Sets the maximum time without a byte from the server, once the answer has begun.
    ///
    /// Default: 30 s, unless the client's page names another.
    pub fn silence_max(mut self, silence_max: Duration) -> Self {
        self.endpoint.silence_max = silence_max;
        self
    }

    /// Sets the maximum time until an answer begins, in which the server loads the model, reads and reasons.
    ///
    /// Default: none, so the time of the agent's turn is the limit. Set it if you call the model without an agent,
    /// or to leave a hanging server sooner.
    pub fn start_max(mut self, start_max: Duration) -> Self {
        self.endpoint.start_max = start_max;
        self
    }

    /// Sets a field of each chat request, such as `temperature`. `null` removes one.
    ///
    /// The budget still lowers a limit on the answer's length, and the temperature of a turn replaces this one.
    pub fn parameter(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.parameters.insert(name.into(), value.into());
        self
    }

    async fn answer(
        &self,
        request: &ModelRequest,
        text: TextSink<'_>,
    ) -> Result<Answer, ModelError> {
        let mut conversation = Conversation::new(request, &self.about, &self.parameters);
        conversation.concessions = Concessions(self.learned.concessions.load(Relaxed));
        let mut endpoint = Cow::Borrowed(&self.endpoint);
        if !is_single_attempt() {
            endpoint.to_mut().retries_max = P::RETRIES_MAX;
        }
        let mut lasting = Concessions::default();
        // Each repetition adds a concession, and there are only a few.
        let mut answer = loop {
            let why = match P::call(&endpoint, &conversation, text).await {
                Ok(answer) => break answer,
                Err(why) => why,
            };
            let may_pause = P::PAUSES_THINKING && self.parameters.contains_key("thinking");
            let applies = |concession| match concession {
                Concession::NoForcedThinking => conversation.is_forced() && may_pause,
                Concession::NoForcing => conversation.is_forced(),
                _ => true,
            };
            let (concession, lasts) = conversation.concessions.next(&why, applies).ok_or(why)?;
            tracing::warn!(target: "umbel::agent", model = self.about.name, "{concession}");
            conversation.concessions.add(concession);
            if lasts {
                lasting.add(concession);
            }
        };
        // Only an answer proves that the refusal was understood correctly.
        self.learned.concessions.fetch_or(lasting.0, Relaxed);
        conversation.check_demand(&answer)?;
        conversation.restore_names(&mut answer);
        self.learn_size(request, &answer);
        Ok(answer)
    }

    fn learn_size(&self, request: &ModelRequest, answer: &Answer) {
        // The tokens of an image do not follow from its bytes.
        let usage = answer.usage.filter(|_| request.attachments.is_empty());
        if let Some(seen) =
            usage.and_then(|it| (1000 * request.bytes() as u64).checked_div(it.input))
        {
            let before = (1000.0 * self.about().bytes_per_token.min(100.0)) as u64;
            self.learned.bytes.store((3 * before + seen.clamp(1000, 6000)) / 4, Relaxed);
        }
    }
}

impl<P: Protocol> Model for Client<P> {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(self.answer(request, text))
    }

    fn about(&self) -> About {
        match self.learned.bytes.load(Relaxed) {
            0 => self.about.clone(),
            learned => About { bytes_per_token: learned as f64 / 1000.0, ..self.about.clone() },
        }
    }

    fn provider(&self) -> &str {
        P::PROVIDER
    }
}
