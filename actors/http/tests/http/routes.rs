//! Routes that change while clients use them.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{MatchedPath, OriginalUri, Path};
use axum::routing::{any, get, post};
use futures_util::StreamExt;
use reqwest::Client;
use tokio::sync::Semaphore;
use umbel_http::{HttpOptions, MountError, Routes};

use crate::support::{Raw, TIMEOUT, get as fetch, problem, read, serve, until, url};

fn router(what: impl Into<String>) -> Router {
    let what = what.into();
    Router::new().route("/", get(move || async move { what }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_replacements_under_load_fail_no_request() {
    const CLIENTS: usize = 8;
    const REPLACEMENTS: usize = 100;
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let number = |number: usize| {
        let handler = move |Path(item): Path<String>| async move {
            // Some requests are in progress when the router is replaced.
            tokio::time::sleep(Duration::from_millis(3)).await;
            format!("{number} {item}")
        };
        Router::new().route("/items/{item}", get(handler))
    };
    let mut mounted = routes.mount("/catalog", number(0)).unwrap();

    let (is_done, asked) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let (is_done, asked) = (is_done.clone(), asked.clone());
            let url = url(&server, &format!("/catalog/items/{client}"));
            tokio::spawn(async move {
                let http = Client::new();
                let mut newest = 0;
                while !is_done.load(Ordering::SeqCst) {
                    let response = http.get(&url).send().await.expect("no request fails");
                    assert_eq!(response.status(), 200);
                    let text = response.text().await.expect("no response is interrupted");
                    let (number, item) = text.split_once(' ').unwrap();
                    assert_eq!(item, client.to_string());
                    let number: usize = number.parse().unwrap();
                    assert!(
                        number >= newest,
                        "router {number} answered after {newest} had replaced it"
                    );
                    newest = number;
                    asked.fetch_add(1, Ordering::SeqCst);
                }
                newest
            })
        })
        .collect();
    for replacement in 1..=REPLACEMENTS {
        let before = asked.load(Ordering::SeqCst);
        let retired = mounted.replace(number(replacement));
        assert!(retired.idle(TIMEOUT).await, "requests in progress complete");
        // Each router handles some requests.
        until(|| asked.load(Ordering::SeqCst) >= before + 2 * CLIENTS).await;
    }
    assert_eq!(server.connections(), CLIENTS, "no client had to reconnect");
    is_done.store(true, Ordering::SeqCst);
    for client in clients {
        assert_eq!(client.await.expect("no client has seen a failure"), REPLACEMENTS);
    }
    assert!(asked.load(Ordering::SeqCst) >= 2 * CLIENTS * REPLACEMENTS);
}

#[tokio::test]
async fn a_router_serves_requests_until_it_is_unmounted() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    assert_eq!(read(&server, "/catalog").await.0, 404);

    let catalog = routes.mount("/catalog", router("tea")).unwrap();
    let other = routes.mount("/catalog-old", router("coffee")).unwrap();
    assert_eq!(read(&server, "/catalog").await, (200, "tea".into()));
    assert_eq!(read(&server, "/catalog-old").await, (200, "coffee".into()));

    assert!(catalog.unmount().idle(TIMEOUT).await);
    let body = problem(fetch(&server, "/catalog?secret=1").await).await;
    assert_eq!(body["detail"], "nothing is mounted at /catalog or above it");
    drop(other);
    assert_eq!(
        read(&server, "/catalog-old").await.0,
        404,
        "dropping the handle unmounts the router"
    );
    routes.mount("/catalog", router("tea again")).unwrap().keep();
    assert_eq!(read(&server, "/catalog").await, (200, "tea again".into()));
}

#[tokio::test]
async fn a_suspended_prefix_answers_503_with_retry_after_until_a_router_is_mounted_there() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let catalog = routes.mount("/shop/catalog", router("tea")).unwrap();
    assert!(catalog.suspend().idle(TIMEOUT).await);
    assert_eq!(routes.prefixes().len(), 0);
    for path in ["/shop/catalog", "/shop/catalog/deep?a=b"] {
        let response = fetch(&server, path).await;
        assert_eq!(response.headers()["retry-after"], "10");
        assert_eq!(problem(response).await["status"], 503);
    }
    assert_eq!(read(&server, "/shop/catalogue").await.0, 404);

    let catalog = routes.mount("/shop/catalog", router("tea again")).unwrap();
    assert_eq!(read(&server, "/shop/catalog").await, (200, "tea again".into()));
    catalog.unmount();
    assert_eq!(read(&server, "/shop/catalog").await.0, 404, "unmounting ends the suspension");

    routes.mount("/shop/catalog", router("tea")).unwrap().suspend();
    routes.mount("/shop", router("all")).unwrap().unmount();
    assert_eq!(
        read(&server, "/shop/catalog").await.0,
        404,
        "mounting an overlapping router ends the suspension"
    );
}

#[tokio::test]
async fn a_router_gets_the_path_without_its_prefix() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let echo = |uri: axum::http::Uri, OriginalUri(original): OriginalUri, matched: MatchedPath| async move {
        format!("{uri} {original} {}", matched.as_str())
    };
    let router = Router::new().route("/", any(echo)).route("/items/{id}", any(echo));
    routes.mount("/shop/catalog", router).unwrap().keep();

    let body = async |path: &str| read(&server, path).await.1;
    assert!(body("/shop/catalog").await.starts_with("/ /shop/catalog "));
    assert!(body("/shop/catalog/").await.starts_with("/ /shop/catalog/ "));
    assert!(body("/shop/catalog?a=b").await.starts_with("/?a=b /shop/catalog?a=b "));
    assert_eq!(
        body("/shop/catalog/items/7?x").await,
        "/items/7?x /shop/catalog/items/7?x /shop/catalog/items/{id}"
    );
    for path in ["/shop", "/shop/", "/shop/catalogue", "/catalog", "/"] {
        assert_eq!(read(&server, path).await.0, 404, "{path}");
    }
}

#[tokio::test]
async fn a_refused_mount_leaves_the_table_unchanged() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let _mounted = routes.mount("/shop/catalog", router("first")).unwrap();
    for prefix in ["/shop", "/shop/catalog", "/shop/catalog/deep"] {
        let refused = routes.mount(prefix, router("second")).unwrap_err();
        let by = "/shop/catalog".into();
        assert_eq!(refused, MountError::Taken { prefix: prefix.into(), by });
    }
    for (prefix, by) in [("/healthz", "/healthz"), ("/metrics/deep", "/metrics")] {
        let refused = routes.mount(prefix, router("mine")).unwrap_err();
        assert_eq!(refused, MountError::Reserved { prefix: prefix.into(), by });
    }
    for prefix in ["", "/", "shop", "/shop/", "/{shop}", "/*shop", "/a//b"] {
        let refused = routes.mount(prefix, router("odd")).unwrap_err();
        assert!(matches!(refused, MountError::NotAPrefix { .. }), "{refused}");
    }
    assert_eq!(read(&server, "/shop/catalog").await, (200, "first".into()));
    assert_eq!(routes.prefixes().iter().map(|it| &**it).collect::<Vec<_>>(), ["/shop/catalog"]);
}

#[tokio::test]
async fn a_replaced_router_completes_its_requests_and_is_dropped() {
    struct Held(Arc<AtomicBool>);
    impl Drop for Held {
        fn drop(&mut self) {
            self.0.store(true, Ordering::SeqCst);
        }
    }
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let (gate, begun) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicBool::new(false)));
    let is_gone = Arc::new(AtomicBool::new(false));
    let (held, opened, started) = (Arc::new(Held(is_gone.clone())), gate.clone(), begun.clone());
    let wait = move || {
        let (held, opened, started) = (held.clone(), opened.clone(), started.clone());
        async move {
            started.store(true, Ordering::SeqCst);
            opened.acquire().await.unwrap().forget();
            drop(held);
            "old"
        }
    };
    let mut mounted = routes.mount("/m", Router::new().route("/", get(wait))).unwrap();
    let asked = url(&server, "/m");
    let asking = tokio::spawn(async move { Client::new().get(asked).send().await?.text().await });
    until(|| begun.load(Ordering::SeqCst)).await;

    let retired = mounted.replace(router("new"));
    assert_eq!(read(&server, "/m").await.1, "new");
    assert!(!retired.idle(Duration::from_millis(50)).await, "one request is in progress");
    assert!(!is_gone.load(Ordering::SeqCst));
    gate.add_permits(1);
    assert_eq!(asking.await.unwrap().unwrap(), "old");
    assert!(retired.idle(TIMEOUT).await);
    assert!(is_gone.load(Ordering::SeqCst), "the old router was dropped");
}

#[tokio::test]
async fn a_router_is_in_use_until_its_streamed_response_ends() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    // More than the socket buffers hold, in several pieces.
    let pieces = || futures_util::stream::repeat(Ok::<_, Infallible>(vec![b'x'; 1 << 20])).take(64);
    let much = move || async move { Body::from_stream(pieces()) };
    let mounted = routes.mount("/much", Router::new().route("/", get(much))).unwrap();
    let mut slow = Raw::connect(&server).await;
    // HTTP/1.0 has no chunked encoding, so the stream arrives unchanged.
    slow.send("GET /much HTTP/1.0\r\n\r\n").await;
    assert!(slow.head().await.starts_with("HTTP/1.0 200"));

    let retired = mounted.unmount();
    assert!(!retired.idle(Duration::from_millis(50)).await);
    assert_eq!(slow.rest().await.len(), 64 << 20);
    assert!(retired.idle(TIMEOUT).await);
}

#[tokio::test]
async fn a_router_may_own_the_handle_of_another_router() {
    let routes = Routes::new();
    let owning = |inner: &str| {
        let inner = Arc::new(routes.mount(inner, router("inner")).unwrap());
        Router::new().route("/", get(|| async { "outer" })).layer(axum::Extension(inner))
    };
    let outer = routes.mount("/outer", owning("/inner")).unwrap();
    routes.mount("/outer", owning("/other")).unwrap_err();
    assert_eq!(
        routes.prefixes().len(),
        2,
        "the refused router was dropped, with the mount that it owned"
    );
    assert!(outer.unmount().is_idle());
    assert_eq!(routes.prefixes().len(), 0);
}

#[tokio::test]
async fn errors_of_routers_and_extractors_are_sent_as_problems() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let router = Router::new()
        .route("/{id}", get(|Path(_): Path<u32>| async {}))
        .route("/orders", post(|_: axum::Json<Vec<u8>>| async {}));
    routes.mount("/m", router).unwrap().keep();

    let body = problem(fetch(&server, "/m/seven").await).await;
    assert_eq!(body["status"], 400);
    assert!(body["detail"].as_str().unwrap().contains("seven"), "{body}");
    assert_eq!(problem(fetch(&server, "/m/no/such").await).await["status"], 404);
    let wrong = fetch(&server, "/m/orders").await;
    assert_eq!(wrong.headers()["allow"], "POST");
    assert_eq!(problem(wrong).await["status"], 405);
    let odd =
        Client::new().post(url(&server, "/m/orders")).header("content-type", "application/json");
    let body = problem(odd.body("[").send().await.unwrap()).await;
    assert_eq!(body["status"], 400);
}

#[tokio::test]
async fn a_body_arrives_with_its_byte_order_mark() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let echo = post(async |body: axum::body::Bytes| body);
    routes.mount("/m", Router::new().route("/", echo)).unwrap().keep();
    let file = "\u{feff}[1, 2]";
    for kind in ["application/json", "application/shop+json", "text/plain"] {
        let request = Client::new().post(url(&server, "/m")).header("content-type", kind);
        let response = request.body(file).send().await.unwrap();
        assert_eq!(response.bytes().await.unwrap(), file.as_bytes(), "{kind}");
    }
}
