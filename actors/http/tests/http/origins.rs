//! WebSockets that pages of other origins open.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::extract::{Path, State, WebSocketUpgrade};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::stream;
use reqwest::Client;
use umbel::live::FeedError;
use umbel_http::{HttpServer, HttpServerBuilder, Routes, websocket};

use crate::support::{Raw, upgrade_request, url};

async fn socket(
    State(calls): State<Arc<AtomicUsize>>,
    Path(kind): Path<String>,
    upgrade: WebSocketUpgrade,
) -> Response {
    calls.fetch_add(1, Ordering::SeqCst);
    if kind == "axum" {
        return upgrade.on_upgrade(async |_| {});
    }
    let quiet = stream::pending::<Result<String, FeedError>>();
    websocket(upgrade, quiet).into_response()
}

/// Returns a builder, and the number of its handler's calls.
fn builder() -> (HttpServerBuilder, Arc<AtomicUsize>) {
    let (routes, calls) = (Routes::new(), Arc::<AtomicUsize>::default());
    let router = Router::new().route("/", get("hello")).route("/{kind}", get(socket));
    routes.mount("/m", router.with_state(calls.clone())).unwrap().keep();
    (HttpServer::builder(routes).listen("127.0.0.1:0"), calls)
}

async fn status(server: &HttpServer, path: &str, origin: &str) -> u16 {
    let mut client = Raw::connect(server).await;
    client.send(&upgrade_request(path, origin)).await;
    client.head().await.split(' ').nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn with_a_list_of_origins_an_unlisted_one_reaches_no_handler() {
    let (server, calls) = builder();
    let server = server
        .origins(["https://Friend.test:443/", "http://[::1]:3000", "tauri://localhost"])
        .start()
        .await
        .unwrap();
    for path in ["/m/axum", "/m/feed"] {
        for (origin, wanted) in [
            ("http://own.test", 101),
            ("https://friend.test", 101),
            ("http://[::1]:3000", 101),
            ("tauri://localhost", 101),
            ("http://friend.test", 403),
            ("https://friend.test:8443", 403),
            ("https://other.test", 403),
            ("null", 403),
        ] {
            assert_eq!(status(&server, path, origin).await, wanted, "{path} {origin}");
            assert_eq!(calls.swap(0, Ordering::SeqCst), usize::from(wanted == 101));
        }
    }
}

#[tokio::test]
async fn by_default_a_foreign_upgrade_reaches_no_handler_and_other_requests_do() {
    let (server, calls) = builder();
    let server = server.start().await.unwrap();
    for path in ["/m/axum", "/m/feed"] {
        assert_eq!(status(&server, path, "https://friend.test").await, 403);
    }
    assert_eq!(calls.load(Ordering::SeqCst), 0);
    assert_eq!(status(&server, "/m/axum", "https://own.test").await, 101);
    let request = Client::new().get(url(&server, "/m")).header("origin", "https://friend.test");
    assert_eq!(request.send().await.unwrap().status(), 200);
}

#[tokio::test]
async fn a_star_in_the_list_allows_all_origins() {
    let server = builder().0.origins(["*"]).start().await.unwrap();
    assert_eq!(status(&server, "/m/feed", "https://friend.test").await, 101);
}

#[tokio::test]
async fn an_entry_that_is_no_origin_fails_the_start() {
    for entry in [
        "",
        "null",
        "friend.test",
        "localhost:3000",
        "https://",
        "https://*.friend.test",
        "https://friend.test/app",
        "https://friend.test?a",
        "https://friend.test#a",
        "https://friend.test:",
        "https://friend.test:99999",
        "https://friend.test ",
        "https://a.test,b.test",
        "https://a.test,https://b.test",
        "https://bücher.test",
        "wss://friend.test",
        "https://ada:sesame@friend.test",
    ] {
        let why = builder().0.origins(["*", entry]).start().await.expect_err(entry).to_string();
        let end = entry.rsplit('@').next().unwrap();
        assert!(why.contains("http.origins") && why.contains(end), "{why}");
        assert!(!why.contains("sesame"), "{why}");
    }
}
