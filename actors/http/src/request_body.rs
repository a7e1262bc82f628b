use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use hyper::body::{Frame, Incoming, SizeHint};

use crate::phase::Phases;

/// The body of a request. Records whether it was read to its end.
pub(crate) struct RequestBody {
    body: Incoming,
    phases: Arc<Phases>,
}

impl RequestBody {
    /// Wraps the body of a request.
    pub(crate) fn wrap(request: Request<Incoming>, phases: &Arc<Phases>) -> Request {
        phases.set_awaited(false);
        phases.set_unread(!request.body().is_end_stream());
        request.map(|body| match body.is_end_stream() {
            true => Body::empty(),
            false => Body::new(Self { body, phases: phases.clone() }),
        })
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        self.phases.set_awaited(frame.is_pending());
        let frame = ready!(frame);
        self.phases.set_unread(!(frame.is_none() || self.body.is_end_stream()));
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
