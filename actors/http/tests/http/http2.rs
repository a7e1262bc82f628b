//! The limits and the shutdown of connections with HTTP/2.

use std::future::pending;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, Response, request};
use axum::routing::get;
use futures_util::FutureExt;
use futures_util::future::join;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional, duplex};
use tokio::time::{advance, timeout};
use umbel_http::{HttpOptions, HttpServer, Mounted, Routes};
use umbel_testkit::clock;

use crate::support::{Raw, TIMEOUT, serve, until};

const SHORT: Duration = Duration::from_millis(100);
const MUCH_BYTES: usize = 8 << 20;

async fn start(options: HttpOptions) -> (HttpServer, Mounted) {
    let endless = || futures_util::stream::pending::<std::io::Result<String>>();
    let router = Router::new()
        .route("/much", get(async || vec![0; MUCH_BYTES]))
        .route("/hang", get(pending::<()>))
        .route("/endless", get(async move || Body::from_stream(endless())))
        .route(
            "/headers",
            get(async |it: HeaderMap| format!("{:?} {:?}", it["host"], it["cookie"])),
        );
    let routes = Routes::new();
    (serve(&routes, options).await, routes.mount("/m", router).unwrap())
}

struct Client(SendRequest<Body>);

impl Client {
    async fn connect(server: &HttpServer) -> Self {
        Self::over(Raw::connect(server).await.0).await
    }

    async fn over(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let io = TokioIo::new(io);
        let (sender, connection) = handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    async fn send(&mut self, request: request::Builder) -> Response<Body> {
        let response = self.0.send_request(request.body(Body::empty()).unwrap());
        timeout(TIMEOUT, response).await.unwrap().unwrap().map(Body::new)
    }
}

fn to(path: &str) -> request::Builder {
    Request::get(format!("http://shop{path}"))
}

async fn body(response: Response<Body>) -> Option<Vec<u8>> {
    timeout(TIMEOUT, to_bytes(response.into_body(), usize::MAX)).await.unwrap().ok().map(Vec::from)
}

#[tokio::test]
async fn requests_have_the_headers_and_limits_of_http1() {
    let (server, _mounted) = start(HttpOptions { deadline: SHORT, ..HttpOptions::default() }).await;
    let mut client = Client::connect(&server).await;
    let cookies = to("/m/headers").header("cookie", "a=1").header("cookie", "b=2");
    assert_eq!(body(client.send(cookies).await).await.unwrap(), br#""shop" "a=1; b=2""#);
    assert_eq!(body(client.send(to("/healthz").method("HEAD")).await).await.unwrap(), b"");
    assert_eq!(client.send(to("/m/hang")).await.status(), 504);
    assert_eq!(client.send(to("/healthz").header("x", "x".repeat(65 << 10))).await.status(), 431);
}

#[tokio::test]
async fn a_response_that_is_not_read_is_reset() {
    let (server, mounted) = start(HttpOptions { stall: SHORT, ..HttpOptions::default() }).await;
    let mut client = Client::connect(&server).await;
    let response = clock::frozen(client.send(to("/m/much"))).await;
    assert!(mounted.unmount().idle(TIMEOUT).await);
    assert!(body(response).await.is_none());
}

#[tokio::test]
async fn idle_and_silent_connections_are_closed() {
    let options = HttpOptions { idle: SHORT, head_wait: SHORT, ..HttpOptions::default() };
    let (server, _mounted) = start(options).await;
    let _clients = clock::frozen(async {
        let mut silent = Vec::new();
        for sent in ["PRI * HT", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
            let mut client = Raw::connect(&server).await;
            client.send(sent).await;
            silent.push(client);
        }
        let mut idle = Client::connect(&server).await;
        idle.send(to("/healthz")).await;
        assert_eq!(server.connections(), 3);
        (silent, idle)
    })
    .await;
    until(|| server.connections() == 0).await;
}

#[tokio::test]
async fn a_shutdown_lets_a_response_complete() {
    let (server, _mounted) = start(HttpOptions::default()).await;
    let mut client = Client::connect(&server).await;
    let response = client.send(to("/m/much")).await;
    let (interrupted, body) = clock::frozen(join(server.shutdown(TIMEOUT), body(response))).await;
    assert_eq!((interrupted, body.unwrap().len()), (0, MUCH_BYTES));
}

#[tokio::test]
async fn a_shutdown_waits_for_a_client_that_may_still_be_reading_a_large_response() {
    let (server, _mounted) = start(HttpOptions::default()).await;
    clock::frozen(async {
        // The client talks through a relay, which stops once the server has written the response.
        let mut socket = Raw::connect(&server).await.0;
        let (near, mut far) = duplex(64 << 10);
        let mut client = Client::over(near).await;
        tokio::select! {
            _ = copy_bidirectional(&mut socket, &mut far) => panic!("the connection has ended"),
            _ = async { body(client.send(to("/m/much")).await).await } => {}
        }
        server.drain(TIMEOUT).now_or_never();
        for _ in 0..30 {
            advance(SHORT).await;
        }
        assert_eq!(server.connections(), 1);
    })
    .await;
    assert_eq!(server.shutdown(TIMEOUT).await, 0);
}

#[tokio::test]
async fn a_shutdown_counts_each_stream_that_it_cuts_off() {
    let (server, mounted) = start(HttpOptions::default()).await;
    let mut client = Client::connect(&server).await;
    let first = client.send(to("/m/endless")).await;
    let _second = client.send(to("/m/endless")).await;
    assert_eq!(server.shutdown(SHORT).await, 2);
    assert!(mounted.unmount().is_idle());
    assert!(body(first).await.is_none());
}
