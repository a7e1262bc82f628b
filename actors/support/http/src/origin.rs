//! The origin of a page that opens a WebSocket. Browsers let any site open one, with the user's cookies.

use axum::http::header::{ORIGIN, UPGRADE};
use axum::http::{HeaderMap, HeaderValue};

/// Returns the origin of a request for an upgrade, if it differs from the requested host.
pub(crate) fn foreign_origin(headers: &HeaderMap) -> Option<HeaderValue> {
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
