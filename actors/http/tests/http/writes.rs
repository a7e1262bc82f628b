//! Requests that write, and whose clients leave before the response.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::State;
use axum::http::Request;
use axum::routing::any;
use futures_util::{FutureExt, StreamExt, stream};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncWriteExt;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use umbel_http::{HttpOptions, HttpServer, Mounted, Routes};
use umbel_testkit::clock;

use crate::support::{Raw, TIMEOUT, serve, until};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug, PartialEq)]
enum Step {
    Begun,
    Done,
    BrokenBody,
    Dropped,
}

/// Reports the end of a handler, also if it is dropped.
struct Report(mpsc::UnboundedSender<Step>, Option<Step>);

impl Drop for Report {
    fn drop(&mut self) {
        let _ = self.0.send(self.1.take().unwrap_or(Step::Dropped));
    }
}

struct Handlers {
    steps: mpsc::UnboundedSender<Step>,
    permits: Semaphore,
}

/// Waits for a permit, and then reads the body.
async fn write(handlers: State<Arc<Handlers>>, body: Body) {
    let mut report = Report(handlers.steps.clone(), None);
    report.0.send(Step::Begun).unwrap();
    handlers.permits.acquire().await.unwrap().forget();
    let is_whole = to_bytes(body, 100).await.is_ok();
    report.1 = Some(if is_whole { Step::Done } else { Step::BrokenBody });
}

struct Site {
    server: HttpServer,
    mounted: Mounted,
    handlers: Arc<Handlers>,
    steps: mpsc::UnboundedReceiver<Step>,
}

impl Site {
    async fn start() -> Self {
        let (sender, steps) = mpsc::unbounded_channel();
        let handlers = Arc::new(Handlers { steps: sender, permits: Semaphore::new(0) });
        let routes = Routes::new();
        let router = Router::new().route("/", any(write)).with_state(handlers.clone());
        let server = serve(&routes, HttpOptions { deadline: HOUR, ..HttpOptions::default() }).await;
        Self { server, mounted: routes.mount("/m", router).unwrap(), handlers, steps }
    }

    async fn step(&mut self) -> Step {
        timeout(TIMEOUT, self.steps.recv()).await.unwrap().unwrap()
    }

    async fn finish(&mut self) -> Step {
        self.handlers.permits.add_permits(1);
        self.step().await
    }

    /// Sends a request by HTTP/1, and leaves. Returns when the server has closed the connection too.
    async fn abandon(&mut self, method: &str) {
        let mut client = Raw::connect(&self.server).await;
        client.send(&format!("{method} /m HTTP/1.1\r\nhost: x\r\n\r\n")).await;
        assert_eq!(self.step().await, Step::Begun);
        client.0.shutdown().await.unwrap();
        // The server waits some seconds for a client that may have closed only its writing half.
        while timeout(Duration::from_millis(10), client.rest()).await.is_err() {
            clock::jump(Duration::from_secs(1)).await;
        }
    }

    async fn connect(&self) -> (SendRequest<Body>, JoinHandle<hyper::Result<()>>) {
        let stream = Raw::connect(&self.server).await.0;
        stream.set_nodelay(true).unwrap();
        let io = TokioIo::new(stream);
        let (sender, connection) = handshake(TokioExecutor::new(), io).await.unwrap();
        (sender, tokio::spawn(connection))
    }

    /// Sends a request by HTTP/2, and resets its stream. Returns when the server has seen that.
    async fn reset(&mut self, client: &mut SendRequest<Body>, method: &str, body: Body) {
        let response = client.send_request(request(method, "/m", body));
        assert_eq!(self.step().await, Step::Begun);
        drop(response);
        round_trips(client).await;
    }
}

fn request(method: &str, path: &str, body: Body) -> Request<Body> {
    Request::builder().method(method).uri(format!("http://shop{path}")).body(body).unwrap()
}

/// Waits until the server has handled the client's earlier frames. The first request may overtake a reset.
async fn round_trips(client: &mut SendRequest<Body>) {
    for _ in 0..2 {
        client.send_request(request("GET", "/healthz", Body::empty())).await.unwrap();
    }
}

#[tokio::test]
async fn when_its_client_leaves_a_write_runs_to_its_end_and_a_read_is_dropped() {
    let mut site = Site::start().await;
    for method in ["POST", "PUT", "PATCH", "DELETE"] {
        site.abandon(method).await;
        assert_eq!(site.server.connections(), 1, "{method} keeps its slot");
        assert_eq!(site.finish().await, Step::Done, "{method}");
        until(|| site.server.connections() == 0).await;
    }
    site.abandon("GET").await;
    assert_eq!(site.step().await, Step::Dropped);
}

#[tokio::test]
async fn with_http2_a_write_outlasts_its_stream_and_its_connection() {
    let mut site = Site::start().await;
    let (mut client, connection) = site.connect().await;
    site.reset(&mut client, "GET", Body::empty()).await;
    assert_eq!(site.step().await, Step::Dropped);
    site.reset(&mut client, "POST", Body::empty()).await;
    assert_eq!(site.finish().await, Step::Done);

    let write = client.send_request(request("POST", "/m", Body::empty()));
    assert_eq!(site.step().await, Step::Begun);
    let read = client.send_request(request("GET", "/m", Body::empty()));
    assert_eq!(site.step().await, Step::Begun);
    connection.abort();
    drop((client, write, read));
    assert_eq!(site.step().await, Step::Dropped, "the read ends");
    assert_eq!(site.finish().await, Step::Done);
    until(|| site.server.connections() == 0).await;
}

#[tokio::test]
async fn a_body_that_its_client_breaks_off_never_looks_whole() {
    let mut site = Site::start().await;
    for rest in ["content-length: 9\r\n\r\nhalf", "transfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n"]
    {
        let mut client = Raw::connect(&site.server).await;
        client.send(&format!("PUT /m HTTP/1.1\r\nhost: x\r\n{rest}")).await;
        assert_eq!(site.step().await, Step::Begun);
        drop(client);
        assert_eq!(site.finish().await, Step::BrokenBody, "{rest}");
    }
    let half = stream::iter([std::io::Result::Ok(Bytes::from("half"))]).chain(stream::pending());
    let (mut client, _connection) = site.connect().await;
    site.reset(&mut client, "PUT", Body::from_stream(half)).await;
    assert_eq!(site.finish().await, Step::BrokenBody);
}

#[tokio::test]
async fn a_whole_body_is_still_read_after_its_client_has_left() {
    let mut site = Site::start().await;
    let mut client = Raw::connect(&site.server).await;
    client.send("PUT /m HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\n\r\nwhole").await;
    assert_eq!(site.step().await, Step::Begun);
    drop(client);
    assert_eq!(site.finish().await, Step::Done);
}

#[tokio::test]
async fn a_write_without_a_client_ends_at_its_deadline() {
    let mut site = Site::start().await;
    site.abandon("POST").await;
    assert_eq!(site.server.connections(), 1);
    clock::jump(HOUR).await;
    assert_eq!(site.step().await, Step::Dropped);
    until(|| site.server.connections() == 0).await;
}

#[tokio::test]
async fn streams_that_were_reset_count_towards_the_limit_while_their_writes_run() {
    let mut site = Site::start().await;
    let (mut client, _connection) = site.connect().await;
    for _ in 0..200 {
        site.reset(&mut client, "POST", Body::empty()).await;
    }
    let _waiting = client.send_request(request("POST", "/m", Body::empty()));
    round_trips(&mut client).await;
    assert!(site.steps.is_empty());
    assert_eq!(site.finish().await, Step::Done);
    assert_eq!(site.step().await, Step::Begun);
}

#[tokio::test]
async fn an_unmount_and_a_shutdown_wait_for_a_write_without_a_client() {
    let mut site = Site::start().await;
    site.abandon("POST").await;
    let retired = site.mounted.replace(Router::new());
    assert!(!retired.is_idle());
    assert_eq!(site.server.drain(HOUR).now_or_never(), None);
    assert_eq!(site.finish().await, Step::Done);
    assert_eq!(site.server.shutdown(TIMEOUT).await, 0);
    assert!(retired.is_idle());
}

#[tokio::test]
async fn a_shutdown_counts_each_write_that_it_cuts_off_once() {
    let mut site = Site::start().await;
    site.abandon("POST").await;
    let mut waiting = Raw::connect(&site.server).await;
    waiting.send("POST /m HTTP/1.1\r\nhost: x\r\n\r\n").await;
    assert_eq!(site.step().await, Step::Begun);
    assert_eq!(site.server.drain(Duration::from_millis(1)).await, 2);
    assert_eq!([site.step().await, site.step().await], [Step::Dropped, Step::Dropped]);
}
