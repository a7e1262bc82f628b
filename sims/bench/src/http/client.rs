//! Single requests, for the start and for the checks. Each has a connection of its own.

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The default address of an `App` and of Restate. Each site has a network of its own.
pub(super) const ADDRESS: &str = "127.0.0.1:8080";

/// Calls the method `add` or `read` of a counter, and returns its count.
pub(super) async fn call(key: &str, method: &str, id: Option<&str>) -> Result<u64> {
    let header = id.map(|id| format!("Idempotency-Key: {id}\r\n")).unwrap_or_default();
    let count = post(ADDRESS, &format!("/Counter/{key}/{method}"), &header, "").await?;
    count.parse().with_context(|| format!("the answer `{count}` is no count"))
}

/// Returns the body of a successful response. Each line of `headers` has its line break.
pub(super) async fn post(address: &str, path: &str, headers: &str, body: &str) -> Result<String> {
    // In HTTP/1.0, a response has no chunks, and ends with its connection.
    let head = format!("POST {path} HTTP/1.0\r\nHost: {address}\r\n{headers}");
    let request = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    ensure!(status.starts_with('2'), "{path} has failed with {status}: {body}");
    Ok(body.into())
}
