//! The layers around all routes of a server, and around its own errors.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::HttpBody;
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use tower::service_fn;

use super::Routed;
use crate::problem::Problem;

/// Time that a layer has after the deadline of the service that it wraps.
const GRACE: Duration = Duration::from_secs(1);

/// The layers of a server. They wrap a router whose fallback passes each request back to the server.
#[derive(Default)]
pub(crate) struct Layers {
    /// `None` if there are no layers.
    pub(super) router: Option<Router>,
    /// Time that the outermost layer has after a request's deadline.
    grace: Duration,
}

impl Layers {
    /// Wraps the earlier layers in the one that `apply` adds. The next one sees its errors as responses.
    pub(crate) fn add(&mut self, apply: impl FnOnce(Router) -> Router) {
        let inner = self.router.take();
        let inner = inner.unwrap_or_else(|| Router::new().fallback_service(service_fn(respond)));
        self.grace += GRACE;
        let grace = self.grace;
        let guard = from_fn(move |request: Request, next: Next| async move {
            let Some(routed) = request.extensions().get::<Arc<Routed>>().cloned() else {
                return without_extensions();
            };
            routed.guard(grace, pin!(next.run(request))).await
        });
        self.router = Some(apply(inner).layer(guard));
    }
}

async fn respond(mut request: Request) -> Result<Response, Infallible> {
    let Some(routed) = request.extensions_mut().remove::<Arc<Routed>>() else {
        return Ok(without_extensions());
    };
    let mut response = routed.respond(request).await;
    // axum adds the length after a router's layers, so a layer expects that it can replace the body.
    // The connection adds the length again.
    if !routed.is_head && response.body().size_hint().exact().is_some() {
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    Ok(response)
}

fn without_extensions() -> Response {
    Problem::internal("a layer of the server has dropped the request's extensions: pass them on")
        .into_response()
}
