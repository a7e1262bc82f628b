//! The origin of a page that opens a WebSocket. Browsers let any site open one, with the user's cookies.

use axum::http::header::{CONNECTION, ORIGIN, UPGRADE};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};

use crate::problem::Problem;
use crate::server::StartError;

/// The entry that allows all origins.
const ALL: &str = "*";

/// The foreign origins from which a server accepts upgrades, as browsers write them.
pub struct Origins(Vec<String>);

impl Origins {
    /// Reads a list. An entry that could match no page is an error.
    pub fn new(entries: &[String]) -> Result<Self, StartError> {
        let origins = entries.iter().map(|entry| normalized(entry).ok_or_else(|| invalid(entry)));
        origins.collect::<Result<_, _>>().map(Self)
    }

    /// Returns the response for an upgrade from an unlisted origin, and `None` for any other request.
    pub(crate) fn refusal(&self, headers: &HeaderMap) -> Option<Response> {
        let origin = foreign_origin(headers)?.as_bytes();
        if self.0.iter().any(|it| it == ALL || it.as_bytes().eq_ignore_ascii_case(origin)) {
            return None;
        }
        let problem = Problem::new(StatusCode::FORBIDDEN)
            .detail("`Origin` differs from `Host`, and `http.origins` does not name it");
        Some(([(CONNECTION, "close")], problem).into_response())
    }
}

/// Returns an entry without a default port or a last slash, or `None` if it is no origin of a page.
fn normalized(entry: &str) -> Option<String> {
    if entry == ALL {
        return Some(entry.to_owned());
    }
    let text = entry.strip_suffix('/').unwrap_or(entry).to_ascii_lowercase();
    let uri: Uri = text.parse().ok()?;
    let (scheme, host) = (uri.scheme_str()?, uri.host()?);
    let port = uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._[:]".contains(&byte);
    let is_origin = text == format!("{scheme}://{host}{port}")
        && !host.is_empty()
        && host.bytes().all(is_name)
        && !["ws", "wss"].contains(&scheme);
    is_origin.then(|| text.strip_suffix(default_port(scheme)).unwrap_or(&text).to_owned())
}

/// Returns the error of an entry, without a password that it may have.
fn invalid(entry: &str) -> StartError {
    let origin = match entry.rsplit_once('@') {
        Some((_, host)) => format!("...@{host}"),
        None => entry.to_owned(),
    };
    StartError::Origin { origin }
}

fn default_port(scheme: &str) -> &'static str {
    if scheme == "https" { ":443" } else { ":80" }
}

/// Returns the origin of a request for an upgrade, if it differs from the requested host.
fn foreign_origin(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get(UPGRADE)?;
    let origin = headers.get(ORIGIN)?;
    let is_own = |header: &str| {
        let (scheme, own) = origin.to_str().ok()?.split_once("://")?;
        let host = headers.get(header)?.to_str().ok()?.split(',').next()?.trim();
        Some(host.strip_suffix(default_port(scheme)).unwrap_or(host).eq_ignore_ascii_case(own))
    };
    // A page can set neither header for a WebSocket.
    (!["host", "x-forwarded-host"].map(is_own).contains(&Some(true))).then_some(origin)
}
