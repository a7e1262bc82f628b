//! The limits and the shutdown of connections with HTTP/2.

use std::future::pending;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, Response, request};
use axum::routing::get;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::timeout;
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
        let io = TokioIo::new(Raw::connect(server).await.0);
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
    let (interrupted, body) = tokio::join!(server.shutdown(TIMEOUT), body(response));
    assert_eq!((interrupted, body.unwrap().len()), (0, MUCH_BYTES));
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
