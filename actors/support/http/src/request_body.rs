use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use hyper::body::{Frame, Incoming, SizeHint};

use crate::phase::Phases;

/// The byte-order mark of UTF-8, which some programs write before JSON. Parsers may ignore it (RFC
/// 8259, section 8.1), but the one that axum uses does not.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The body of a request. Records whether it was read to its end.
pub(crate) struct RequestBody {
    body: Incoming,
    /// True if the body is JSON and nothing of it was read yet.
    may_have_mark: bool,
    phases: Arc<Phases>,
}

impl RequestBody {
    pub(crate) fn wrap(body: Incoming, is_json: bool, phases: &Arc<Phases>) -> Body {
        phases.set_awaited(false);
        phases.set_unread(!body.is_end_stream());
        if body.is_end_stream() {
            return Body::empty();
        }
        Body::new(Self { body, may_have_mark: is_json, phases: phases.clone() })
    }

    fn without_mark(&mut self, data: Bytes) -> Bytes {
        let may_have_mark = self.may_have_mark && !data.is_empty();
        self.may_have_mark &= data.is_empty();
        match may_have_mark && data.starts_with(BYTE_ORDER_MARK) {
            true => data.slice(BYTE_ORDER_MARK.len()..),
            false => data,
        }
    }
}

/// Returns whether the content type is JSON: `application/json`, or any type with the suffix
/// `+json`.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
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
        if self.may_have_mark {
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
