//! The caller's end of a stream to a sandbox.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::{AbortHandle, JoinHandle};

use crate::sandboxes::access::{Call, Notice, Outcome, RENEW_EVERY, Source};
use crate::sandboxes::sandbox::SandboxMessage;
use crate::sandboxes::{SandboxError, SandboxRef};

type Received = Result<Option<Vec<u8>>, SandboxError>;

/// An open stream. Dropping it closes the stream.
pub(crate) struct Channel {
    sandbox: SandboxRef,
    id: u64,
    /// The number of bytes that the sandbox will send, if it knows them.
    pub(crate) size_bytes: Option<u64>,
    renewer: AbortHandle,
}

impl Channel {
    pub(crate) async fn open(sandbox: &SandboxRef, source: Source) -> Result<Self, SandboxError> {
        let sandbox = sandbox.clone();
        // A task of its own closes the stream if the caller stops waiting.
        let opening: JoinHandle<Result<Self, SandboxError>> = tokio::spawn(async move {
            let Outcome::Opened { stream: id, size_bytes } =
                sandbox.call(Call::Open(source)).await?
            else {
                return Err(SandboxError::unexpected());
            };
            let address = sandbox.address.clone();
            let renewer = tokio::spawn(async move {
                loop {
                    tokio::time::sleep(RENEW_EVERY).await;
                    let _ = address.tell(SandboxMessage::Notice(Notice::Renew(id))).await;
                }
            });
            Ok(Self { sandbox, id, size_bytes, renewer: renewer.abort_handle() })
        });
        opening.await.map_err(SandboxError::failed)?
    }

    /// Sends a chunk, or the end. Gives up if the receiver takes nothing, and `is_wanted` is false.
    pub(crate) async fn send(
        &self,
        bytes: Option<Vec<u8>>,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), SandboxError> {
        let call = Call::Send(self.id, bytes);
        while matches!(self.sandbox.call_once(call.clone()).await?, Outcome::Again) && is_wanted() {
        }
        Ok(())
    }

    /// Returns the next chunk, or `None` at the end. Not cancel safe.
    pub(crate) async fn receive(&self) -> Received {
        match self.sandbox.call(Call::Receive(self.id)).await? {
            Outcome::Data(bytes) => Ok(Some(bytes)),
            Outcome::Done => Ok(None),
            _ => Err(SandboxError::unexpected()),
        }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.renewer.abort();
        // If this notice is lost, the stream ends for lack of renewals.
        let _ = self.sandbox.address.try_tell(SandboxMessage::Notice(Notice::Close(self.id)));
    }
}

/// The bytes that a channel receives. After an error, every read fails.
pub(crate) struct Reader {
    pub(crate) channel: Arc<Channel>,
    state: State,
    missing_bytes: Option<u64>,
}

enum State {
    Chunk(io::Cursor<Vec<u8>>),
    /// The lock only makes the reader `Sync`.
    Waiting(parking_lot::Mutex<BoxFuture<'static, Received>>),
    Ended(Result<(), SandboxError>),
}

impl Reader {
    pub(crate) fn new(channel: Channel) -> Self {
        let (missing_bytes, state) = (channel.size_bytes, State::Chunk(io::Cursor::default()));
        Self { channel: Arc::new(channel), state, missing_bytes }
    }

    fn after(&mut self, received: Received) -> State {
        match (received, &mut self.missing_bytes) {
            (Ok(Some(bytes)), None) => State::Chunk(io::Cursor::new(bytes)),
            (Ok(Some(bytes)), Some(missing)) if bytes.len() as u64 <= *missing => {
                *missing -= bytes.len() as u64;
                State::Chunk(io::Cursor::new(bytes))
            }
            (Ok(None), None) => State::Ended(Ok(())),
            (Ok(_), Some(_)) => State::Ended(Err(SandboxError::unexpected())),
            (Err(why), _) => State::Ended(Err(why)),
        }
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        loop {
            this.state = match &mut this.state {
                State::Chunk(chunk) if chunk.position() < chunk.get_ref().len() as u64 => {
                    return Pin::new(chunk).poll_read(context, buffer);
                }
                State::Chunk(_) if this.missing_bytes == Some(0) => State::Ended(Ok(())),
                State::Chunk(_) => {
                    let channel = this.channel.clone();
                    let receiving: BoxFuture<_> = Box::pin(async move { channel.receive().await });
                    State::Waiting(receiving.into())
                }
                State::Waiting(receiving) => {
                    let received = ready!(receiving.get_mut().as_mut().poll(context));
                    this.after(received)
                }
                State::Ended(end) => return Poll::Ready(end.clone().map_err(io::Error::other)),
            };
        }
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("sandbox", &self.channel.sandbox.id).finish_non_exhaustive()
    }
}
