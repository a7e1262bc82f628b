//! One request on a connection of its own. Dropping its future closes that.

use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;

use hyper::body::Body;
use hyper::client::conn::http1::handshake;
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::response::Response;
use crate::host::ip_of;

/// The port of a simulated application.
const PORT: u16 = 8080;

/// Sends a request. If it `resets` its connection at the end, the server drops a running handler at once.
pub(super) async fn exchange(
    machine: usize,
    resets: bool,
    mut request: hyper::Request<String>,
) -> Result<Response, Box<dyn Error + Send + Sync>> {
    request.headers_mut().entry(HOST).or_insert(format!("n{machine}:{PORT}").parse()?);
    // A name would be resolved on a thread.
    let stream = TcpStream::connect((ip_of(machine), PORT)).await?;
    if resets {
        stream.set_zero_linger()?;
    }
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    let response = async move {
        let (head, mut body) = sender.send_request(request).await?.into_parts();
        let mut bytes = Vec::new();
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            bytes.extend(frame?.into_data().unwrap_or_default());
        }
        let text = String::from_utf8_lossy(&bytes).into_owned();
        Ok(Response { status: head.status.as_u16(), text, headers: head.headers })
    };
    // The connection ends with its sender. Its errors reach the response too.
    tokio::join!(response, connection).0
}
