//! Feeds and a client's messages on a WebSocket.

use std::fmt;
use std::time::Duration;

use axum::extract::ws::WebSocketUpgrade;
use axum::response::{IntoResponse, Response};
use futures_util::Stream;
use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::live::{FeedError, Item};

use super::session::{Handler, serve};
use super::{BATCH_BYTES, Feeds};
use crate::problem::Problem;
use crate::readers::Reader;

/// Initial size of the buffer for a client's messages. The default would be 128 KiB.
const READ_BUFFER_BYTES: usize = 1024;

/// A response that opens a WebSocket, which [`websocket`] returns.
#[must_use = "return it from the handler"]
pub struct WebSocketResponse {
    upgrade: WebSocketUpgrade,
    feeds: Feeds,
    handler: Option<Handler>,
    message_bytes_max: usize,
}

/// Returns a response that sends a feed over a WebSocket.
///
/// It has the events of [`sse`](crate::sse), each as a text such as
/// `{"event":"message","data":7,"id":"…"}`. The socket closes with the code 1000 if the feed is
/// complete. After any other code, the page should reconnect with the parameter `last_event_id`.
///
/// The client gets a ping every 15 s. It is closed if it does not answer or read within
/// [`HttpOptions::stall`](crate::HttpOptions::stall).
///
/// Browsers let any site open a WebSocket with the user's cookies. So Umbel's server answers 403 if
/// `Origin` matches neither `Host` nor `X-Forwarded-Host`: see
/// [`HttpServerBuilder::origins`](crate::HttpServerBuilder::origins).
pub fn websocket<T: Item>(
    upgrade: WebSocketUpgrade,
    feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
) -> WebSocketResponse {
    WebSocketResponse {
        upgrade,
        feeds: Feeds::new(feed),
        handler: None,
        message_bytes_max: 64 << 10,
    }
}

impl WebSocketResponse {
    /// Adds a named feed, as [`SseResponse::and`](crate::SseResponse::and) does.
    pub fn and<T: Item>(
        mut self,
        name: &'static str,
        feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
    ) -> Self {
        self.feeds.add(name, feed);
        self
    }

    /// Ends the whole response as soon as a future resolves, as at a logout. No further item is sent.
    ///
    /// No further message is handled either, except that a running handler finishes. The socket closes with the
    /// code 1001. See [`SseResponse::until`](crate::SseResponse::until).
    pub fn until(mut self, end: impl Future + Send + 'static) -> Self {
        self.feeds.end_at(Box::pin(async move { _ = end.await }));
        self
    }

    /// Closes the socket after at most this time, as [`SseResponse::age_max`](crate::SseResponse::age_max) does.
    pub fn age_max(mut self, time: Duration) -> Self {
        self.feeds.age_max = Some(time);
        self
    }

    /// Sets the handler of the client's messages, which are JSON. Without one, they are refused.
    ///
    /// It handles one message at a time, within [`HttpOptions::deadline`](crate::HttpOptions::deadline),
    /// while the feeds go on. It finishes that message even if the socket closes. After the end or an error
    /// of the main feed, it gets no further message.
    ///
    /// Each message gets one answer with its number on the socket, from 1:
    /// `{"event":"handled","number":1,"data":…}` with the handler's value, or `refused` with the
    /// problem. When the server ends the socket, it refuses the waiting messages with status 503. The
    /// reason of its close frame, such as `{"refused_from":8}`, refuses all later ones.
    pub fn on_message<M, A, F>(mut self, mut handle: impl FnMut(M) -> F + Send + 'static) -> Self
    where
        M: DeserializeOwned,
        A: Serialize,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        self.handler = Some(Box::new(move |json| {
            let handling = handle(serde_json::from_slice(json)?);
            Ok(Box::pin(async move {
                serde_json::to_string(&handling.await?)
                    .map_err(|why| Problem::internal(format!("an answer is no JSON: {why}")))
            }))
        }));
        self
    }

    /// Sets the maximum size of a client's message. A larger one closes the socket with the code
    /// 1008. Default: 64 KiB.
    pub fn message_bytes_max(mut self, bytes: usize) -> Self {
        self.message_bytes_max = bytes;
        self
    }
}

impl fmt::Debug for WebSocketResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebSocketResponse").field("feeds", &self.feeds).finish_non_exhaustive()
    }
}

impl IntoResponse for WebSocketResponse {
    fn into_response(self) -> Response {
        let Self { upgrade, feeds, handler, message_bytes_max } = self;
        if let Some(problem) = feeds.mistake() {
            return problem.into_response();
        }
        let reader = Reader::new(feeds.signals.clone());
        let extension = reader.clone();
        let mut response = upgrade
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(BATCH_BYTES)
            .max_frame_size(message_bytes_max)
            .max_message_size(message_bytes_max)
            .on_upgrade(move |socket| async move {
                // hyper also hands over the connection of a refused request.
                if let Some(options) = reader.options() {
                    serve(socket, feeds, handler, &options).await;
                }
            });
        response.extensions_mut().insert(extension);
        response
    }
}
