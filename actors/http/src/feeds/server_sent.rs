//! Feeds as server-sent events.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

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
/// Each item is one message with JSON. A [`Recorded`](umbel_actors::live::Recorded) item has an id,
/// from which [`LastEventId`](crate::LastEventId) resumes all feeds of events, also through a filter.
/// A feed resumes after its last item, so it reads the events again that an adapter has dropped or
/// collected since then. After `skipped`, it resumes behind the skipped event. The feeds are dropped
/// when the connection closes.
///
/// A reload and a shutdown only end the response to a GET, so that the browser reconnects. So do
/// [its age](SseResponse::age_max), an interrupted feed, and 10,000 stored events of the main feed or 16 MiB
/// of them, if the client can resume. Other causes have a named event:
///
/// | event | meaning | the browser reconnects |
/// |---|---|---|
/// | `reset` | a position is false, expired or lost in a restore, so all feeds begin again | within 3 s, without a position |
/// | `failed` | the feed has failed | within 30 s |
/// | `unavailable` | the server cannot serve the feed now, or has cut it off | within 30 s |
/// | `end` | the feed is complete | after a day, unless the page closes it |
///
/// Two events do not end the response. `start` only carries an id, such as that of a feed without an item yet.
/// `skipped` stands for an event that cannot be encoded, or still not decoded after 10 minutes.
///
/// A feed without positions begins again with each connection. If it is the main one, all others do
/// too: Umbel's server gives its first item the id `~`, and sends `reset` to a client that returns with it.
pub fn sse<T: Item>(
    feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
) -> SseResponse {
    SseResponse(Feeds::new(feed))
}

impl SseResponse {
    /// Adds a feed whose events have a name. The feeds take turns.
    ///
    /// A feed of events resumes if it begins at a clone of the [`LastEventId`](crate::LastEventId).
    /// With any other start, it begins there again for each connection.
    ///
    /// The response outlasts this feed's completion. If this feed fails, the others go on for 30 s,
    /// and then the response ends. A failure of the main feed ends it at once.
    /// A name of Umbel's or the browser's own events gives status 500.
    pub fn and<T: Item>(
        mut self,
        name: &'static str,
        feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
    ) -> Self {
        self.0.add(name, feed);
        self
    }

    /// Ends the whole response as soon as a future resolves, as at a logout. No further item is sent.
    ///
    /// The response ends as an interrupted one does. So the browser reconnects, and your handler can refuse it.
    /// With several calls, the first future that resolves ends the response.
    pub fn until(mut self, end: impl Future + Send + 'static) -> Self {
        self.0.end_at(Box::pin(async move { _ = end.await }));
        self
    }

    /// Ends the response after at most this time, and not before three quarters of it.
    ///
    /// The browser reconnects at once, so your handler checks its login again. The feeds are dropped 5 s
    /// later, so a member of a room stays if its page reconnects, and leaves if it does not. Behind a
    /// proxy, the server has no other way to notice a client that has vanished.
    ///
    /// The default is 50 s for the response to a GET that has a member of a room, or whose client loses nothing by
    /// reconnecting. In the second case each open feed is a watch or a presence, or has positions and a handler that takes
    /// [`LastEventId`](crate::LastEventId). Other responses have no limit by default.
    ///
    /// Pass [`Duration::MAX`] for a client that never reconnects.
    pub fn age_max(mut self, time: Duration) -> Self {
        self.0.age_max = Some(time);
        self
    }
}

impl IntoResponse for SseResponse {
    fn into_response(self) -> Response {
        if let Some(problem) = self.0.mistake() {
            return problem.into_response();
        }
        let reader = Reader::new(self.0.signals.clone());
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
