//! A connection that uses HTTP/2.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST};
use axum::http::{HeaderValue, Method, Request, StatusCode};
use futures_util::future::{BoxFuture, select};
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::paced_body::{PacedBody, Unsent, end_at, unless_stalled};
use super::responder::Responder;
use super::{Connection, GRACE, Io, REQUESTS_MAX, Stage};
use crate::readers::Admitted;

/// Maximum number of unread bytes of one request. It is a quarter of the connection's limit, so that
/// one slow handler does not stop the other uploads.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// Time after a large response in which an ending connection waits for the client to close it. The
/// response may still be in the kernel's buffer, which a closed socket discards at the client's next frame.
const LINGER: Duration = Duration::from_secs(5);

/// An executor that hands hyper's tasks to their connection, so that they end with it.
#[derive(Clone)]
struct Executor(mpsc::UnboundedSender<BoxFuture<'static, ()>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, task: F) {
        // If this fails, the connection has ended.
        let _ = self.0.send(Box::pin(task));
    }
}

impl Connection {
    pub(super) async fn serve_http2(&self, io: Io) {
        // Each request has its own phases. With these, `Stream` only limits the time of a write, and
        // reads the client's last frames before it closes the socket.
        self.phases.begin();
        self.phases.set_unread(true);
        let mut requests = JoinSet::new();
        self.answer_streams(io, &mut requests).await;
        requests.shutdown().await;
    }

    async fn answer_streams(&self, io: Io, requests: &mut JoinSet<()>) {
        let options = &self.server.options;
        let unsent = Unsent::default();
        let responder = Arc::new(Responder::new(self, &io));
        let service = service_fn(|mut request: Request<Incoming>| {
            let (responder, unsent, stall) = (responder.clone(), unsent.clone(), options.stall);
            let (socket, draining) = (self.socket.clone(), self.draining());
            async move {
                restore_headers(&mut request);
                let is_head = request.method() == Method::HEAD;
                let kind = request.headers().get(CONTENT_TYPE);
                let is_grpc = kind.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
                let mut response = responder.answer(request, Arc::default()).await;
                response.headers_mut().remove(CONNECTION);
                if let Some(Admitted { end, permit, .. }) = Admitted::take(&mut response) {
                    socket.expect_acknowledgements(stall);
                    end_at(Box::pin(async move {
                        let _permit = permit;
                        select(end, pin!(draining)).await;
                    }));
                }
                if is_head {
                    response.body_mut().clear();
                } else if is_grpc && response.status() != StatusCode::OK {
                    // A gRPC client understands the status, but would read a problem as a message.
                    response.body_mut().clear();
                    response.headers_mut().remove(CONTENT_LENGTH);
                    response.headers_mut().remove(CONTENT_TYPE);
                }
                Ok::<_, Infallible>(response.map(|body| PacedBody::new(body, unsent)))
            }
        });
        let (executor, mut begun) = mpsc::unbounded_channel();
        let connection = Builder::new(Executor(executor))
            .max_concurrent_streams(REQUESTS_MAX)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .max_header_list_size(options.head_bytes_max.try_into().unwrap_or(u32::MAX))
            .serve_connection(TokioIo::new(io), service);
        let mut connection = pin!(connection);
        let mut draining = pin!(self.until(Stage::Draining));
        let mut closing = pin!(self.until(Stage::Closing));
        let mut idle = options.head_wait;
        let mut last_response = Instant::now();
        let mut is_ending = false;
        loop {
            // The connection comes after the requests and the stages, so that a client that never
            // pauses cannot hold them up.
            let ends_now = tokio::select! {
                biased;
                Some(_) = requests.join_next() => {
                    last_response = Instant::now();
                    false
                }
                Some(request) = begun.recv() => {
                    requests.spawn(unless_stalled(request, options.stall));
                    idle = options.idle;
                    false
                }
                () = &mut closing => {
                    return self.count_interrupted(requests.len().max(unsent.has_any().into()));
                }
                () = &mut draining, if !is_ending => true,
                outcome = connection.as_mut() => return self.log_outcome(outcome),
                () = self.server.slots.until_wanted(), if requests.is_empty() && !is_ending => true,
                () = sleep(if is_ending { GRACE } else { idle }), if requests.is_empty() => {
                    let is_sending = unsent.has_any() && last_response.elapsed() < options.stall
                        || unsent.has_sent_much_within(LINGER);
                    if is_ending && !is_sending && begun.is_empty() {
                        return;
                    }
                    !is_ending
                }
            };
            if ends_now {
                // GOAWAY lets the requests complete that the client has already sent.
                connection.as_mut().graceful_shutdown();
                is_ending = true;
            }
        }
    }
}

/// Gives a request the headers `Host` and `Cookie` as HTTP/1 has them (RFC 9113, 8.3.1 and 8.2.3).
fn restore_headers(request: &mut Request<Incoming>) {
    if let Some(Ok(host)) = request.uri().authority().map(|it| HeaderValue::from_str(it.as_str())) {
        request.headers_mut().insert(HOST, host);
    }
    let cookies: Vec<_> =
        request.headers().get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        request.headers_mut().insert(COOKIE, joined);
    }
}
