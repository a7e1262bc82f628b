//! A bearer token that expires, and the HTTP client that sends it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures_util::stream::BoxStream;
use http::{HeaderName, HeaderValue};
use reqwest::Url;
use rmcp::model::ClientJsonRpcMessage;
use rmcp::transport::auth::{
    AuthError, AuthorizationManager, AuthorizationMetadata, AuthorizationMetadataSource,
    ClientCredentialsConfig,
};
use rmcp::transport::streamable_http_client::{
    SseError, StreamableHttpClient, StreamableHttpError, StreamableHttpPostResponse,
};
use sse_stream::Sse;
use thiserror::Error;
use tokio::sync::Mutex;
use tokio::time::timeout;
use umbel_agents::BoxFuture;
use umbel_config::secret::Secret;
use umbel_derive::DebugAsDisplay;

use crate::mcp::ClientCredentials;

const RENEWAL_MAX: Duration = Duration::from_secs(30);

pub(crate) type HttpError = StreamableHttpError<reqwest::Error>;

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Source = Arc<dyn Fn() -> BoxFuture<'static, Result<Secret, String>> + Send + Sync>;
type Headers = HashMap<HeaderName, HeaderValue>;

/// A token, and the function that renews it.
pub(crate) struct Token {
    source: parking_lot::Mutex<Source>,
    /// The token, and the function that has returned it. The lock is held during a renewal, so that concurrent calls share one.
    current: Mutex<Option<(Secret, Source)>>,
}

/// The reason why a request was not sent.
#[derive(DebugAsDisplay, Error)]
#[error("the token was not renewed: {0}")]
pub(crate) struct NotRenewed(String);

impl Token {
    pub(crate) fn new(source: Source) -> Self {
        Self { source: source.into(), current: Mutex::default() }
    }

    /// Lets the function of another token renew this one before the next request.
    pub(crate) fn renew_like(&self, other: &Self) {
        let source = other.source.lock().clone();
        *self.source.lock() = source;
    }

    async fn get(&self) -> Result<Secret, HttpError> {
        let renewed = timeout(RENEWAL_MAX, async {
            let mut current = self.current.lock().await;
            let source = self.source.lock().clone();
            if let Some((token, _)) = current.as_ref().filter(|it| Arc::ptr_eq(&it.1, &source)) {
                return Ok(token.clone());
            }
            let token = source().await?.expose().trim().into();
            Ok(current.insert((token, source)).0.clone())
        });
        let token = renewed.await.unwrap_or_else(|_| Err("it took more than 30 s".into()));
        token.map_err(|why| io::Error::other(NotRenewed(why)).into())
    }

    /// Drops a token that the server may have refused, unless another call has renewed it.
    async fn refused(&self, token: &Secret) {
        self.current.lock().await.take_if(|it| it.0.is(token.expose().as_bytes()));
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// Gets a token for the MCP server at a URL, by OAuth's client credentials.
pub(crate) async fn by_client_credentials(
    url: String,
    credentials: ClientCredentials,
) -> Result<Secret, Failure> {
    let ClientCredentials { issuer, client_id, secret, scopes } = credentials;
    let mut manager = AuthorizationManager::new_allowing_private_addresses(&url).await?;
    let found = manager.resolve_metadata().await.map_err(|why| undiscovered(&why))?;
    let metadata = if found.source == AuthorizationMetadataSource::ProtectedResourceMetadata {
        let metadata = found.metadata;
        // The MCP server names the issuer, and must not get the secret by naming itself.
        check_issuer(&metadata, &issuer).map_err(|why| format!("the server {why}"))?;
        // Nor by copying the issuer's name into a document of its own, which rmcp 3.12 accepts.
        if Url::parse(&metadata.token_endpoint)?.origin() != Url::parse(&issuer)?.origin()
            && metadata_of(&issuer).await?.token_endpoint != metadata.token_endpoint
        {
            return Err("the server names a token endpoint that the issuer does not".into());
        }
        metadata
    } else {
        metadata_of(&issuer).await?
    };
    manager.set_metadata(metadata);
    let client_secret = secret.expose().into();
    let config = ClientCredentialsConfig::ClientSecret {
        client_id,
        client_secret,
        scopes,
        resource: Some(url),
    };
    manager.validate_client_credentials_metadata(&config)?;
    manager.configure_client_credentials(&config)?;
    let answer = serde_json::to_value(manager.exchange_client_credentials(&config).await?)?;
    Ok(answer["access_token"].as_str().ok_or("the answer has no token")?.into())
}

/// Returns the metadata that an issuer publishes itself.
async fn metadata_of(issuer: &str) -> Result<AuthorizationMetadata, Failure> {
    let manager = AuthorizationManager::new_allowing_private_addresses(issuer).await?;
    let found = manager.resolve_metadata().await.map_err(|why| undiscovered(&why))?;
    if !found.source.is_discovered() {
        return Err("the issuer has no OAuth metadata; check its URL".into());
    }
    check_issuer(&found.metadata, issuer).map_err(|why| format!("the issuer's metadata {why}"))?;
    Ok(found.metadata)
}

fn check_issuer(metadata: &AuthorizationMetadata, issuer: &str) -> Result<(), String> {
    let named = metadata.issuer.as_deref().unwrap_or("none");
    if named.trim_end_matches('/') == issuer.trim_end_matches('/') {
        return Ok(());
    }
    let named = named.split_once("://").map_or(named, |it| it.1);
    Err(format!("names another issuer, {named:.200}"))
}

/// Returns the reason for a failed discovery. That of rmcp lacks the cause, and has a URL, which the health omits.
fn undiscovered(why: &AuthError) -> String {
    let AuthError::DiscoveryRequestFailed { url, source } = why else { return why.to_string() };
    let mut cause: &dyn std::error::Error = &**source;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    let host = url.host_str().unwrap_or_default();
    let port = url.port().map(|it| format!(":{it}")).unwrap_or_default();
    format!("cannot read the OAuth metadata of {host}{port}: {cause}")
}

/// A client that adds the token to each request, and repeats one with a new token after the status 401.
#[derive(Clone)]
pub(crate) struct Authorized {
    pub(crate) client: reqwest::Client,
    pub(crate) token: Arc<Token>,
}

impl Authorized {
    async fn send<T, F>(&self, request: impl Fn(Option<String>) -> F) -> Result<T, HttpError>
    where
        F: Future<Output = Result<T, HttpError>>,
    {
        let mut is_repeated = false;
        loop {
            let token = self.token.get().await?;
            let why = match request(Some(token.expose().into())).await {
                Ok(answer) => return Ok(answer),
                Err(why) => why,
            };
            // rmcp keeps the status 401 only if the answer has a challenge. Without one, the request may have run.
            let is_refused = matches!(why, HttpError::AuthRequired(_));
            if is_refused || matches!(why, HttpError::UnexpectedServerResponse(_)) {
                self.token.refused(&token).await;
            }
            if !is_refused || std::mem::replace(&mut is_repeated, true) {
                return Err(why);
            }
        }
    }
}

impl StreamableHttpClient for Authorized {
    type Error = reqwest::Error;

    async fn post_message(
        &self,
        uri: Arc<str>,
        message: ClientJsonRpcMessage,
        session: Option<Arc<str>>,
        _: Option<String>,
        headers: Headers,
    ) -> Result<StreamableHttpPostResponse, HttpError> {
        let post = |token| {
            self.client.post_message(
                uri.clone(),
                message.clone(),
                session.clone(),
                token,
                headers.clone(),
            )
        };
        self.send(post).await
    }

    async fn delete_session(
        &self,
        uri: Arc<str>,
        session: Arc<str>,
        _: Option<String>,
        headers: Headers,
    ) -> Result<(), HttpError> {
        self.send(|token| {
            self.client.delete_session(uri.clone(), session.clone(), token, headers.clone())
        })
        .await
    }

    async fn get_stream(
        &self,
        uri: Arc<str>,
        session: Option<Arc<str>>,
        last_event: Option<String>,
        _: Option<String>,
        headers: Headers,
    ) -> Result<BoxStream<'static, Result<Sse, SseError>>, HttpError> {
        let get = |token| {
            self.client.get_stream(
                uri.clone(),
                session.clone(),
                last_event.clone(),
                token,
                headers.clone(),
            )
        };
        self.send(get).await
    }
}
