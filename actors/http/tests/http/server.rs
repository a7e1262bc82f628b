//! Starting a server, its own paths, and its shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::StatusCode;
use axum::routing::get;
use hyper_util::rt::TokioIo;
use reqwest::Client;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use umbel_http::{
    Bearer, HttpOptions, HttpServer, Readiness, RouteDeadline, Routes, Secret, StartError,
};
use umbel_testkit::clock;

use crate::support::{Raw, TIMEOUT, get as fetch, problem, read, serve, until, url};

/// Returns a router whose only handler waits for a permit of the semaphore, and a flag that is set
/// when the handler has started.
fn waiting() -> (Router, Arc<Semaphore>, Arc<AtomicBool>) {
    let (gate, is_begun) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicBool::new(false)));
    let (opened, begun) = (gate.clone(), is_begun.clone());
    let handler = move || async move {
        begun.store(true, Ordering::SeqCst);
        opened.acquire().await.expect("the semaphore is never closed").forget();
        "done"
    };
    (Router::new().route("/", get(handler)), gate, is_begun)
}

#[tokio::test]
async fn shutdown_waits_for_requests_in_progress() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let address = server.addresses()[0];
    let (router, gate, is_begun) = waiting();
    routes.mount("/m", router).unwrap().keep();
    let asked = url(&server, "/m");
    let asking = tokio::spawn(async move { Client::new().get(asked).send().await?.text().await });
    until(|| is_begun.load(Ordering::SeqCst)).await;
    // An idle connection and one with incomplete headers. The shutdown waits for neither.
    let mut idle = Raw::connect(&server).await;
    idle.send("GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await;
    idle.head().await;
    let mut half = Raw::connect(&server).await;
    half.send("GET /heal").await;
    until(|| server.connections() == 3).await;

    let ending = tokio::spawn(server.shutdown(TIMEOUT));
    idle.rest().await;
    half.rest().await;
    let refused = async { while TcpStream::connect(address).await.is_ok() {} };
    tokio::time::timeout(TIMEOUT, refused).await.expect("new connections are refused");
    assert!(!ending.is_finished(), "one request is in progress");
    gate.add_permits(1);
    assert_eq!(asking.await.unwrap().unwrap(), "done");
    assert_eq!(ending.await.unwrap(), 0);
}

#[tokio::test]
async fn shutdown_waits_for_a_client_that_reads_slowly() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let much = Router::new().route("/", get(|| async { vec![b'x'; 64 << 20] }));
    let mounted = routes.mount("/much", much).unwrap();
    let mut slow = Raw::connect(&server).await;
    slow.send("GET /much HTTP/1.1\r\nhost: x\r\n\r\n").await;
    slow.head().await;
    assert!(mounted.unmount().idle(TIMEOUT).await, "the response was passed on to the connection");
    let ending = tokio::spawn(server.shutdown(TIMEOUT));
    // Longer than the shutdown waits for an idle client.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(slow.rest().await.len(), 64 << 20);
    assert_eq!(ending.await.unwrap(), 0);
}

#[tokio::test]
async fn shutdown_interrupts_requests_after_the_timeout_and_returns_their_number() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let (router, _gate, is_begun) = waiting();
    let mounted = routes.mount("/m", router).unwrap();
    let asked = url(&server, "/m");
    let asking = tokio::spawn(async move { Client::new().get(asked).send().await });
    until(|| is_begun.load(Ordering::SeqCst)).await;

    let shutdown = server.shutdown(Duration::from_millis(100));
    assert_eq!(tokio::time::timeout(TIMEOUT, shutdown).await, Ok(1));
    asking.await.unwrap().expect_err("the request was interrupted");
    assert!(mounted.unmount().idle(TIMEOUT).await);
}

#[tokio::test]
async fn dropping_a_server_closes_its_port_and_connections() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let address = server.addresses()[0];
    let mut silent = Raw::connect(&server).await;
    until(|| server.connections() == 1).await;
    drop(server);
    silent.rest().await;
    let refused = async { while TcpStream::connect(address).await.is_ok() {} };
    tokio::time::timeout(TIMEOUT, refused).await.expect("the port is closed");
}

#[tokio::test]
async fn readiness_follows_its_parts() {
    let is_up = Arc::new(AtomicBool::new(false));
    let database = is_up.clone();
    let ready = move || {
        let database = database.load(Ordering::SeqCst);
        async move {
            let database = if database { Ok(()) } else { Err("no connection".into()) };
            Readiness::new().ready("catalog").part("database", database)
        }
    };
    let server = HttpServer::builder(Routes::new()).listen("127.0.0.1:0").ready(ready);
    let server = server.start().await.unwrap();

    let body = problem(fetch(&server, "/readyz").await).await;
    assert_eq!(body["status"], 503);
    assert_eq!(body["detail"], "not ready: database");
    assert_eq!(body["parts"], json!({ "catalog": "ready", "database": "no connection" }));
    assert_eq!(read(&server, "/healthz").await, (200, "{\"status\":\"alive\"}".into()));

    is_up.store(true, Ordering::SeqCst);
    let (status, text) = read(&server, "/readyz").await;
    assert_eq!(status, 200);
    let body: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(body["parts"], json!({ "catalog": "ready", "database": "ready" }));
    is_up.store(false, Ordering::SeqCst);
    assert_eq!(read(&server, "/readyz").await.0, 503);
}

#[tokio::test]
async fn after_its_shutdown_is_announced_a_server_is_not_ready_but_still_serves() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    routes.mount("/m", Router::new().route("/", get(|| async { "done" }))).unwrap().keep();
    assert_eq!(read(&server, "/readyz").await.0, 200);
    server.announce_shutdown();
    let body = problem(fetch(&server, "/readyz").await).await;
    assert_eq!((&body["status"], &body["detail"]), (&json!(503), &json!("not ready: server")));
    assert_eq!(read(&server, "/healthz").await.0, 200, "the process is alive");
    let response = fetch(&server, "/m").await;
    assert_eq!(response.headers()["connection"], "close");
    assert_eq!(response.text().await.unwrap(), "done");
}

#[tokio::test]
async fn a_server_is_not_ready_when_its_readiness_check_panics_or_hangs() {
    let builder = HttpServer::builder(Routes::new()).listen("127.0.0.1:0");
    let server = builder.ready(|| async { panic!("no idea") }).start().await.unwrap();
    assert_eq!(problem(fetch(&server, "/readyz").await).await["status"], 500);
    let builder = HttpServer::builder(Routes::new()).listen("127.0.0.1:0");
    let server = builder.ready(std::future::pending).start().await.unwrap();
    assert_eq!(problem(fetch(&server, "/readyz").await).await["status"], 503);
}

#[tokio::test]
async fn the_servers_own_paths_are_read_only() {
    let server = serve(&Routes::new(), HttpOptions::default()).await;
    for path in ["/healthz", "/readyz", "/metrics"] {
        let response = Client::new().post(url(&server, path)).send().await.unwrap();
        assert_eq!(response.headers()["allow"], "GET, HEAD");
        assert_eq!(problem(response).await["status"], 405);
    }
    let head = Client::new().head(url(&server, "/healthz")).send().await.unwrap();
    assert_eq!(head.status(), 200);
    let body = problem(fetch(&server, "/metrics").await).await;
    assert_eq!(body["detail"], "this process exports no metrics");
}

#[tokio::test]
async fn a_bearer_accepts_only_requests_with_the_token() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let bearer = Bearer::new(Secret::from("open-sesame")).unwrap();
    let admin = Router::new().route("/", get(|| async { "cave" })).layer(bearer);
    routes.mount("/admin", admin).unwrap().keep();
    let ask = async |path: &str, token: Option<&str>| {
        let request = Client::new().get(url(&server, path));
        let request = match token {
            Some(token) => request.bearer_auth(token),
            None => request,
        };
        request.send().await.unwrap()
    };
    assert_eq!(ask("/admin", Some("open-sesame")).await.text().await.unwrap(), "cave");
    assert_eq!(ask("/admin/nowhere", Some("open-sesame")).await.status(), 404);
    // Without the token, existing and missing paths get the same response.
    for path in ["/admin", "/admin/nowhere"] {
        let missing = ask(path, None).await;
        assert_eq!(missing.headers()["www-authenticate"], "Bearer");
        assert_eq!(problem(missing).await["status"], 401);
        let wrong = ask(path, Some("open-barley")).await;
        assert_eq!(wrong.headers()["www-authenticate"], "Bearer error=\"invalid_token\"");
        assert_eq!(problem(wrong).await["status"], 401);
    }
}

#[tokio::test]
async fn a_server_listens_at_each_address_or_returns_an_error() {
    let routes = Routes::new();
    let peer = get(|ConnectInfo(peer): ConnectInfo<std::net::SocketAddr>| async move {
        peer.ip().to_string()
    });
    routes.mount("/peer", Router::new().route("/", peer)).unwrap().keep();
    let builder = HttpServer::builder(routes.clone()).listen("127.0.0.1:0").listen("localhost:0");
    let server = builder.start().await.unwrap();
    // The IP address, and each address of the name.
    assert!(server.addresses().len() >= 2);
    for address in server.addresses() {
        let response = reqwest::get(format!("http://{address}/peer")).await.unwrap();
        assert_eq!(response.text().await.unwrap(), address.ip().to_string());
    }

    let taken = server.addresses()[0].to_string();
    let refused = HttpServer::builder(routes.clone()).listen(&taken).start().await.unwrap_err();
    assert!(matches!(&refused, StartError::Listen { address, .. } if *address == taken));
    for odd in ["", "127.0.0.1", "localhost", "http://localhost:80", "127.0.0.1:99999", "::1:80"] {
        let refused = HttpServer::builder(routes.clone()).listen(odd).start().await.unwrap_err();
        let text = refused.to_string();
        assert!(text.contains(odd) && text.contains("127.0.0.1:8080"), "{text}");
    }
    let odd = "nowhere.invalid:0";
    let refused = HttpServer::builder(routes.clone()).listen(odd).start().await.unwrap_err();
    assert!(refused.to_string().contains(odd), "{refused}");
    let refused = HttpServer::builder(routes).start().await.unwrap_err();
    assert!(matches!(refused, StartError::NoAddress));
}

#[tokio::test]
async fn a_port_without_a_host_listens_at_all_interfaces() {
    let routes = Routes::new();
    let peer = get(|ConnectInfo(peer): ConnectInfo<std::net::SocketAddr>| async move {
        peer.ip().to_string()
    });
    routes.mount("/peer", Router::new().route("/", peer)).unwrap().keep();
    for address in [":0", "0", "*:0", " 0 "] {
        let server = HttpServer::builder(routes.clone()).listen(address).start().await.unwrap();
        assert!(server.addresses()[0].ip().is_unspecified(), "{address:?}");
        let port = server.addresses()[0].port();
        let response = reqwest::get(format!("http://127.0.0.1:{port}/peer")).await.unwrap();
        assert_eq!(response.text().await.unwrap(), "127.0.0.1", "{address:?}");
    }
}

#[tokio::test]
async fn an_upgraded_connection_keeps_its_slot_and_has_no_timeouts() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let routes = Routes::new();
    let short = Duration::from_millis(300);
    let options = HttpOptions { idle: short, head_wait: short, ..HttpOptions::default() };
    let server = serve(&routes, options).await;
    let upgrade = get(|mut request: Request| async move {
        let upgraded = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            let mut echoing =
                TokioIo::new(upgraded.await.expect("the client completes the upgrade"));
            let mut byte = [0];
            while echoing.read_exact(&mut byte).await.is_ok() {
                echoing.write_all(&byte).await.expect("the client reads the echo");
            }
        });
        (StatusCode::SWITCHING_PROTOCOLS, [("connection", "upgrade"), ("upgrade", "echo")])
    });
    let mounted = routes.mount("/echo", Router::new().route("/", upgrade)).unwrap();
    let mut client = clock::frozen(async {
        let mut client = Raw::connect(&server).await;
        client
            .send("GET /echo HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n")
            .await;
        assert!(client.head().await.starts_with("HTTP/1.1 101"));
        client
    })
    .await;
    assert!(mounted.unmount().idle(TIMEOUT).await, "the handler has finished");
    // Longer than the timeouts of an HTTP connection.
    tokio::time::sleep(3 * short).await;
    client.send("x").await;
    assert_eq!(client.0.read_u8().await.unwrap(), b'x');
    assert_eq!(server.connections(), 1);
    drop(client);
    until(|| server.connections() == 0).await;
}

#[tokio::test]
async fn after_an_announced_shutdown_has_begun_an_idle_connection_takes_one_more_request() {
    let server = serve(&Routes::new(), HttpOptions::default()).await;
    let request = "HEAD /healthz HTTP/1.1\r\nhost: x\r\n\r\n";
    clock::frozen(async {
        let mut proxy = Raw::connect(&server).await;
        proxy.send(request).await;
        proxy.head().await;
        server.announce_shutdown();
        let closed = async { while TcpStream::connect(server.addresses()[0]).await.is_ok() {} };
        // The first call is cancelled.
        tokio::select! {
            _ = server.drain(TIMEOUT) => panic!("the idle connection was closed"),
            () = closed => {}
        }
        proxy.send(request).await;
        let head = proxy.head().await;
        assert!(head.starts_with("HTTP/1.1 200") && head.contains("connection: close"), "{head}");
    })
    .await;
    assert_eq!(server.drain(TIMEOUT).await, 0);
}

#[tokio::test]
async fn a_route_can_have_a_longer_or_shorter_deadline_than_its_server() {
    let routes = Routes::new();
    let server = serve(&routes, HttpOptions::default()).await;
    let (long, gate, is_begun) = waiting();
    let short = get(std::future::pending::<()>).layer(RouteDeadline::new(Duration::from_millis(1)));
    let router = long.route("/short", short).layer(RouteDeadline::new(Duration::MAX));
    routes.mount("/m", router).unwrap().keep();
    let body = problem(fetch(&server, "/m/short").await).await;
    assert_eq!(body["detail"], "the handler did not respond within 1ms");

    let mut client = Raw::connect(&server).await;
    client.send("GET /m HTTP/1.1\r\nhost: x\r\n\r\n").await;
    until(|| is_begun.load(Ordering::SeqCst)).await;
    clock::jump(Duration::from_secs(3600)).await;
    assert_eq!(read(&server, "/healthz").await.0, 200);
    gate.add_permits(1);
    assert!(client.head().await.starts_with("HTTP/1.1 200"));
}
