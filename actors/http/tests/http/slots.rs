//! A server at its limit of connections.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::WebSocketUpgrade;
use axum::http::Request;
use axum::routing::{any, get};
use hyper::client::conn::http2::handshake;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::{advance, timeout};
use umbel_http::{HttpOptions, HttpServer, Routes};
use umbel_testkit::clock;
use umbel_testkit::log::Warnings;

use crate::support::{Raw, TIMEOUT, serve, until, upgrade_request};

const HEAD: &str = "HEAD /m HTTP/1.1\r\nhost: x\r\n\r\n";

async fn start(connections: usize) -> HttpServer {
    let talk = async |upgrade: WebSocketUpgrade| {
        upgrade.on_upgrade(async |mut socket| while let Some(Ok(_)) = socket.recv().await {})
    };
    let router = Router::new().route("/", any(async |_: Bytes| ())).route("/ws", get(talk));
    let routes = Routes::new();
    routes.mount("/m", router).unwrap().keep();
    let long = 60 * TIMEOUT;
    let options =
        HttpOptions { head_wait: long, idle: long, deadline: long, ..HttpOptions::default() };
    serve(&routes, HttpOptions { connections, ..options }).await
}

async fn send(server: &HttpServer, request: &str) -> Raw {
    let mut client = Raw::connect(server).await;
    client.send(request).await;
    client
}

async fn is_served(client: &mut Raw) -> bool {
    client.head().await.starts_with("HTTP/1.1 200")
}

/// Waits until a connection is over the limit. It needs no timer, so the clock may stand still.
async fn until_warned(warnings: &Warnings) {
    while !warnings.text().contains("http.connections") {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn at_the_limit_one_idle_connection_makes_room_and_requests_in_progress_complete() {
    let warnings = Warnings::record();
    let server = start(3).await;
    clock::frozen(async {
        let mut uploading = send(&server, HEAD).await;
        assert!(is_served(&mut uploading).await);
        uploading.send("PUT /m HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\n\r\n").await;
        let mut slow = send(&server, HEAD).await;
        assert!(is_served(&mut slow).await);
        slow.send("HEAD /m HT").await;
        let mut idle = send(&server, HEAD).await;
        assert!(is_served(&mut idle).await);

        let mut late = send(&server, HEAD).await;
        until_warned(&warnings).await;
        advance(Duration::from_millis(1100)).await;
        assert!(is_served(&mut late).await);
        assert_eq!(idle.rest().await, "");
        uploading.send("x").await;
        slow.send("TP/1.1\r\nhost: x\r\n\r\n").await;
        assert!(is_served(&mut uploading).await && is_served(&mut slow).await);
    })
    .await;
}

#[tokio::test]
async fn at_the_limit_an_idle_connection_with_http2_is_closed() {
    let server = start(1).await;
    let io = TokioIo::new(Raw::connect(&server).await.0);
    let (mut sender, connection) = handshake(TokioExecutor::new(), io).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = Request::get("http://shop/m").body(Body::empty()).unwrap();
    assert_eq!(sender.send_request(request).await.unwrap().status(), 200);
    clock::jump(Duration::from_secs(2)).await;
    let _late = send(&server, HEAD).await;
    let _ = timeout(TIMEOUT, connection).await.expect("the server ends the connection");
}

#[tokio::test]
async fn when_websockets_have_all_slots_requests_get_503_but_the_process_is_alive() {
    let warnings = Warnings::record();
    let server = start(1).await;
    let mut socket = send(&server, &upgrade_request("/m/ws", "http://own.test")).await;
    assert!(socket.head().await.starts_with("HTTP/1.1 101"));
    let mut clients = Vec::new();
    for (path, status) in [("/m", "503"), ("/readyz", "503"), ("/healthz", "200")] {
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
        clients.push((send(&server, &request).await, status));
    }
    for (mut client, status) in clients {
        let text = client.rest().await;
        assert!(text.starts_with(&format!("HTTP/1.1 {status}")), "{text}");
        assert!(text.contains("connection: close"), "{text}");
        assert_eq!(text.contains("retry-after"), status == "503", "{text}");
    }
    assert_eq!(warnings.text().matches("http.connections").count(), 1);

    drop(socket);
    until(|| server.connections() == 0).await;
    assert!(is_served(&mut send(&server, HEAD).await).await);
}

#[tokio::test]
async fn at_the_limit_a_liveness_probe_does_not_wait_for_a_slot() {
    let server = start(1).await;
    clock::frozen(async {
        let mut socket = send(&server, &upgrade_request("/m/ws", "http://own.test")).await;
        socket.head().await;
        let mut probe = send(&server, "GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await;
        assert!(is_served(&mut probe).await);
    })
    .await;
}

#[tokio::test]
async fn a_silent_connection_over_the_limit_is_closed() {
    let server = start(1).await;
    let _first = Raw::connect(&server).await;
    until(|| server.connections() == 1).await;
    assert_eq!(Raw::connect(&server).await.rest().await, "");
}

#[tokio::test]
async fn a_shutdown_refuses_a_waiting_connection_at_once() {
    let warnings = Warnings::record();
    let server = start(1).await;
    clock::frozen(async {
        let mut socket = send(&server, &upgrade_request("/m/ws", "http://own.test")).await;
        socket.head().await;
        let mut late = send(&server, HEAD).await;
        until_warned(&warnings).await;
        assert_eq!(server.shutdown(TIMEOUT).await, 0);
        assert!(late.head().await.starts_with("HTTP/1.1 503"));
    })
    .await;
}
