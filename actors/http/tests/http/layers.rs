//! The layers of a server, which also see its own errors.

use std::future::pending;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, Request, WebSocketUpgrade};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use futures_util::stream;
use reqwest::Client;
use umbel::live::FeedError;
use umbel_http::{
    Bearer, HttpOptions, HttpServer, HttpServerBuilder, RouteDeadline, Routes, sse, websocket,
};
use umbel_testkit::clock;

use crate::support::{Raw, get as fetch, problem, read, until, upgrade_request, url};

const ALLOWED: &str = "access-control-allow-origin";

async fn cors(request: Request, next: Next) -> Response {
    let response = match request.method() == Method::OPTIONS {
        true => StatusCode::NO_CONTENT.into_response(),
        false => next.run(request).await,
    };
    ([(ALLOWED, "*")], response).into_response()
}

async fn broken() -> &'static str {
    panic!("the handler is broken")
}

fn builder() -> HttpServerBuilder {
    let quiet = stream::pending::<Result<String, FeedError>>;
    let short = RouteDeadline::new(Duration::from_millis(1));
    let router = Router::new()
        .route("/hello/{name}", get(async |Path(name): Path<String>| name))
        .route("/refuse", get(async || (StatusCode::BAD_REQUEST, "no such item")))
        .route("/panic", get(broken))
        .route("/hang", get(pending::<()>).layer(short))
        .route("/echo", put(async |body: Bytes| body))
        .route("/sse", get(async move || sse(quiet())))
        .route("/ws", get(async move |it: WebSocketUpgrade| websocket(it, quiet())));
    let routes = Routes::new();
    routes.mount("/m", router).unwrap().keep();
    routes.mount("/suspended", Router::new()).unwrap().suspend();
    HttpServer::builder(routes).listen("127.0.0.1:0")
}

#[tokio::test]
async fn a_layer_sees_the_errors_of_the_server() {
    let server = builder().layer(from_fn(cors)).start().await.unwrap();
    assert_eq!(read(&server, "/m/hello/ada").await, (200, "ada".into()));
    let errors =
        [("/m/panic", 500), ("/m/hang", 504), ("/", 404), ("/a/b", 404), ("/suspended", 503)];
    for (path, status) in errors {
        let response = fetch(&server, path).await;
        assert_eq!(response.headers()[ALLOWED], "*", "{path}");
        assert_eq!(problem(response).await["status"], status, "{path}");
    }
}

#[tokio::test]
async fn a_layer_sees_the_refusal_of_a_connection_over_the_limit() {
    let options = HttpOptions { connections: 1, ..HttpOptions::default() };
    let server = builder().options(options).layer(from_fn(cors)).start().await.unwrap();
    let mut busy = Raw::connect(&server).await;
    busy.send("PUT /m/echo HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\n\r\n").await;
    until(|| server.connections() == 1).await;
    let refused = fetch(&server, "/m/hello/ada").await;
    assert_eq!(refused.headers()[ALLOWED], "*");
    assert_eq!(refused.status(), 503);
}

#[tokio::test]
async fn a_later_layer_wraps_a_login_and_probes_pass_neither() {
    let login = Bearer::new("open-sesame".into()).unwrap();
    let server = builder().layer(login).layer(from_fn(cors)).start().await.unwrap();
    let refused = fetch(&server, "/m/hello/ada").await;
    assert_eq!(refused.headers()[ALLOWED], "*");
    assert_eq!(refused.status(), 401);
    let preflight = Client::new().request(Method::OPTIONS, url(&server, "/m/echo"));
    assert_eq!(preflight.send().await.unwrap().status(), 204);
    for path in ["/healthz", "/readyz"] {
        let response = fetch(&server, path).await;
        assert_eq!(response.status(), 200);
        assert!(!response.headers().contains_key(ALLOWED));
    }
}

#[tokio::test]
async fn when_a_layer_panics_hangs_or_drops_the_extensions_the_next_one_sees_an_error() {
    async fn faulty(mut request: Request, next: Next) -> Response {
        match request.uri().path() {
            "/panic" => panic!("the layer is broken"),
            "/hang" => pending::<()>().await,
            _ => {}
        }
        request.extensions_mut().clear();
        next.run(request).await
    }
    let options = HttpOptions { deadline: Duration::from_millis(1), ..HttpOptions::default() };
    let server = builder().options(options).layer(from_fn(faulty)).layer(from_fn(cors));
    let server = server.start().await.unwrap();
    for (path, status) in [("/panic", 500), ("/hang", 504), ("/m/hello/ada", 500)] {
        let response = fetch(&server, path).await;
        assert_eq!(response.headers()[ALLOWED], "*", "{path}");
        assert_eq!(problem(response).await["status"], status, "{path}");
    }
}

#[tokio::test]
async fn a_longer_deadline_of_a_route_also_holds_for_the_layers() {
    let (begun, mut has_begun) = tokio::sync::mpsc::unbounded_channel();
    let slow = get(move |body: Body| async move {
        begun.send(()).unwrap();
        axum::body::to_bytes(body, 1).await.unwrap()
    });
    let routes = Routes::new();
    let router = Router::new().route("/", slow).layer(RouteDeadline::new(Duration::MAX));
    routes.mount("/m", router).unwrap().keep();
    let server = HttpServer::builder(routes).listen("127.0.0.1:0").layer(from_fn(cors));
    let server = server.start().await.unwrap();
    let mut client = Raw::connect(&server).await;
    client.send("GET /m HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\n\r\n").await;
    has_begun.recv().await.unwrap();
    clock::jump(Duration::from_secs(3600)).await;
    assert_eq!(read(&server, "/healthz").await.0, 200);
    client.send("x").await;
    assert!(client.head().await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn a_layer_that_encodes_bodies_gets_plain_errors_as_problems() {
    async fn encode(response: Response) -> impl IntoResponse {
        ([("content-encoding", "hidden")], response.map(|_| Body::from("hidden text")))
    }
    let server = builder().layer(map_response(encode)).start().await.unwrap();
    let response = fetch(&server, "/m/refuse").await;
    assert_eq!(response.headers()["content-type"], "application/problem+json");
    assert_eq!(read(&server, "/m/hello/ada").await, (200, "hidden text".into()));
}

#[tokio::test]
async fn behind_a_layer_feeds_count_as_readers_and_their_refusal_passes_it() {
    let server = builder().readers(2).layer(from_fn(cors)).start().await.unwrap();
    let _events = fetch(&server, "/m/sse").await;
    let mut socket = Raw::connect(&server).await;
    socket.send(&upgrade_request("/m/ws", "http://own.test")).await;
    assert!(socket.head().await.starts_with("HTTP/1.1 101"));
    until(|| (server.readers(), server.connections()) == (2, 0)).await;

    let mut refused = Raw::connect(&server).await;
    refused.send(&upgrade_request("/m/ws", "http://own.test")).await;
    let head = refused.head().await;
    assert!(head.starts_with("HTTP/1.1 503") && head.contains(ALLOWED), "{head}");
}
