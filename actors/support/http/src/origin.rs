//! The origin of a page that opens a WebSocket. Browsers let any site open one, with the user's cookies.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::header::{CONNECTION, ORIGIN, UPGRADE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::problem::Problem;
use crate::readers::Reader;

/// The rule of one server for upgrades from foreign origins.
#[derive(Default)]
pub(crate) struct Origins {
    /// `None` if each handler decides.
    pub(crate) allowed: Option<Vec<String>>,
    has_warned: AtomicBool,
}

/// The refusal of an origin that the server's list does not have.
pub(crate) struct Unlisted;

impl Origins {
    /// Checks a request before its handler runs. Returns a foreign origin that is left to the handler.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<Option<HeaderValue>, Unlisted> {
        let Some(origin) = foreign_origin(headers) else { return Ok(None) };
        let Some(allowed) = &self.allowed else { return Ok(Some(origin)) };
        let is_named = |it: &String| {
            it == "*" || it.trim_end_matches('/').as_bytes().eq_ignore_ascii_case(origin.as_bytes())
        };
        if allowed.iter().any(is_named) { Ok(None) } else { Err(Unlisted) }
    }

    /// Warns once if a handler has accepted a foreign origin for a socket that the server does not check.
    pub(crate) fn warn_if_unchecked(&self, origin: &HeaderValue, response: &mut Response) {
        if response.status() == StatusCode::SWITCHING_PROTOCOLS
            && Reader::of(response).is_none()
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                ?origin,
                "a page of another origin has opened a WebSocket: list the allowed ones in `http.origins`"
            );
        }
    }
}

impl IntoResponse for Unlisted {
    fn into_response(self) -> Response {
        let problem = Problem::new(StatusCode::FORBIDDEN)
            .detail("`Origin` differs from `Host`, and `http.origins` does not name it");
        ([(CONNECTION, "close")], problem).into_response()
    }
}

/// Returns the origin of a request for an upgrade, if it differs from the requested host.
fn foreign_origin(headers: &HeaderMap) -> Option<HeaderValue> {
    headers.get(UPGRADE)?;
    let origin = headers.get(ORIGIN)?;
    let is_own = |header: &str| {
        let (scheme, own) = origin.to_str().ok()?.split_once("://")?;
        let host = headers.get(header)?.to_str().ok()?.split(',').next()?.trim();
        let default_port = if scheme == "https" { ":443" } else { ":80" };
        Some(host.strip_suffix(default_port).unwrap_or(host).eq_ignore_ascii_case(own))
    };
    // A page can set neither header for a WebSocket.
    (!["host", "x-forwarded-host"].map(is_own).contains(&Some(true))).then(|| origin.clone())
}
