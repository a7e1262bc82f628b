//! Requests that are cut off when their instance is stopped.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use hyper::body::{Frame, SizeHint};
use umbel_http::Problem;

use crate::phase::{Phase, Phases};

tokio::task_local! {
    /// The phases of the instance whose HTTP request this task handles. They are task-local because
    /// [`Runtime::unload`](crate::Runtime::unload) has no parameter for them.
    static HANDLING: Phases;
}

/// Returns whether this task handles an HTTP request of the instance with these phases.
pub(in crate::runtime) fn is_handling(phases: &Phases) -> bool {
    HANDLING.try_with(|handling| handling.is_same(phases)) == Ok(true)
}

/// Handles a request, but answers 503 if its instance is cut off before the response begins.
pub(super) async fn unless_cut_off(phases: Phases, request: Request, next: Next) -> Response {
    let response = tokio::select! {
        biased;
        response = HANDLING.scope(phases.clone(), next.run(request)) => response,
        () = phases.until(Phase::CutOff) => {
            let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE)
                .detail("the module was stopped before it had responded");
            return ([(header::RETRY_AFTER, "1")], problem).into_response();
        }
    };
    // A body of known length is already complete and does not need the instance.
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    response.map(|body| {
        let cut_off = Box::pin(async move { phases.until(Phase::CutOff).await });
        Body::new(AbortableBody { body, cut_off })
    })
}

/// A response body that ends with an error when its instance is cut off, so that the client can see
/// that it is incomplete.
struct AbortableBody {
    body: Body,
    cut_off: BoxFuture<'static, ()>,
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
        if self.cut_off.as_mut().poll(context).is_ready() {
            return Poll::Ready(Some(Err(axum::Error::new(CutOff))));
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
