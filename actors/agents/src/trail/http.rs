//! Anchors over HTTP.

use std::error::Error;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::future::BoxFuture;
use reqwest::{Client, RequestBuilder, StatusCode, Url, redirect};
use serde::{Deserialize, Serialize};
use umbel_actors::supervision::__private::causes;
use umbel_config::secret::Secret;
use umbel_http::{Bearer, Problem};

use crate::trail::{Anchor, Checkpoint, TrailError, Witness};

const ANSWER_BYTES_MAX: usize = 4096;
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// An anchor on a server that has [`Witness::routes`]. It follows no redirect.
#[derive(Clone, Debug)]
pub struct UrlAnchor {
    client: Client,
    url: Url,
    token: Secret,
}

#[derive(Serialize, Deserialize)]
struct Keep {
    checkpoint: Checkpoint,
    earlier: Vec<Checkpoint>,
}

impl UrlAnchor {
    /// Creates an anchor for the URL that precedes `/anchors`, with the server's bearer token.
    ///
    /// # Errors
    /// Returns [`TrailError::Unavailable`] if the URL is not `http(s)://HOST/PATH`, or if no HTTP client can
    /// be created.
    pub fn new(url: &str, token: impl Into<Secret>) -> Result<Self, TrailError> {
        let is_plain = |it: &Url| {
            ["http", "https"].contains(&it.scheme())
                && it.as_str() == it.origin().ascii_serialization() + it.path()
                // A password with `/` ends the host early, and errors would show the rest.
                && !it.path().contains('@')
        };
        let mut url = Url::parse(url).ok().filter(is_plain).ok_or_else(|| {
            TrailError::Unavailable(
                "write an anchor's URL as http(s)://HOST/PATH, without a user or query".into(),
            )
        })?;
        url.set_path(&format!("{}/anchors", url.path().trim_end_matches('/')));
        let mut client =
            Client::builder().redirect(redirect::Policy::none()).timeout(ANSWER_WITHIN);
        if url.scheme() == "http" {
            // A proxy could read the token.
            client = client.no_proxy().tls_certs_only([]);
        }
        let client = client.build().map_err(|why| TrailError::Unavailable(why.to_string()))?;
        Ok(Self { client, url, token: token.into() })
    }

    async fn send(&self, request: RequestBuilder) -> Result<Vec<u8>, Box<dyn Error + Send + Sync>> {
        let mut response = request.bearer_auth(self.token.expose().trim()).send().await?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            body.extend(chunk);
            if body.len() > ANSWER_BYTES_MAX {
                return Err(format!("{} with more than 4 KiB", response.status()).into());
            }
        }
        if response.status().is_success() {
            return Ok(body);
        }
        let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let detail = problem["detail"].as_str().unwrap_or("check the URL and the token");
        Err(format!("{}: {detail:.300}", response.status()).into())
    }

    fn failed(&self, why: &(dyn Error + 'static)) -> TrailError {
        let why = causes(why.source()).last().unwrap_or(why);
        TrailError::Unavailable(format!("{}: {why}", self.url))
    }
}

impl Anchor for UrlAnchor {
    fn keep(
        &self,
        checkpoint: Checkpoint,
        earlier: Vec<Checkpoint>,
    ) -> BoxFuture<'_, Result<(), TrailError>> {
        let request = self.client.post(self.url.clone()).json(&Keep { checkpoint, earlier });
        Box::pin(async { self.send(request).await.map(drop).map_err(|why| self.failed(&*why)) })
    }

    fn last(&self, origin: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>> {
        let mut url = self.url.clone();
        url.path_segments_mut().expect("a URL of HTTP has a path").push(&origin);
        Box::pin(async {
            let body = self.send(self.client.get(url)).await.map_err(|why| self.failed(&*why))?;
            serde_json::from_slice(&body).map_err(|why| self.failed(&why))
        })
    }
}

impl Witness {
    /// Returns the routes that a [`UrlAnchor`] calls.
    ///
    /// `POST /anchors` takes `{"checkpoint": …, "earlier": […]}`. `GET /anchors/{origin}` returns a list
    /// with the last checkpoint, or an empty one.
    pub fn routes(self, bearer: Bearer) -> Router {
        let keep = async |State(witness): State<Self>, Json(it): Json<Keep>| {
            witness.keep(it.checkpoint, it.earlier).await.map_err(problem)
        };
        let last = async |State(witness): State<Self>, Path(origin): Path<String>| {
            witness.last(origin).await.map(Json).map_err(problem)
        };
        Router::new()
            .route("/anchors", post(keep))
            .route("/anchors/{origin}", get(last))
            .route_layer(bearer)
            .with_state(self)
    }
}

fn problem(why: TrailError) -> Problem {
    match why {
        TrailError::Unavailable(why) => Problem::new(StatusCode::SERVICE_UNAVAILABLE).detail(why),
        other => Problem::new(StatusCode::CONFLICT).detail(other.to_string()),
    }
}
