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
use umbel_testkit::log::Warnings;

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
    websocket(upgrade, quiet).allow_origin("https://other.test").into_response()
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
    let server = server.origins(["https://Friend.test/"]).start().await.unwrap();
    for path in ["/m/axum", "/m/feed"] {
        for (origin, wanted) in [
            ("http://own.test", 101),
            ("https://friend.test", 101),
            ("http://friend.test", 403),
            ("https://other.test", 403),
            ("null", 403),
        ] {
            assert_eq!(status(&server, path, origin).await, wanted, "{path} {origin}");
            assert_eq!(calls.swap(0, Ordering::SeqCst), usize::from(wanted == 101));
        }
    }
}

#[tokio::test]
async fn an_empty_list_refuses_all_foreign_upgrades_and_no_other_request() {
    let server = builder().0.origins(Vec::<String>::new()).start().await.unwrap();
    assert_eq!(status(&server, "/m/axum", "https://friend.test").await, 403);
    let request = Client::new().get(url(&server, "/m")).header("origin", "https://friend.test");
    assert_eq!(request.send().await.unwrap().status(), 200);
}

#[tokio::test]
async fn a_star_in_the_list_allows_all_origins() {
    let server = builder().0.origins(["*"]).start().await.unwrap();
    assert_eq!(status(&server, "/m/feed", "https://friend.test").await, 101);
}

#[tokio::test]
async fn without_a_list_each_handler_decides_and_an_unchecked_socket_causes_one_warning() {
    let warnings = Warnings::record();
    let server = builder().0.start().await.unwrap();
    assert_eq!(status(&server, "/m/feed", "https://other.test").await, 101);
    assert_eq!(status(&server, "/m/feed", "https://friend.test").await, 403);
    assert_eq!(warnings.text().matches("http.origins").count(), 0);
    for _ in 0..2 {
        assert_eq!(status(&server, "/m/axum", "https://friend.test").await, 101);
    }
    assert_eq!(warnings.text().matches("http.origins").count(), 1);
}
