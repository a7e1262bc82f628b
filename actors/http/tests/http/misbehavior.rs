//! Clients that are slow, silent or send too much, and handlers that hang or panic.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::routing::{get, post};
use reqwest::Client;
use tokio::io::AsyncWriteExt;
use tokio::time::advance;
use umbel_http::{HttpOptions, HttpServer, Routes};
use umbel_testkit::clock;
use umbel_testkit::size;

use crate::support::{Raw, TIMEOUT, get as fetch, problem, read, serve, until, url};

fn hello() -> Router {
    Router::new().route("/", get(|| async { "hello" }))
}

/// Advances a frozen clock. A request on a new connection then lets the server handle its timers.
async fn pass(server: &HttpServer, time: Duration) {
    advance(time).await;
    assert_eq!(read(server, "/healthz").await.0, 200);
}

#[tokio::test]
async fn a_client_that_sends_headers_too_slowly_is_disconnected() {
    let routes = Routes::new();
    let options = HttpOptions { head_wait: Duration::from_millis(300), ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    clock::frozen(async {
        let mut in_time = Raw::connect(&server).await;
        in_time.send("GET /healthz HTTP/1.1\r\nhost: ").await;
        pass(&server, Duration::ZERO).await;
        pass(&server, Duration::from_millis(290)).await;
        in_time.send("x\r\n\r\n").await;
        assert!(in_time.head().await.starts_with("HTTP/1.1 200"));
    })
    .await;
    let mut dripping = Raw::connect(&server).await;
    dripping.send("GET / HTTP/1.1\r\nx: ").await;
    // Each byte arrives in time, but the headers never end.
    let drip = async {
        while dripping.0.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, drip).await.expect("the server closes the connection");
    until(|| server.connections() == 0).await;
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_the_idle_timeout() {
    let routes = Routes::new();
    let options = HttpOptions {
        // The timeout for headers must not run while the connection is idle.
        head_wait: Duration::from_millis(300),
        idle: Duration::from_secs(1),
        ..HttpOptions::default()
    };
    let server = serve(&routes, options).await;
    let mut client = clock::frozen(async {
        let mut client = Raw::connect(&server).await;
        for _ in 0..2 {
            client.send("HEAD /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await;
            assert!(client.head().await.starts_with("HTTP/1.1 200"));
            pass(&server, Duration::from_millis(900)).await;
        }
        client
    })
    .await;
    assert_eq!(client.rest().await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_silent_clients_do_not_block_other_clients() {
    let routes = Routes::new();
    let server = serve(
        &routes,
        HttpOptions { head_wait: 60 * TIMEOUT, idle: 60 * TIMEOUT, ..HttpOptions::default() },
    )
    .await;
    routes.mount("/m", hello()).unwrap().keep();
    let mut silent = Vec::new();
    let clients = size(200, 1000);
    for _ in 0..clients {
        silent.push(Raw::connect(&server).await);
    }
    until(|| server.connections() == clients).await;
    for _ in 0..size(5, 50) {
        assert_eq!(read(&server, "/m").await, (200, "hello".into()));
    }
    assert!(server.connections() >= clients, "the silent clients are still connected");
    // They do not delay the shutdown either.
    assert_eq!(server.shutdown(TIMEOUT).await, 0);
}

#[tokio::test]
async fn a_connection_over_the_limit_waits_for_a_free_slot() {
    let routes = Routes::new();
    let options =
        HttpOptions { connections: 2, head_wait: TIMEOUT, idle: TIMEOUT, ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    let (silent, _other) = (Raw::connect(&server).await, Raw::connect(&server).await);
    until(|| server.connections() == 2).await;

    let mut waiting = Raw::connect(&server).await;
    waiting.send("GET /readyz HTTP/1.1\r\nhost: x\r\n\r\n").await;
    let early = tokio::time::timeout(Duration::from_millis(200), waiting.head()).await;
    assert!(early.is_err(), "it is not served yet");
    assert_eq!(server.connections(), 2);
    drop(silent);
    // The request that the client has already sent is not lost.
    assert!(waiting.head().await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn headers_that_are_too_large_or_invalid_are_refused() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let large =
        |bytes: usize| Client::new().get(url(&server, "/healthz")).header("x", "x".repeat(bytes));
    assert_eq!(large(60 << 10).send().await.unwrap().status(), 200);

    let mut client = Raw::connect(&server).await;
    client.send(&format!("GET /healthz HTTP/1.1\r\nx: {}", "x".repeat(64 << 10))).await;
    assert!(client.rest().await.starts_with("HTTP/1.1 431"));
    let mut client = Raw::connect(&server).await;
    client.send(&format!("GET /healthz HTTP/1.1\r\n{}\r\n", "x: y\r\n".repeat(101))).await;
    assert!(client.rest().await.starts_with("HTTP/1.1 431"));
    let mut client = Raw::connect(&server).await;
    client.send("\u{1}\u{2}\r\n\r\n").await;
    assert!(client.rest().await.starts_with("HTTP/1.1 400"));
    assert_eq!(read(&server, "/healthz").await.0, 200);
}

#[tokio::test]
async fn a_client_that_sends_a_too_large_body_gets_413() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let count = post(|body: Bytes| async move { body.len().to_string() });
    routes.mount("/count", Router::new().route("/", count)).unwrap().keep();
    let send = async |bytes: usize| {
        let request = Client::new().post(url(&server, "/count")).body(vec![0; bytes]);
        request.send().await.expect("the client gets a response, not a reset")
    };
    assert_eq!(send(2 << 20).await.text().await.unwrap(), (2 << 20).to_string());
    for _ in 0..5 {
        assert_eq!(problem(send(6 << 20).await).await["status"], 413);
    }
    // The chunked body has no announced size. The client keeps sending after the request was
    // refused.
    let mut endless = Raw::connect(&server).await;
    endless.send("POST /count HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n").await;
    let chunk = format!("10000\r\n{}\r\n", "x".repeat(1 << 16));
    for _ in 0..128 {
        endless.send(&chunk).await;
    }
    assert!(endless.head().await.starts_with("HTTP/1.1 413"));
}

#[tokio::test]
async fn a_client_that_sends_a_body_too_slowly_gets_408() {
    let routes = Routes::new();
    let options = HttpOptions { deadline: Duration::from_millis(200), ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    let count = post(|body: Bytes| async move { body.len().to_string() });
    routes.mount("/count", Router::new().route("/", count)).unwrap().keep();
    let mut dripping = Raw::connect(&server).await;
    dripping.send("POST /count HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\nx").await;
    let head = dripping.head().await;
    assert!(head.starts_with("HTTP/1.1 408") && head.contains("connection: close"), "{head}");
    dripping.rest().await;
    until(|| server.connections() == 0).await;
}

#[tokio::test]
async fn when_a_handler_is_too_slow_the_client_gets_504() {
    let routes = Routes::new();
    let options = HttpOptions { deadline: Duration::from_millis(200), ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    let hang = || std::future::pending::<()>();
    let router =
        Router::new().route("/unread", post(hang)).route("/read", post(move |_: Bytes| hang()));
    routes.mount("/m", router).unwrap().keep();
    for path in ["/m/unread", "/m/read"] {
        let response = Client::new().post(url(&server, path)).body("all of it").send().await;
        assert_eq!(problem(response.unwrap()).await["status"], 504, "{path}");
    }
}

#[tokio::test]
async fn a_slow_client_that_sends_a_too_large_body_gets_413() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let count = post(|body: Bytes| async move { body.len().to_string() });
    routes.mount("/count", Router::new().route("/", count)).unwrap().keep();
    let mut slow = Raw::connect(&server).await;
    slow.send("POST /count HTTP/1.1\r\nhost: x\r\ncontent-length: 20000000\r\n\r\n").await;
    slow.send(&"x".repeat(2_500_000)).await;
    // Like many clients, it reads the response only after it has sent the whole body.
    for _ in 0..60 {
        slow.send(&"x".repeat(50_000)).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(slow.head().await.starts_with("HTTP/1.1 413"));
}

#[tokio::test]
async fn a_client_that_closes_its_writing_half_gets_the_response() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let slow = get(|| async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        vec![b'x'; 8 << 20]
    });
    routes.mount("/slow", Router::new().route("/", slow)).unwrap().keep();
    let mut client = Raw::connect(&server).await;
    client.send("GET /slow HTTP/1.1\r\nhost: x\r\n\r\n").await;
    client.0.shutdown().await.unwrap();
    assert!(client.head().await.starts_with("HTTP/1.1 200"));
    assert_eq!(client.rest().await.len(), 8 << 20);
    until(|| server.connections() == 0).await;
}

#[tokio::test]
async fn a_client_that_does_not_read_the_response_is_disconnected() {
    let routes = Routes::new();
    let options = HttpOptions { stall: Duration::from_millis(200), ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    let much = Router::new().route("/", get(|| async { vec![b'x'; 64 << 20] }));
    let mounted = routes.mount("/much", much).unwrap();
    let mut stalled = Raw::connect(&server).await;
    stalled.send("GET /much HTTP/1.1\r\nhost: x\r\n\r\n").await;
    assert!(stalled.head().await.starts_with("HTTP/1.1 200"));
    drop(mounted);
    until(|| server.connections() == 0).await;
}

/// A slow client must read a good part of the unsent bytes before the server notices that it reads.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn few_bytes_wait_for_a_client_that_does_not_read_and_its_disconnection_is_an_error() {
    let routes = Routes::new();
    let options = HttpOptions { stall: Duration::from_millis(200), ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    let sent_bytes = Arc::new(AtomicUsize::new(0));
    let counter = sent_bytes.clone();
    let chunks = futures_util::stream::repeat_with(move || {
        counter.fetch_add(4096, Ordering::SeqCst);
        std::io::Result::Ok(vec![b'x'; 4096])
    });
    let endless = get(|| async { axum::body::Body::from_stream(chunks) });
    routes.mount("/endless", Router::new().route("/", endless)).unwrap().keep();
    let response = clock::frozen(fetch(&server, "/endless")).await;
    until(|| server.connections() == 0).await;
    assert!(sent_bytes.load(Ordering::SeqCst) < 2 << 20, "{sent_bytes:?}");
    response.bytes().await.unwrap_err();
}

#[tokio::test]
async fn when_a_handler_panics_the_client_gets_500_and_keeps_its_connection() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let boom = get(|| async {
        if routes_are_fine() {
            panic!("boom");
        }
    });
    routes.mount("/m", hello().route("/boom", boom)).unwrap().keep();
    let client = Client::new();
    for _ in 0..3 {
        let response = client.get(url(&server, "/m/boom")).send().await.unwrap();
        let body = problem(response).await;
        assert_eq!(body["status"], 500);
        assert!(
            !body.to_string().contains("boom"),
            "the panic message belongs in the log only: {body}"
        );
        assert_eq!(client.get(url(&server, "/m")).send().await.unwrap().status(), 200);
    }
    assert_eq!(server.connections(), 1, "the connection was reused");
}

/// Always returns true. The condition gives the handler a return type.
fn routes_are_fine() -> bool {
    std::hint::black_box(true)
}

#[tokio::test]
async fn a_handler_that_exceeds_the_deadline_is_dropped() {
    struct Dropped(Arc<AtomicUsize>);
    impl Drop for Dropped {
        fn drop(&mut self) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }
    let routes = Routes::new();
    let options = HttpOptions { deadline: Duration::from_millis(100), ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    let dropped = Arc::new(AtomicUsize::new(0));
    let counted = dropped.clone();
    let hang = get(move || async move {
        let _dropped = Dropped(counted);
        std::future::pending::<()>().await;
    });
    routes.mount("/m", hello().route("/hang", hang)).unwrap().keep();
    let body = problem(fetch(&server, "/m/hang").await).await;
    assert_eq!((body["status"].as_u64(), dropped.load(Ordering::SeqCst)), (Some(504), 1));
    assert_eq!(body["detail"], "the handler did not respond within 100ms");
    assert_eq!(clock::frozen(read(&server, "/m")).await.0, 200);
}

#[tokio::test]
async fn the_handler_of_a_get_is_dropped_when_its_client_disconnects() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let hang = get(|| async { std::future::pending::<()>().await });
    let mounted = routes.mount("/hang", Router::new().route("/", hang)).unwrap();
    let mut client = Raw::connect(&server).await;
    client.send("GET /hang HTTP/1.1\r\nhost: x\r\n\r\n").await;
    until(|| server.connections() == 1).await;
    drop(client);
    until(|| server.connections() == 0).await;
    assert!(mounted.unmount().idle(TIMEOUT).await);
}
