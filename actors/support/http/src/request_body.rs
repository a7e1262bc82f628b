use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use hyper::body::{Frame, Incoming, SizeHint};
use tower::Layer;
use tower::util::MapRequest;

use crate::phase::Phases;

/// The byte-order mark of UTF-8, which some programs write before JSON. Parsers may ignore it (RFC
/// 8259, section 8.1), but the one that axum uses does not.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A layer that gives handlers the body of a request exactly as the client has sent it.
///
/// Without it, an [`HttpServer`](crate::HttpServer) removes a byte-order mark before JSON, which
/// [`Json`](axum::Json) would refuse. That changes the length, the checksum and the signature of an
/// upload or a webhook.
///
/// If another layer reads the body, add this one after it, so that it sees the request first.
///
/// ```
/// use umbel::http::UntouchedBody;
/// use umbel::http::axum::{Router, body::Bytes, routing::put};
///
/// let upload = put(async |file: Bytes| file.len().to_string()).layer(UntouchedBody);
/// let router: Router = Router::new().route("/files", upload);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct UntouchedBody;

impl<S> Layer<S> for UntouchedBody {
    type Service = MapRequest<S, fn(Request) -> Request>;

    fn layer(&self, inner: S) -> Self::Service {
        MapRequest::new(inner, keep_mark as fn(Request) -> Request)
    }
}

fn keep_mark(request: Request) -> Request {
    if let Some(removal) = request.extensions().get::<Arc<MarkRemoval>>() {
        removal.is_cancelled.store(true, Ordering::Relaxed);
    }
    request
}

/// An extension of a request whose body is JSON.
#[derive(Default)]
struct MarkRemoval {
    is_cancelled: AtomicBool,
}

/// The body of a request. Records whether it was read to its end.
pub(crate) struct RequestBody {
    body: Incoming,
    /// `Some` if the body is JSON and nothing of it was read yet.
    removal: Option<Arc<MarkRemoval>>,
    phases: Arc<Phases>,
}

impl RequestBody {
    /// Wraps the body of a request.
    pub(crate) fn wrap(request: Request<Incoming>, phases: &Arc<Phases>) -> Request {
        let (mut parts, body) = request.into_parts();
        phases.set_awaited(false);
        phases.set_unread(!body.is_end_stream());
        if body.is_end_stream() {
            return Request::from_parts(parts, Body::empty());
        }
        let removal = is_json(&parts.headers).then(Arc::<MarkRemoval>::default);
        if let Some(removal) = &removal {
            parts.extensions.insert(removal.clone());
        }
        Request::from_parts(parts, Body::new(Self { body, removal, phases: phases.clone() }))
    }

    /// Returns whether a mark at the beginning of the next data would be removed.
    fn removes_mark(&self) -> bool {
        self.removal.as_ref().is_some_and(|it| !it.is_cancelled.load(Ordering::Relaxed))
    }

    fn without_mark(&mut self, data: Bytes) -> Bytes {
        let removes_mark = self.removes_mark();
        if !data.is_empty() {
            self.removal = None;
        }
        match removes_mark && data.starts_with(BYTE_ORDER_MARK) {
            true => data.slice(BYTE_ORDER_MARK.len()..),
            false => data,
        }
    }
}

/// Returns whether the content type is JSON: `application/json`, or any type with the suffix
/// `+json`.
fn is_json(headers: &HeaderMap) -> bool {
    let Some(kind) = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()) else {
        return false;
    };
    let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    kind == "application/json" || kind.ends_with("+json")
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
        Poll::Ready(frame.map(|frame| Ok(frame?.map_data(|data| self.without_mark(data)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let mut hint = self.body.size_hint();
        if self.removes_mark() {
            let upper = hint.upper();
            hint = SizeHint::new();
            hint.set_lower(
                self.body.size_hint().lower().saturating_sub(BYTE_ORDER_MARK.len() as u64),
            );
            if let Some(upper) = upper {
                hint.set_upper(upper);
            }
        }
        hint
    }
}
