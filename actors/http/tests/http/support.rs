//! Servers for tests, a normal HTTP client, and a raw one that can send anything.

use std::time::Duration;

use reqwest::{Client, Response};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use umbel_http::{HttpOptions, HttpServer, Routes};

/// Timeout of tests. Longer than any test takes on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn serve(routes: &Routes, options: HttpOptions) -> HttpServer {
    let builder = HttpServer::builder(routes.clone()).listen("127.0.0.1:0").options(options);
    builder.start().await.expect("loopback has free ports")
}

pub(crate) fn url(server: &HttpServer, path: &str) -> String {
    format!("http://{}{path}", server.addresses()[0])
}

pub(crate) async fn get(server: &HttpServer, path: &str) -> Response {
    Client::new().get(url(server, path)).send().await.expect("the server responds")
}

/// Returns the status and the body of a response.
pub(crate) async fn read(server: &HttpServer, path: &str) -> (u16, String) {
    let response = get(server, path).await;
    (response.status().as_u16(), response.text().await.expect("the response is complete"))
}

/// Checks that the response is a problem according to RFC 9457, and returns it.
pub(crate) async fn problem(response: Response) -> Value {
    let status = response.status().as_u16();
    assert_eq!(response.headers()["content-type"], "application/problem+json");
    let problem: Value = response.json().await.expect("problems are JSON");
    assert_eq!(problem["status"], status);
    assert!(problem["title"].is_string() && problem["type"].is_string(), "{problem}");
    problem
}

pub(crate) async fn until(mut is_so: impl FnMut() -> bool) {
    umbel_testkit::until(TIMEOUT, "the condition holds", async || is_so()).await;
}

/// Returns a page's request for a WebSocket to the host `own.test`.
pub(crate) fn upgrade_request(path: &str, origin: &str) -> String {
    format!(
        "GET {path} HTTP/1.1\r\nhost: own.test\r\norigin: {origin}\r\n\
         upgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-version: 13\r\n\
         sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    )
}

/// A client that sends raw bytes.
pub(crate) struct Raw(pub(crate) TcpStream);

impl Raw {
    pub(crate) async fn connect(server: &HttpServer) -> Self {
        Self(TcpStream::connect(server.addresses()[0]).await.expect("the server listens"))
    }

    pub(crate) async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.expect("the server reads the request");
    }

    /// Returns the status line and headers of a response.
    pub(crate) async fn head(&mut self) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let byte =
                timeout(TIMEOUT, self.0.read_u8()).await.expect("the server responds in time");
            head.push(byte.expect("the server responds before it closes the connection"));
        }
        String::from_utf8(head).expect("headers are text")
    }

    /// Returns everything that arrives until the server closes or resets the connection.
    pub(crate) async fn rest(&mut self) -> String {
        let mut rest = Vec::new();
        let _ = timeout(TIMEOUT, self.0.read_to_end(&mut rest))
            .await
            .expect("the server closes the connection");
        String::from_utf8_lossy(&rest).into_owned()
    }
}
