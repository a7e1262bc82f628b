//! The HTTP requests to one server.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Response, StatusCode, Url, redirect};
use serde_json::Value;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use umbel_config::secret::{Secret, if_name};
use umbel_derive::DebugAsDisplay;
use umbel_supervision::__private::causes;
use umbel_supervision::Backoff;

use crate::ModelError;
use crate::model::declared::Declared;
use crate::models::events::{Body, Events, Patience, Progress};
use crate::models::key::Key;
use crate::models::refusal::{Refusal, Secrets, retry_after};

const REFUSAL_BYTES_MAX: usize = 8192;

pub(crate) const RETRY: Backoff = Backoff::exponential(Duration::from_millis(500), WAIT_MAX);
/// Maximum wait before a request is repeated.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

/// A server, with the credentials and the time limits for it.
#[derive(Clone)]
pub struct Endpoint {
    client: Client,
    url: Url,
    key_header: &'static str,
    pub(crate) key: Key,
    pub(crate) headers: BTreeMap<String, Secret>,
    pub(crate) silence_max: Duration,
    pub(crate) start_max: Duration,
    /// Number of repetitions after the statuses 429 and 503. Those precede all output, so no text arrives twice.
    pub(crate) retries_max: u32,
}

/// Omits the path, the query and the headers, which may have a key.
impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = self.url.origin().ascii_serialization();
        f.debug_struct("Endpoint").field("origin", &origin).finish_non_exhaustive()
    }
}

/// Error returned when no client can be made for a URL.
#[derive(DebugAsDisplay, Error)]
#[error("invalid model URL: {0}; write it like http://127.0.0.1:11434/v1")]
pub struct EndpointError(String);

impl Endpoint {
    pub(crate) fn new(
        url: &str,
        key_header: &'static str,
        silence_max: Duration,
    ) -> Result<Self, EndpointError> {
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
        Ok(Self {
            client: client.build().map_err(|why| EndpointError(why.to_string()))?,
            url,
            key_header,
            key: Key::Fixed("".into()),
            headers: BTreeMap::new(),
            silence_max,
            start_max: Duration::MAX,
            retries_max: 0,
        })
    }

    /// Posts a request, and returns the events of its answer. Their reader must report to `progress`.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable, refuses, or sends nothing in time.
    pub async fn events(&self, post: Post, progress: Progress) -> Result<Events, ModelError> {
        let patience = Patience::new(self.start_max, self.silence_max, progress);
        Events::new(self.post(&post, patience).await?).await
    }

    /// Returns the body of a successful response.
    pub(crate) async fn post(
        &self,
        post: &Post,
        mut patience: Patience,
    ) -> Result<Body, ModelError> {
        let mut retries = 0;
        loop {
            let mut body = self.attempt(post, patience).await?;
            let status = body.response.status();
            if status.is_success() {
                return Ok(body);
            }
            let why = self.refusal(&mut body).await;
            patience = body.patience;
            retries += 1;
            let (429 | 503, ModelError::Unavailable { retry_after, .. }) = (status.as_u16(), &why)
            else {
                return Err(why);
            };
            let wait = retry_after.unwrap_or(RETRY.ceiling(retries));
            if retries > self.retries_max || wait > WAIT_MAX || wait >= patience.until_start() {
                return Err(why);
            }
            sleep(wait).await;
        }
    }

    /// Returns the body of a response with any status. A refused key is renewed once.
    async fn attempt(&self, post: &Post, patience: Patience) -> Result<Body, ModelError> {
        let mut key = self.key.get(None).await?;
        let mut response = self.send(post, &key, &patience).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            let renewed = self.key.get(Some(&key)).await?;
            if !renewed.is(key.expose().as_bytes()) {
                key = renewed;
                response = self.send(post, &key, &patience).await?;
            }
        }
        Ok(Body { response, patience, secrets: Secrets::new(key, self.headers.values()) })
    }

    async fn refusal(&self, body: &mut Body) -> ModelError {
        let status = body.response.status().as_u16();
        let retry_after = retry_after(body.response.headers());
        let text = timeout(self.silence_max, body.up_to(REFUSAL_BYTES_MAX)).await;
        let text = text.ok().and_then(Result::ok).unwrap_or_default();
        let text = body.secrets.hide(&String::from_utf8_lossy(&text));
        Refusal { status, text: &text, retry_after }.error()
    }

    async fn send(
        &self,
        post: &Post,
        key: &Secret,
        patience: &Patience,
    ) -> Result<Response, ModelError> {
        let request = self.client.post(self.url_of(&post.path)).json(&Declared(&post.body));
        let request = request.headers(post.headers.clone()).headers(self.own_headers(key)?);
        patience.wait(request.send()).await?.map_err(|why| self.failure(&why))
    }

    fn url_of(&self, path: &str) -> Url {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let mut url = self.url.clone();
        url.set_path(&format!("{}/{path}", self.url.path().trim_end_matches('/')));
        if !query.is_empty() {
            let both = self.url.query().map_or_else(|| query.into(), |it| format!("{it}&{query}"));
            url.set_query(Some(&both));
        }
        url
    }

    fn own_headers(&self, key: &Secret) -> Result<HeaderMap, ModelError> {
        let scheme = if self.key_header == "authorization" { "Bearer " } else { "" };
        let value = format!("{scheme}{}", key.expose());
        let key = (!key.is_empty()).then_some((self.key_header, value.as_str()));
        let others =
            self.headers.iter().map(|(name, value)| (name.as_str(), value.expose().trim()));
        let mut headers = HeaderMap::new();
        for (name, value) in key.into_iter().chain(others) {
            let (Ok(name), Ok(mut value)) =
                (HeaderName::try_from(name), HeaderValue::from_str(value))
            else {
                let name = if_name(name);
                return Err(ModelError::NotSent(format!("the header {name:?} is invalid")));
            };
            value.set_sensitive(true);
            headers.insert(name, value);
        }
        Ok(headers)
    }

    /// Classifies a request that got no response.
    fn failure(&self, error: &reqwest::Error) -> ModelError {
        let cause = causes(Some(error)).last().map(ToString::to_string).unwrap_or_default();
        let why = format!("{}: {cause}", self.url.origin().ascii_serialization());
        // rustls is hidden behind I/O errors. The second text means that the server speaks no TLS.
        let is_tls = ["certificate", "corrupt message"].iter().any(|it| cause.contains(it));
        if error.is_builder() || (error.is_connect() && is_tls) {
            ModelError::NotSent(why)
        } else if error.is_connect() {
            ModelError::Unavailable { why, status: None, retry_after: None }
        } else {
            ModelError::Cut { after_bytes: 0 }
        }
    }
}

/// A request.
pub struct Post {
    /// The path below the client's URL. It may have a query.
    pub path: String,
    /// The headers of the protocol.
    pub headers: HeaderMap,
    /// The body.
    pub body: Value,
}

impl Post {
    pub(crate) fn new(path: &str, body: Value) -> Self {
        Self { path: path.into(), headers: HeaderMap::new(), body }
    }
}
