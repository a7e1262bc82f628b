//! Feeds and a client's messages on a WebSocket.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{FutureExt, SinkExt, Stream, StreamExt};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use umbel_actors::live::{FeedError, Item};

use super::{BATCH_BYTES, Feeds, KEEP_ALIVE};
use crate::event::Event;
use crate::options::HttpOptions;
use crate::problem::Problem;
use crate::readers::Reader;

/// Maximum time to send the close frame, and to wait for that of the client.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

/// Initial size of the buffer for a client's messages. The default would be 128 KiB.
const READ_BUFFER_BYTES: usize = 1024;

type Handling = BoxFuture<'static, Result<(), Problem>>;
type Handler = Box<dyn FnMut(&[u8]) -> serde_json::Result<Handling> + Send>;

/// A response that opens a WebSocket, which [`websocket`] returns.
#[must_use = "return it from the handler"]
pub struct WebSocketResponse {
    upgrade: WebSocketUpgrade,
    feeds: Feeds,
    handler: Option<Handler>,
    message_bytes_max: usize,
    origins: Vec<String>,
}

/// Returns a response that sends a feed over a WebSocket.
///
/// It has the events of [`sse`](crate::sse), each as a text such as
/// `{"event":"message","data":7,"id":"…"}`. The socket closes with the code 1000 if the feed is
/// complete. After any other code, the page should reconnect with the parameter `last_event_id`.
///
/// The client gets a ping every 15 s. It is closed if it does not answer or read within
/// [`HttpOptions::stall`].
///
/// Browsers let any site open a WebSocket with the user's cookies. So Umbel's server answers 403 if
/// `Origin` matches neither `Host` nor `X-Forwarded-Host`: see [`WebSocketResponse::allow_origin`].
pub fn websocket<T: Item>(
    upgrade: WebSocketUpgrade,
    feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
) -> WebSocketResponse {
    WebSocketResponse {
        upgrade,
        feeds: Feeds::new(feed),
        handler: None,
        message_bytes_max: 64 << 10,
        origins: Vec::new(),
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

    /// Sets the handler of the client's messages, which are JSON. Without one, they are refused.
    ///
    /// It handles one message at a time, within [`HttpOptions::deadline`], while the feeds go on.
    /// It finishes that message even if the socket closes. After an error or an invalid message, the
    /// client gets the event `refused` with the problem.
    pub fn on_message<M, F>(mut self, mut handle: impl FnMut(M) -> F + Send + 'static) -> Self
    where
        M: DeserializeOwned,
        F: Future<Output = Result<(), Problem>> + Send + 'static,
    {
        self.handler =
            Some(Box::new(move |json| Ok(Box::pin(handle(serde_json::from_slice(json)?)))));
        self
    }

    /// Adds an origin whose pages may open the socket, such as `https://app.example.com`. `*` allows
    /// all, which is safe only if neither a cookie nor the client's network grants the access.
    pub fn allow_origin(mut self, origin: impl Into<String>) -> Self {
        self.origins.push(origin.into());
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
        let Self { upgrade, feeds, handler, message_bytes_max, origins } = self;
        if let Some(problem) = feeds.mistake() {
            return problem.into_response();
        }
        let reader = Reader::allowing(origins);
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

async fn serve(socket: WebSocket, feeds: Feeds, handler: Option<Handler>, options: &HttpOptions) {
    let (mut output, mut input) = socket.split();
    let (refuse, refusals) = mpsc::channel(1);
    let code = {
        let mut receiving = pin!(receive(&mut input, handler, refuse, options));
        tokio::select! {
            biased;
            code = &mut receiving => code,
            code = send(&mut output, feeds, refusals, options.stall) => {
                receiving.await;
                code.unwrap_or(close_code::AWAY)
            }
        }
    };
    let closing = async {
        // This fails if the client has closed first. Reading then sends the reply.
        let _ = output.send(Message::Close(Some(CloseFrame { code, reason: "".into() }))).await;
        while let Some(Ok(_)) = input.next().await {}
    };
    let _ = timeout(CLOSE_WITHIN, closing).await;
}

/// Sends events until the feeds end. Returns the close code, or `None` if the client does not read.
async fn send(
    output: &mut SplitSink<WebSocket, Message>,
    mut feeds: Feeds,
    mut refusals: mpsc::Receiver<Box<Event>>,
    stall: Duration,
) -> Option<u16> {
    let mut ping = pin!(sleep(KEEP_ALIVE));
    let mut code = close_code::AWAY;
    let mut is_flushed = true;
    loop {
        let message = tokio::select! {
            biased;
            () = &mut ping => {
                ping.set(sleep(KEEP_ALIVE));
                Message::Ping(Default::default())
            }
            Some(event) = refusals.recv() => Message::text(event.to_json()),
            event = feeds.next() => {
                let Some(event) = event else { break };
                if event.name == "end" {
                    code = close_code::NORMAL;
                }
                Message::text(event.to_json())
            }
            () = async {}, if !is_flushed => {
                timeout(stall, output.flush()).await.ok()?.ok()?;
                is_flushed = true;
                continue;
            }
        };
        timeout(stall, output.feed(message)).await.ok()?.ok()?;
        is_flushed = false;
    }
    timeout(stall, output.flush()).await.ok()?.ok()?;
    Some(code)
}

/// Handles the client's messages until either direction ends. Returns the close code.
async fn receive(
    input: &mut SplitStream<WebSocket>,
    mut handler: Option<Handler>,
    refuse: mpsc::Sender<Box<Event>>,
    options: &HttpOptions,
) -> u16 {
    loop {
        // The feeds get their turn even if the client never pauses.
        yield_now().await;
        let received = tokio::select! {
            biased;
            () = refuse.closed() => return close_code::AWAY,
            received = timeout(KEEP_ALIVE.saturating_add(options.stall), input.next()) => received,
        };
        let json = match received {
            Ok(Some(Ok(Message::Ping(_) | Message::Pong(_)))) => continue,
            Ok(Some(Ok(Message::Close(_))) | None) | Err(_) => return close_code::AWAY,
            Ok(Some(Ok(message))) => message.into_data(),
            Ok(Some(Err(why))) => {
                tracing::debug!(%why, "a WebSocket failed");
                return close_code::POLICY;
            }
        };
        let handling = async {
            match handler.as_mut().map(|handle| handle(&json)) {
                Some(Ok(handling)) => handling.await,
                _ => Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY)
                    .detail("the message does not have the expected form")),
            }
        };
        let problem =
            match timeout(options.deadline, AssertUnwindSafe(handling).catch_unwind()).await {
                Ok(Ok(Ok(()))) => continue,
                Ok(Ok(Err(problem))) => problem,
                Ok(Err(_)) => Problem::new(StatusCode::INTERNAL_SERVER_ERROR),
                Err(_) => Problem::new(StatusCode::GATEWAY_TIMEOUT),
            };
        let _ = refuse.send(Box::new(Event::new("refused", problem.into_json()))).await;
    }
}
