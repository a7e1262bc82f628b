//! The body of a feed in HTTP/1, which is written without hyper.
//!
//! hyper keeps more than 16 KiB for a connection, and a reader needs none of it after the headers.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Bytes, HttpBody};
use axum::http::header::{CONNECTION, CONTENT_LENGTH};
use axum::http::{HeaderValue, Response, Version};
use futures_util::FutureExt;
use hyper::body::Buf;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Sleep, sleep};

use super::Stage;
use crate::readers::Admitted;
use crate::stream::ConnectionSlot;
use crate::tracker::TrackedBody;

const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// The last response of a connection, whose headers hyper sends.
pub(super) struct Detached {
    /// `None` after its end.
    body: Option<TrackedBody>,
    reader: Admitted,
    is_chunked: bool,
    unsent: Bytes,
    stall: Duration,
    /// Runs while the client reads nothing.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl Detached {
    /// Takes the body out of a response.
    pub(super) fn new(
        response: &mut Response<TrackedBody>,
        version: Version,
        reader: Admitted,
        stall: Duration,
    ) -> Box<Self> {
        *response.version_mut() = version;
        response.headers_mut().remove(CONTENT_LENGTH);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        let body = Some(response.body_mut().detach());
        let is_chunked = version == Version::HTTP_11;
        Box::new(Self { body, reader, is_chunked, unsent: Bytes::new(), stall, stalled: None })
    }

    /// Sends the body in a small task, until it ends, the client leaves or the server stops.
    pub(super) fn spawn(
        mut self: Box<Self>,
        mut stream: TcpStream,
        slot: Arc<ConnectionSlot>,
        mut stage: watch::Receiver<Stage>,
    ) {
        slot.exchange(self.reader.permit.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = stage.wait_for(|stage| *stage != Stage::Serving) => self.end_early(&stream),
                outcome = poll_fn(|context| self.poll(&mut stream, context)) => {
                    if let Err(why) = outcome {
                        tracing::debug!(%why, "a reader's connection failed");
                    }
                }
            }
            // A shutdown waits for `stage`, which is dropped after these.
            drop((self, stream, slot));
        });
    }

    /// Ends the body without waiting. A client that is behind sees a broken connection, and resumes too.
    fn end_early(&self, stream: &TcpStream) {
        let last = if self.is_chunked && self.body.is_some() { LAST_CHUNK } else { b"" };
        let _ = stream.try_write_vectored(&[IoSlice::new(&self.unsent), IoSlice::new(last)]);
    }

    fn poll(&mut self, stream: &mut TcpStream, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.reader.end.poll_unpin(context).is_ready() {
            self.end_early(stream);
            return Poll::Ready(Ok(()));
        }
        if poll_closed(stream, context)?.is_ready() {
            return Poll::Ready(Ok(()));
        }
        loop {
            ready!(self.poll_unsent(stream, context))?;
            let Some(body) = &mut self.body else { return Poll::Ready(Ok(())) };
            let Some(frame) = ready!(Pin::new(body).poll_frame(context)) else {
                self.body = None;
                self.unsent = Bytes::from_static(if self.is_chunked { LAST_CHUNK } else { b"" });
                continue;
            };
            let data = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
            self.unsent = match self.is_chunked && !data.is_empty() {
                true => {
                    [format!("{:x}\r\n", data.len()).as_bytes(), &data, b"\r\n"].concat().into()
                }
                false => data,
            };
        }
    }

    fn poll_unsent(
        &mut self,
        stream: &mut TcpStream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match Pin::new(&mut *stream).poll_write(context, &self.unsent)? {
                Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(bytes) => self.unsent.advance(bytes),
                Poll::Pending => {
                    let stalled = self.stalled.get_or_insert_with(|| Box::pin(sleep(self.stall)));
                    ready!(stalled.poll_unpin(context));
                    return Poll::Ready(Err(io::Error::other(
                        "the client does not read the response",
                    )));
                }
            }
            self.stalled = None;
        }
        // An empty `Bytes` would keep its allocation.
        self.unsent = Bytes::new();
        Poll::Ready(Ok(()))
    }
}

/// Returns ready at the end of the client's input, and discards a piece of any other input.
fn poll_closed(stream: &mut TcpStream, context: &mut Context<'_>) -> Poll<io::Result<()>> {
    let mut scratch = [0; 512];
    let mut input = ReadBuf::new(&mut scratch);
    ready!(Pin::new(stream).poll_read(context, &mut input))?;
    if input.filled().is_empty() {
        return Poll::Ready(Ok(()));
    }
    context.waker().wake_by_ref();
    Poll::Pending
}
