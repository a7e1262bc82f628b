//! A model server for tests.

mod wire;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::serve::ListenerExt;
use axum::{Json, Router};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpSocket;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::models::OpenAi;
use crate::{Model, ModelError};

/// A server on a free loopback port that serves a model, usually a script, until it is dropped.
///
/// The model gets the request as the agent has made it, but with the tools' names on the wire.
pub struct ModelServer {
    url: String,
    address: SocketAddr,
    shared: Arc<Shared>,
    stop: CancellationToken,
    task: Option<AbortOnDropHandle<io::Result<()>>>,
    /// The socket of a stopped server. It keeps the port, but refuses connections.
    idle: Option<TcpSocket>,
}

/// The misbehaviour of a [`ModelServer`] in one response.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Fault {
    /// This status, with `Retry-After: 0`.
    Status(u16),
    /// No byte at all.
    Silence,
    /// Only so many bytes.
    CutAfter(usize),
    /// A delay before each word.
    Slow(Duration),
    /// This body, such as a recording of a real server.
    Body(String),
    /// The status 429, which asks for this wait.
    RetryAfter(Duration),
    /// The status 200, and then an event which reports that the server is overloaded.
    Overloaded,
    /// The refusal of a request that exceeds a window of so many tokens.
    WindowFull(u64),
    /// The first word, and then the finish reason `error`.
    Aborted,
    /// The first word, and then no more bytes.
    Stalled,
    /// This status and this body, such as a recorded error of a real server.
    Refusal(u16, String),
}

struct Shared {
    model: Box<dyn Model>,
    faults: Mutex<Faults>,
    last: Mutex<Value>,
    open: Arc<()>,
}

#[derive(Default)]
struct Faults {
    queued: VecDeque<Fault>,
    periodic: Option<(usize, Fault)>,
    requests: usize,
}

impl ModelServer {
    /// Starts a server.
    ///
    /// # Errors
    /// Returns an error if no loopback port can be bound.
    pub async fn start(model: impl Model) -> io::Result<Self> {
        let socket = bound(([127, 0, 0, 1], 0).into())?;
        let address = socket.local_addr()?;
        let shared = Arc::new(Shared {
            model: Box::new(model),
            faults: Mutex::default(),
            last: Mutex::default(),
            open: Arc::default(),
        });
        let (url, stop) = (format!("http://{address}/v1"), CancellationToken::new());
        let mut server = Self { url, address, shared, stop, task: None, idle: Some(socket) };
        server.resume()?;
        Ok(server)
    }

    /// Ends the responses in progress, and refuses connections until [`Self::resume`].
    ///
    /// # Errors
    /// Returns an error if another program has taken the port.
    pub async fn stop(&mut self) -> io::Result<()> {
        if let Some(task) = self.task.take() {
            self.stop.cancel();
            task.await??;
            self.idle = Some(bound(self.address)?);
        }
        Ok(())
    }

    /// Serves again after [`Self::stop`], at the same URL.
    ///
    /// # Errors
    /// Returns an error if another program has taken the port.
    pub fn resume(&mut self) -> io::Result<()> {
        if let Some(socket) = self.idle.take() {
            let listener = socket.listen(1024)?.tap_io(|it| _ = it.set_nodelay(true));
            self.stop = CancellationToken::new();
            let router = Router::new().fallback(respond).layer(DefaultBodyLimit::max(64 << 20));
            let router = router.with_state((self.shared.clone(), self.stop.clone()));
            let stopped = self.stop.clone().cancelled_owned();
            let serve = axum::serve(listener, router).with_graceful_shutdown(stopped);
            self.task = Some(AbortOnDropHandle::new(tokio::spawn(serve.into_future())));
        }
        Ok(())
    }

    /// Returns the URL for [`OpenAi::at`](crate::models::Client::at).
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns a client for this server.
    ///
    /// # Panics
    /// Panics if no HTTP client can be created.
    pub fn client(&self) -> OpenAi {
        OpenAi::at(&self.url).expect("the URL is valid").limits(self.shared.model.about())
    }

    /// Queues a fault. Each request takes one.
    pub fn inject(&self, fault: Fault) {
        self.shared.faults.lock().queued.push_back(fault);
    }

    /// Gives a fault to every `period`th request that finds none in the queue. The period 0 ends this.
    pub fn inject_every(&self, period: usize, fault: Fault) {
        self.shared.faults.lock().periodic = Some((period, fault));
    }

    /// Returns the number of requests so far.
    pub fn requests(&self) -> usize {
        self.shared.faults.lock().requests
    }

    /// Returns the number of responses in progress.
    pub fn open_responses(&self) -> usize {
        Arc::strong_count(&self.shared.open) - 1
    }

    /// Returns the body of the last request.
    pub fn last_request(&self) -> Value {
        self.shared.last.lock().clone()
    }
}

impl Drop for ModelServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl Faults {
    fn next(&mut self) -> Option<Fault> {
        self.requests += 1;
        let periodic = self.periodic.as_ref().filter(|it| self.requests.is_multiple_of(it.0));
        self.queued.pop_front().or_else(|| periodic.map(|it| it.1.clone()))
    }
}

fn bound(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

async fn respond(
    State((shared, stop)): State<(Arc<Shared>, CancellationToken)>,
    Json(body): Json<Value>,
) -> Response {
    let response = stop.run_until_cancelled(answer(&shared, body, stop.clone())).await;
    response.unwrap_or_else(|| StatusCode::SERVICE_UNAVAILABLE.into_response())
}

async fn answer(shared: &Shared, body: Value, stop: CancellationToken) -> Response {
    let (open, fault) = (shared.open.clone(), shared.faults.lock().next());
    let request = wire::request(&body);
    *shared.last.lock() = body;
    let (mut room, delay) = match &fault {
        Some(Fault::Status(status)) => {
            let headers = [("retry-after", "0"), ("location", "/moved")];
            return (code(*status), headers, "an injected fault").into_response();
        }
        Some(Fault::Silence) => return std::future::pending().await,
        Some(Fault::Body(body)) => return body.clone().into_response(),
        Some(Fault::RetryAfter(wait)) => return unavailable(429, Some(*wait)),
        Some(Fault::Overloaded) => {
            return format!("data: {}\n\n", wire::overloaded()).into_response();
        }
        Some(Fault::WindowFull(tokens)) => return full(Some(*tokens), None),
        Some(Fault::Refusal(status, body)) => return (code(*status), body.clone()).into_response(),
        Some(Fault::CutAfter(bytes)) => (*bytes, None),
        Some(Fault::Slow(delay)) => (usize::MAX, Some(*delay)),
        Some(Fault::Aborted | Fault::Stalled) | None => (usize::MAX, None),
    };
    let mut events = match shared.model.call_once(&request, &|_| {}).await {
        Ok(answer) => wire::events(&request, &answer),
        Err(why) => return failure(why),
    };
    let stalls = matches!(fault, Some(Fault::Stalled));
    if stalls || matches!(fault, Some(Fault::Aborted)) {
        events.truncate(1);
        events.extend((!stalls).then(wire::aborted));
    }
    let events = stream::iter(events).chain(stream::pending().take(stalls.into()));
    let chunks = events.then(move |event| {
        let (_open, mut bytes) = (&open, format!("data: {event}\n\n").into_bytes());
        let is_broken = room == 0;
        bytes.truncate(room);
        room -= bytes.len();
        async move {
            if let Some(delay) = delay.or(is_broken.then_some(Duration::from_millis(1))) {
                tokio::time::sleep(delay).await;
            }
            if is_broken { Err(io::Error::other("an injected fault")) } else { Ok(bytes) }
        }
    });
    let body = Body::from_stream(chunks.take_until(stop.cancelled_owned()));
    ([("content-type", "text/event-stream")], body).into_response()
}

/// Returns the response from which a client reads the model's error again.
fn failure(why: ModelError) -> Response {
    match why {
        ModelError::Refused { status, text } => (code(status), text).into_response(),
        ModelError::Unavailable { retry_after, .. } => unavailable(503, retry_after),
        ModelError::WindowFull { window_tokens, input_tokens, .. } => {
            full(window_tokens, input_tokens)
        }
        other => (StatusCode::BAD_REQUEST, other.to_string()).into_response(),
    }
}

fn unavailable(status: u16, wait: Option<Duration>) -> Response {
    let header = wait.map(|it| [("retry-after", it.as_secs_f64().to_string())]);
    (code(status), header, "try again later").into_response()
}

fn full(window: Option<u64>, input: Option<u64>) -> Response {
    let error =
        json!({ "type": "exceed_context_size_error", "n_ctx": window, "n_prompt_tokens": input });
    (StatusCode::BAD_REQUEST, Json(json!({ "error": error }))).into_response()
}

fn code(status: u16) -> StatusCode {
    StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST)
}
