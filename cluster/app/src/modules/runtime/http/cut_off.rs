//! The end of requests, event streams and WebSockets when their instance is stopped.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Fuse};
use hyper::body::{Frame, SizeHint};
use tokio::time::timeout;
use umbel_http::__private::{Reader, UpgradeEnd};
use umbel_http::Problem;

use crate::modules::activity::Activity;
use crate::modules::context::ModuleContext;
use crate::modules::phase::{Phase, Phases};

/// Time in which the handlers of a retiring instance can send their last events and messages.
const GRACE: Duration = Duration::from_secs(1);

/// Handles a request, but answers 503 if its instance is cut off before the response begins.
pub(super) async fn unless_cut_off(
    context: &ModuleContext,
    request: Request,
    next: Next,
) -> Response {
    let (phases, drain) = (context.phases(), context.options().drain);
    let is_get = request.method() == Method::GET;
    let mut response = tokio::select! {
        biased;
        response = Activity::Instance(phases.clone()).run(next.run(request)) => response,
        () = phases.until(Phase::CutOff) => {
            let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE)
                .detail("the module was stopped before it had responded");
            return ([(header::RETRY_AFTER, "1")], problem).into_response();
        }
    };
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let end = UpgradeEnd::new(after_grace(phases.clone(), drain), cut_off(phases.clone()));
        response.extensions_mut().insert(end);
        return response;
    }
    if is_get && let Some(reader) = Reader::of(&mut response) {
        let phases = phases.clone();
        reader.end_at(move || {
            let phases = phases.clone();
            Box::pin(async move { phases.until(Phase::Retiring).await })
        });
        return response;
    }
    // A body of known length is already complete and does not need the instance.
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    // A client repeats a GET when its events end. The events of a POST, such as a model's answer, are
    // one result, which must not look complete if it is not.
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_feed = is_get && kind.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"));
    let phases = phases.clone();
    let end = if is_feed { after_grace(phases, drain) } else { cut_off(phases) };
    response.map(|body| Body::new(AbortableBody { body, end: end.fuse(), is_feed }))
}

fn after_grace(phases: Phases, drain: Duration) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        phases.until(Phase::Retiring).await;
        let _ = timeout(GRACE.min(drain / 2), phases.until(Phase::CutOff)).await;
    })
}

fn cut_off(phases: Phases) -> BoxFuture<'static, ()> {
    Box::pin(async move { phases.until(Phase::CutOff).await })
}

/// A response body that ends with an error when its instance is cut off, so that the client can see
/// that it is incomplete.
struct AbortableBody {
    body: Body,
    end: Fuse<BoxFuture<'static, ()>>,
    /// True for server-sent events that the client can resume. They end earlier, without an error.
    is_feed: bool,
}

/// The error of a response whose instance was stopped before its end.
#[derive(Debug)]
struct CutOff;

impl fmt::Display for CutOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the module was stopped before the end of its response")
    }
}

impl std::error::Error for CutOff {}

impl HttpBody for AbortableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.end.poll_unpin(context).is_ready() {
            self.body = Body::empty();
            if !self.is_feed {
                return Poll::Ready(Some(Err(axum::Error::new(CutOff))));
            }
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
