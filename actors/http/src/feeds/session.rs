//! An open WebSocket: its events, the answers to its messages, and its end.

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::ws::{CloseFrame, Message, WebSocket, close_code};
use axum::http::StatusCode;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{FutureExt, SinkExt, StreamExt};
use tokio::sync::{Mutex, oneshot};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use super::{Feeds, KEEP_ALIVE, Until};
use crate::options::HttpOptions;
use crate::problem::Problem;
use crate::readers::Signals;

/// Maximum time to refuse the messages that are on their way when a socket ends.
const REFUSE_WITHIN: Duration = Duration::from_millis(500);

/// Maximum time to exchange close frames, after a stop or a fault of the client.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

/// The payload of the last ping. Its pong follows all that the client has sent before.
const LAST_PING: &[u8] = b"last";

/// The JSON of a handler's value, or its problem.
type Outcome = Result<String, Problem>;
type Output = Mutex<SplitSink<WebSocket, Message>>;
pub(super) type Handler =
    Box<dyn FnMut(&[u8]) -> serde_json::Result<BoxFuture<'static, Outcome>> + Send>;

/// The client's messages and their answers.
struct Messages<'a> {
    input: SplitStream<WebSocket>,
    output: &'a Output,
    signals: &'a Signals,
    answered: u64,
    /// The last answer until `output` has taken it, so that a cancelled write does not lose it.
    unsent: Option<Message>,
}

/// Serves a socket until its feeds end, its client leaves or the server stops it.
pub(super) async fn serve(
    socket: WebSocket,
    feeds: Feeds,
    handler: Option<Handler>,
    options: &HttpOptions,
) {
    let signals = &*feeds.signals.clone();
    let stop = &signals.stop;
    let (output, input) = socket.split();
    let output = Mutex::new(output);
    let mut messages = Messages { input, output: &output, signals, answered: 0, unsent: None };
    let (end, ended) = oneshot::channel();
    let until = feeds.until.clone();
    let mut has_sent_all = false;
    let sending = async {
        let _ = end.send(tokio::select! {
            biased;
            () = stop.notified() => close_code::AWAY,
            // If the client has left, the messages that can still be read are handled.
            Ok(code) = send(&output, feeds, options.stall) => {
                has_sent_all = code.is_some();
                code.unwrap_or(close_code::AWAY)
            }
        });
        pending().await
    };
    let code = tokio::select! {
        biased;
        code = messages.receive(handler, ended, until, options) => code,
        code = sending => code,
    };
    let _ = timeout(REFUSE_WITHIN, messages.refuse_rest()).await;
    let limit = async {
        // A message to a closed socket causes a reset, which discards what a slow client has not read.
        if has_sent_all {
            let _ = timeout(options.stall, stop.notified()).await;
        }
        sleep(CLOSE_WITHIN).await;
    };
    tokio::select! {
        biased;
        () = messages.close(code) => {}
        () = limit => {}
    }
}

/// Sends events until the feeds end. Returns the close code, or `None` if the client does not read.
async fn send(
    output: &Output,
    mut feeds: Feeds,
    stall: Duration,
) -> Result<Option<u16>, axum::Error> {
    let mut ping = pin!(sleep(KEEP_ALIVE));
    let mut code = close_code::AWAY;
    let (mut is_flushed, mut has_ended) = (true, false);
    while !has_ended {
        let message = tokio::select! {
            biased;
            () = &mut ping => {
                ping.set(sleep(KEEP_ALIVE));
                Some(Message::Ping(Bytes::new()))
            }
            event = feeds.next() => {
                has_ended = event.is_none();
                if event.as_ref().is_some_and(|it| it.name == "end") {
                    code = close_code::NORMAL;
                }
                event.map(|it| Message::text(it.to_json()))
            }
            () = async {}, if !is_flushed => None,
        };
        is_flushed = message.is_none();
        let writing = async {
            let mut output = output.lock().await;
            match message {
                Some(message) => output.feed(message).await,
                None => output.flush().await,
            }
        };
        let Ok(written) = timeout(stall, writing).await else { return Ok(None) };
        written?;
    }
    Ok(Some(code))
}

impl Messages<'_> {
    /// Handles messages until either direction ends. Returns the close code.
    async fn receive(
        &mut self,
        mut handler: Option<Handler>,
        mut ended: oneshot::Receiver<u16>,
        mut until: Option<Until>,
        options: &HttpOptions,
    ) -> u16 {
        loop {
            // The feeds get their turn even if the client never pauses.
            yield_now().await;
            let next = async {
                // The answer goes first, because nothing can be sent after the client's close is read.
                let _ = timeout(options.stall, self.send_answer()).await?;
                timeout(KEEP_ALIVE.saturating_add(options.stall), self.input.next()).await
            };
            let received = tokio::select! {
                biased;
                code = &mut ended => return code.unwrap_or(close_code::AWAY),
                Some(()) = OptionFuture::from(until.as_mut()) => return close_code::AWAY,
                received = next => received,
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
            // A client that reads slowly can delay the last event, and so `ended`.
            if self.signals.has_ended.load(Ordering::Relaxed) {
                self.refuse();
            } else {
                self.answer(handle(&mut handler, &json, options.deadline).await);
            }
        }
    }

    fn answer(&mut self, outcome: Outcome) {
        self.answered += 1;
        let (name, json) = match outcome {
            Ok(json) => ("handled", json),
            Err(problem) => ("refused", problem.into_json().to_string()),
        };
        let text = format!(r#"{{"event":"{name}","number":{},"data":{json}}}"#, self.answered);
        self.unsent = Some(Message::text(text));
    }

    fn refuse(&mut self) {
        let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE);
        self.answer(Err(problem.detail("the socket is closing")));
    }

    async fn send_answer(&mut self) -> Result<(), axum::Error> {
        let Some(answer) = self.unsent.clone() else { return Ok(()) };
        let mut output = self.output.lock().await;
        output.feed(answer).await?;
        self.unsent = None;
        output.flush().await
    }

    /// Refuses each message that the client has sent until now.
    async fn refuse_rest(&mut self) -> Result<(), axum::Error> {
        self.send_answer().await?;
        self.output.lock().await.send(Message::Ping(LAST_PING.into())).await?;
        while let Some(message) = self.input.next().await {
            match message? {
                Message::Pong(payload) if payload == LAST_PING => break,
                Message::Text(_) | Message::Binary(_) => {
                    self.refuse();
                    self.send_answer().await?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Sends the close frame. No answer can follow it, so its reason refuses all further messages.
    async fn close(&mut self, code: u16) {
        // Sending fails if the client has closed first. Reading then sends the reply.
        if self.send_answer().await.is_ok() {
            let reason = format!(r#"{{"refused_from":{}}}"#, self.answered + 1).into();
            let close = Message::Close(Some(CloseFrame { code, reason }));
            let _ = self.output.lock().await.send(close).await;
        }
        while let Some(Ok(_)) = self.input.next().await {}
    }
}

async fn handle(handler: &mut Option<Handler>, json: &[u8], deadline: Duration) -> Outcome {
    let handling = async {
        match handler.as_mut().map(|handle| handle(json)) {
            Some(Ok(handling)) => handling.await,
            Some(Err(why)) => Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY)
                .detail(format!("the message does not have the expected form: {why}"))),
            None => Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY)
                .detail("this socket takes no messages")),
        }
    };
    match timeout(deadline, AssertUnwindSafe(handling).catch_unwind()).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_)) => Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR)),
        Err(_) => Err(Problem::new(StatusCode::GATEWAY_TIMEOUT)),
    }
}
