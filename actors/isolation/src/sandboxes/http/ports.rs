//! The reverse proxy to the ports of sandboxes. Each request has a connection of its own.

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::{StatusCode, Version};
use axum::response::Response;
use axum::routing::any;
use hyper::client::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use umbel_http::Problem;
use utoipa::{IntoParams, OpenApi};

use super::body::Refusal;
use super::{Api, PREFIX};
use crate::sandboxes::SandboxError;

/// The headers that concern only one connection, by RFC 9110.
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];
const HEAD_BYTES_MAX: usize = 64 << 10;

#[derive(OpenApi)]
#[openapi(paths(proxy))]
pub(super) struct Description;

pub(super) fn routes() -> Router<Api> {
    Router::new()
        .route("/sandboxes/{id}/ports/{port}", any(proxy))
        .route("/sandboxes/{id}/ports/{port}/", any(proxy))
        .route("/sandboxes/{id}/ports/{port}/{*path}", any(proxy))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct Port {
    /// The sandbox's id.
    id: String,
    /// The port on the sandbox's loopback interface.
    port: u16,
}

/// Passes a request of any method on to a server in the sandbox, without `Authorization`.
///
/// Upgrades such as WebSocket are passed on, too.
#[utoipa::path(get, path = "/sandboxes/{id}/ports/{port}/{path}",
    params(Port, ("path" = String, Path, description = "The path for the server, slashes included")),
    responses(
        (status = 200, description = "The server's response, whatever its status is"),
        (status = 502, description = "Nothing listens on the port, or the response is invalid"),
    ))]
async fn proxy(
    api: State<Api>,
    Path(Port { id, port }): Path<Port>,
    mut request: Request,
) -> Result<Response, Refusal> {
    let connection = api.find(&id)?.connect(port).await.map_err(|why| match why {
        SandboxError::NotFound(why) => bad_gateway(why),
        why => why.into(),
    })?;
    let prefix = format!("{PREFIX}/sandboxes/{id}/ports/{port}");
    let outside = request.extensions_mut().remove::<OnUpgrade>();
    let (mut sender, driver) = http1::Builder::new()
        .max_buf_size(HEAD_BYTES_MAX)
        .handshake(TokioIo::new(connection))
        .await
        .map_err(bad_gateway)?;
    // It ends with the response, or when that is dropped.
    tokio::spawn(driver.with_upgrades());
    let mut response =
        sender.send_request(inward(request, port, &prefix)?).await.map_err(bad_gateway)?;
    let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if is_upgrade {
        let outside = outside.ok_or_else(|| bad_gateway("the server has upgraded unasked"))?;
        tokio::spawn(join(outside, hyper::upgrade::on(&mut response)));
    }
    let (mut head, body) = response.into_parts();
    head.version = Version::HTTP_11;
    for_next_hop(&mut head.headers, is_upgrade);
    if let Some(path) = head.headers.get(header::LOCATION).map(HeaderValue::as_bytes)
        && path.starts_with(b"/")
        && !path.starts_with(b"//")
    {
        let location = HeaderValue::from_bytes(&[prefix.as_bytes(), path].concat());
        head.headers.insert(header::LOCATION, location.map_err(bad_gateway)?);
    }
    // A body without a known size is not replaced by problem details.
    Ok(Response::from_parts(head, Body::from_stream(Body::new(body).into_data_stream())))
}

/// Returns the request for the server in the sandbox.
fn inward(request: Request, port: u16, prefix: &str) -> Result<Request, Refusal> {
    let (mut head, body) = request.into_parts();
    // The router has removed its own prefix. The rest keeps its percent signs.
    let path = head.uri.path().splitn(6, '/').nth(5).unwrap_or_default();
    let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    head.uri = format!("/{path}{query}").parse().map_err(bad_gateway)?;
    head.version = Version::HTTP_11;
    head.extensions.clear();
    let headers = &mut head.headers;
    let is_chunked = headers.contains_key(header::TRANSFER_ENCODING);
    for_next_hop(headers, true);
    if is_chunked {
        // Otherwise hyper sends no body with GET.
        headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    headers.remove(header::AUTHORIZATION);
    headers.remove(header::EXPECT);
    let value = |text: &str| HeaderValue::from_str(text).map_err(bad_gateway);
    // Development servers refuse other hosts.
    if let Some(host) = headers.insert(header::HOST, value(&format!("localhost:{port}"))?) {
        headers.insert("x-forwarded-host", host);
    }
    headers.insert("x-forwarded-prefix", value(prefix)?);
    Ok(Request::from_parts(head, body))
}

/// Removes the headers of one connection. Keeps those of an upgrade, if one is possible.
fn for_next_hop(headers: &mut HeaderMap, may_upgrade: bool) {
    let upgrade = headers.get(header::UPGRADE).filter(|_| may_upgrade).cloned();
    let lists = headers.get_all(header::CONNECTION).iter().filter_map(|list| list.to_str().ok());
    let named: Vec<String> =
        lists.flat_map(|list| list.split(',')).map(|name| name.trim().into()).collect();
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    for name in named.iter().map(String::as_str).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
    if let Some(protocol) = upgrade {
        headers.insert(header::UPGRADE, protocol);
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    }
}

/// Copies between two upgraded connections, until both directions have ended or one fails.
async fn join(outside: OnUpgrade, inside: OnUpgrade) {
    if let Ok((outside, inside)) = tokio::try_join!(outside, inside) {
        let (mut outside, mut inside) = (TokioIo::new(outside), TokioIo::new(inside));
        let _ = tokio::io::copy_bidirectional(&mut outside, &mut inside).await;
    }
}

fn bad_gateway(why: impl ToString) -> Refusal {
    Problem::new(StatusCode::BAD_GATEWAY).detail(why.to_string()).into()
}
