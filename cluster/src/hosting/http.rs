//! A small HTTP/1 server with fixed bounds, for the probes and for the dashboard of `umbel`.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// Number of open connections. A further one closes the oldest, so idle ones cannot lock others out.
const CONNECTIONS_MAX: usize = 128;

/// Maximum size of a request's head, and also of its body.
const REQUEST_BYTES_MAX: usize = 32 << 10;

const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// A request with its whole body.
pub type Request = hyper::Request<String>;

/// A response with its whole body.
pub type Response = hyper::Response<String>;

/// A function that answers requests.
pub type Handler = Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// Returns a response that browsers neither cache nor embed.
pub fn response(status: u16, media: &str, body: String) -> Response {
    let response = hyper::Response::builder()
        .status(status)
        .header("content-type", format!("{media}; charset=utf-8"))
        .header(
            "content-security-policy",
            "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
        )
        .header("x-content-type-options", "nosniff")
        .header("referrer-policy", "same-origin")
        .header("cache-control", "no-store");
    response.body(body).expect("the status and the headers are constants")
}

/// Returns a response of plain text.
pub fn plain(status: u16, text: &str) -> Response {
    response(status, "text/plain", format!("{text}\n"))
}

/// Answers each request by `handler`, until the future is dropped.
pub fn serve(listener: TcpListener, handler: Handler) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (mut tasks, mut open) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                // The process may be out of file descriptors.
                sleep(Duration::from_millis(100)).await;
                continue;
            };
            while tasks.try_join_next().is_some() {}
            open.retain(|task| !task.is_finished());
            if open.len() == CONNECTIONS_MAX
                && let Some(oldest) = open.pop_front()
            {
                oldest.abort();
            }
            let handler = handler.clone();
            let service =
                hyper::service::service_fn(move |request| handle(handler.clone(), request));
            let mut server = http1::Builder::new();
            server
                .timer(TokioTimer::new())
                .header_read_timeout(REQUEST_WITHIN)
                .max_buf_size(REQUEST_BYTES_MAX);
            let connection = server.serve_connection(TokioIo::new(stream), service);
            let serving: BoxFuture<'static, ()> = Box::pin(async move { drop(connection.await) });
            open.push_back(tasks.spawn(serving));
        }
    })
}

async fn handle(
    handler: Handler,
    request: hyper::Request<Incoming>,
) -> Result<Response, Infallible> {
    let (head, mut body) = request.into_parts();
    let read = async {
        let mut bytes = Vec::new();
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            bytes.extend_from_slice(frame.ok()?.data_ref()?);
            (bytes.len() <= REQUEST_BYTES_MAX).then_some(())?;
        }
        String::from_utf8(bytes).ok()
    };
    Ok(match timeout(REQUEST_WITHIN, read).await {
        Ok(Some(body)) => handler(Request::from_parts(head, body)).await,
        _ => plain(400, "send at most 32 KiB of text, within 10 s"),
    })
}
