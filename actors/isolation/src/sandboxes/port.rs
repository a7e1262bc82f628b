//! Connections into a sandbox.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use crate::confine::is_private;
use crate::sandboxes::access::Source;
use crate::sandboxes::channel::{Channel, Reader};
use crate::sandboxes::link::{CHUNK_BYTES, STREAMS_MAX};
use crate::sandboxes::{SandboxError, SandboxRef, State};

/// A TCP connection to a port inside a sandbox.
///
/// `shutdown` closes only the writing half. If the connection breaks off, a read fails, and the
/// error holds a [`SandboxError`].
#[derive(Debug)]
pub struct Connection {
    reader: Reader,
    /// The last write. It is a task, so that it completes without a flush.
    sending: Option<JoinHandle<Result<(), SandboxError>>>,
    /// The reason why a write has failed. Later bytes must not follow such a gap.
    failure: Option<SandboxError>,
    is_shut_down: bool,
}

impl SandboxRef {
    /// Connects to a port on the sandbox's loopback interface. Resumes the sandbox first.
    ///
    /// This works whatever the template's `network` is. The sandbox cannot hibernate until the
    /// connection is closed.
    ///
    /// # Errors
    /// Returns [`SandboxError::NotFound`] if nothing listens there, and [`SandboxError::Unsupported`]
    /// with reduced isolation.
    pub async fn connect(&self, port: u16) -> Result<Connection, SandboxError> {
        let reader = Reader::new(Channel::open(self, Source::Port(port)).await?);
        Ok(Connection { reader, sending: None, failure: None, is_shut_down: false })
    }

    /// Passes each connection of a listener on to a port of the sandbox, until the future is dropped.
    ///
    /// A connection that the sandbox does not take is closed. The listener checks no token, so
    /// this logs a warning if it is bound to a public address or to all addresses.
    ///
    /// # Errors
    /// Returns an error if the listener fails, or at the first connection after the sandbox's end.
    pub async fn forward(&self, listener: TcpListener, port: u16) -> Result<(), SandboxError> {
        if let Ok(address) = listener.local_addr()
            && !is_private(address.ip())
        {
            tracing::warn!(
                %address, port,
                "each client that reaches this address reaches the sandbox without a token; bind the \
                 listener to a loopback or private address"
            );
        }
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < STREAMS_MAX => {
                    let (mut outside, sandbox) = (accepted?.0, self.clone());
                    connections.spawn(async move {
                        let mut inside = sandbox.connect(port).await?;
                        outside.set_nodelay(true)?;
                        if tokio::io::copy_bidirectional(&mut outside, &mut inside).await.is_err() {
                            // A reset shows the client that the answer is not whole.
                            outside.set_zero_linger()?;
                        }
                        Ok(())
                    });
                }
                Some(Ok(ended)) = connections.join_next() => {
                    if let Err(SandboxError::WrongState { state: State::Terminated, .. }) = ended {
                        return ended;
                    }
                }
            }
        }
    }
}

impl Connection {
    fn send(&mut self, bytes: Option<Vec<u8>>) {
        let channel = self.reader.channel.clone();
        self.sending = Some(tokio::spawn(async move {
            channel.send(bytes, || Arc::strong_count(&channel) > 1).await
        }));
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(context))?;
        if self.is_shut_down {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        self.send(Some(chunk.into()));
        Poll::Ready(Ok(chunk.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(sending) = &mut self.sending {
            let sent = ready!(Pin::new(sending).poll(context));
            self.sending = None;
            self.failure = sent.map_err(SandboxError::failed).flatten().err();
        }
        let failure = self.failure.clone();
        Poll::Ready(
            failure.map_or(Ok(()), |why| Err(io::Error::new(io::ErrorKind::BrokenPipe, why))),
        )
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(context))?;
        if !std::mem::replace(&mut self.is_shut_down, true) {
            self.send(None);
        }
        self.poll_flush(context)
    }
}
