//! A client's socket, which the server can still close after a handler has taken it over.

mod frames;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use self::frames::Frames;

/// A client's close frame with the code 1001, "going away", and a mask of zeros.
const GOING_AWAY: [u8; 8] = [0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe9];

/// The same frame from a server.
const GOING_AWAY_REPLY: [u8; 4] = [0x88, 0x02, 0x03, 0xe9];

/// A client's socket. Dropping it closes the connection.
pub(crate) struct Socket(Arc<SocketControl>);

/// The server's access to a [`Socket`].
#[derive(Default)]
pub(crate) struct SocketControl {
    state: Mutex<State>,
    reader: AtomicWaker,
    writer: AtomicWaker,
    dropped: Notify,
}

#[derive(Default)]
struct State {
    /// `None` when the connection is closed.
    stream: Option<TcpStream>,
    /// Bytes that are read before those of the stream.
    ahead: Vec<u8>,
    /// The position in the input, if this is a WebSocket.
    frames: Option<Frames>,
    input: Input,
    /// True if nothing was written since the last flush, so that no frame is half sent.
    is_flushed: bool,
    /// True if the handler has written nothing since it got [`GOING_AWAY`].
    is_reply_due: bool,
}

#[derive(Default, PartialEq)]
enum Input {
    #[default]
    Open,
    /// The input ends when the handler has read all frames that have arrived.
    Ending,
    Ended,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> (Self, Arc<SocketControl>) {
        let control = Arc::new(SocketControl::default());
        control.state.lock().stream = Some(stream);
        (Self(control.clone()), control)
    }

    fn write<T>(
        &self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut state = self.0.state.lock();
        (state.is_flushed, state.is_reply_due) = (false, false);
        let outcome = write(state.stream()?, context);
        if outcome.is_pending() {
            self.0.writer.register(context.waker());
        }
        outcome
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let state = std::mem::take(&mut *self.0.state.lock());
        // A handler that returns at the close frame gives its library no occasion to repeat it.
        if let Some(stream) = state.stream
            && state.is_reply_due
        {
            let _ = stream.try_write(&GOING_AWAY_REPLY);
        }
        self.0.dropped.notify_one();
    }
}

impl SocketControl {
    /// Makes the socket return bytes again that were just read.
    pub(crate) fn put_back(&self, bytes: &[u8]) {
        self.state.lock().ahead.extend(bytes);
    }

    /// Records that all further input consists of a WebSocket's frames.
    pub(crate) fn begin_websocket(&self) {
        self.state.lock().frames = Some(Frames::default());
    }

    /// Ends a WebSocket's input with a close frame, which the handler's library repeats to the
    /// client. Has no effect on another protocol.
    pub(crate) fn end_websocket(&self) {
        self.state.lock().input = Input::Ending;
        self.reader.wake();
    }

    /// Takes the stream away from the socket, if everything that was written is flushed.
    pub(crate) fn take_if_flushed(&self) -> Option<TcpStream> {
        let mut state = self.state.lock();
        if state.is_flushed { state.stream.take() } else { None }
    }

    /// Makes Linux close the connection if the peer does not acknowledge sent data in time.
    pub(crate) fn expect_acknowledgements(&self, within: Duration) {
        #[cfg(target_os = "linux")]
        if let Some(stream) = &self.state.lock().stream
            && let Err(why) = socket2::SockRef::from(stream).set_tcp_user_timeout(Some(within))
        {
            tracing::debug!(%why, "failed to set TCP_USER_TIMEOUT; a lost client is noticed late");
        }
        let _ = within;
    }

    /// Closes the connection. Reading and writing fail from now on.
    pub(crate) fn cut_off(&self) {
        self.state.lock().stream = None;
        self.reader.wake();
        self.writer.wake();
    }

    /// Waits until the socket is dropped.
    pub(crate) async fn dropped(&self) {
        self.dropped.notified().await;
    }
}

impl State {
    fn stream(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        self.stream.as_mut().map(Pin::new).ok_or_else(|| {
            io::Error::new(io::ErrorKind::ConnectionAborted, "the connection's module was stopped")
        })
    }

    fn read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() && self.input != Input::Ended {
            let before = buffer.filled().len();
            let outcome = self.stream()?.poll_read(context, buffer);
            let Some(frames) = &mut self.frames else { return outcome };
            frames.advance(&buffer.filled()[before..]);
            // A task without budget is made to wait even if there is input.
            let is_waiting = outcome.is_pending() && tokio::task::coop::has_budget_remaining();
            if !(is_waiting && self.input == Input::Ending && frames.is_at_boundary()) {
                return outcome;
            }
            self.ahead.extend(GOING_AWAY);
            self.input = Input::Ended;
            self.is_reply_due = self.is_flushed;
        }
        let length = self.ahead.len().min(buffer.remaining());
        buffer.put_slice(self.ahead.drain(..length).as_slice());
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.0.state.lock();
        let outcome = state.read(context, buffer);
        if outcome.is_pending() {
            self.0.reader.register(context.waker());
        }
        outcome
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| stream.poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.state.lock();
        state.is_flushed = true;
        // A `TcpStream` has no buffer, so this never waits.
        state.stream()?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, |stream, context| stream.poll_shutdown(context))
    }
}
