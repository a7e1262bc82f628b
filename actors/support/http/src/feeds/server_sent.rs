//! Feeds as server-sent events.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::Extension;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt};
use tokio::time::{Sleep, sleep};
use umbel_actors::live::{FeedError, Item};

use super::{BATCH_BYTES, Feeds, KEEP_ALIVE};
use crate::event::Retry;
use crate::readers::{Reader, set_event_headers};

/// A response with server-sent events, which [`sse`] returns.
#[derive(Debug)]
#[must_use = "return it from the handler"]
pub struct SseResponse(Feeds);

/// Returns a response that sends a feed to a browser's `EventSource`.
///
/// Each item is one message with JSON. The position of a [`Recorded`](umbel_actors::live::Recorded)
/// item is its id, from which [`LastEventId`](crate::LastEventId) resumes. The feed is dropped when
/// the connection closes.
///
/// An interrupted feed, a reload and a shutdown only end the response, so that the browser
/// reconnects. So do 10,000 stored events, or 16 MiB of them. Other causes have a named event:
///
/// | event | meaning | the browser reconnects |
/// |---|---|---|
/// | `reset` | the position is false, expired or lost in a restore | within 3 s, without a position |
/// | `skipped` | one event cannot be encoded, or still not decoded after 10 minutes | within 3 s, after that event |
/// | `failed` | the feed has failed | within 30 s |
/// | `unavailable` | the server cannot serve the feed now | within 30 s |
/// | `end` | the feed is complete | after a day, unless the page closes it |
///
/// The event `start` only carries the id at which a feed begins that has no event yet.
///
/// A feed without positions begins again with each connection. Umbel's server gives its first item
/// the id `~`, and sends `reset` first to a client that returns with that id.
pub fn sse<T: Item>(
    feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
) -> SseResponse {
    SseResponse(Feeds::new(feed))
}

impl SseResponse {
    /// Adds a feed whose events have a name and no id. The feeds take turns.
    ///
    /// The response outlasts this feed's completion. If this feed or the main one fails or is
    /// unavailable, the others go on for 30 s, and then the response ends.
    /// A name of Umbel's or the browser's own events gives status 500.
    pub fn and<T: Item>(
        mut self,
        name: &'static str,
        feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
    ) -> Self {
        self.0.add(name, feed);
        self
    }
}

impl IntoResponse for SseResponse {
    fn into_response(self) -> Response {
        if let Some(problem) = self.0.mistake() {
            return problem.into_response();
        }
        let reader = Reader::new(self.0.signals.clone(), Vec::new());
        let body = Body::from_stream(Batches { feeds: self.0, keep_alive: None });
        let mut response = (Extension(reader), body).into_response();
        set_event_headers(response.headers_mut());
        response
    }
}

/// The pieces of the body. Each has all events that were ready.
struct Batches {
    feeds: Feeds,
    /// `None` before the first piece.
    keep_alive: Option<Pin<Box<Sleep>>>,
}

impl Stream for Batches {
    type Item = Result<String, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut text = String::new();
        let keep_alive = self.keep_alive.get_or_insert_with(|| {
            Retry::Soon.write(&mut text);
            text.push('\n');
            Box::pin(sleep(KEEP_ALIVE))
        });
        if keep_alive.as_mut().poll(context).is_ready() {
            keep_alive.set(sleep(KEEP_ALIVE));
            text.push_str(":\n\n");
        }
        while text.len() < BATCH_BYTES {
            match self.feeds.poll_next_unpin(context) {
                Poll::Ready(Some(event)) => event.write(&mut text),
                Poll::Ready(None) if text.is_empty() => return Poll::Ready(None),
                Poll::Pending if text.is_empty() => return Poll::Pending,
                _ => break,
            }
        }
        Poll::Ready(Some(Ok(text)))
    }
}
