//! The write buffer of a lane's task.

use std::io::ErrorKind;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::AsyncWrite;

use super::driver::LaneEnd;

/// A buffer that is written to the stream completely before it is filled again.
#[derive(Debug)]
pub(super) struct WriteBuffer {
    bytes: Vec<u8>,
    written: usize,
    flushed: bool,
    finished: bool,
}

impl WriteBuffer {
    pub(super) fn new(capacity: usize) -> Self {
        let bytes = Vec::with_capacity(capacity);
        Self { bytes, written: 0, flushed: true, finished: false }
    }

    /// Returns whether everything is written and the buffer can be filled again.
    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the buffer. It may only be filled while it is [empty](Self::is_empty).
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Returns whether the writing side of the stream has been shut down.
    pub(super) fn is_finished(&self) -> bool {
        self.finished
    }

    /// Writes as much as the stream accepts, and flushes after the last byte. Returns whether any
    /// bytes were written.
    pub(super) fn write<S>(&mut self, stream: &mut S, cx: &mut Context<'_>) -> Result<bool, LaneEnd>
    where
        S: AsyncWrite + Unpin,
    {
        self.write_until(self.bytes.len(), stream, cx)
    }

    /// Works like [`Self::write`], but keeps the bytes from the offset `end` on.
    pub(super) fn write_until<S>(
        &mut self,
        end: usize,
        stream: &mut S,
        cx: &mut Context<'_>,
    ) -> Result<bool, LaneEnd>
    where
        S: AsyncWrite + Unpin,
    {
        let mut wrote = false;
        while self.written < end {
            match Pin::new(&mut *stream).poll_write(cx, &self.bytes[self.written..end]) {
                Poll::Pending => return Ok(wrote),
                Poll::Ready(Err(why)) => return Err(LaneEnd::Broken(why)),
                Poll::Ready(Ok(0)) => return Err(LaneEnd::Broken(ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(bytes)) => {
                    self.written += bytes;
                    self.flushed = false;
                    wrote = true;
                }
            }
        }
        if end == self.bytes.len() {
            self.bytes.clear();
            self.written = 0;
        }
        self.flush(stream, cx)?;
        Ok(wrote)
    }

    pub(super) fn flush<S>(&mut self, stream: &mut S, cx: &mut Context<'_>) -> Result<(), LaneEnd>
    where
        S: AsyncWrite + Unpin,
    {
        if !self.flushed {
            match Pin::new(stream).poll_flush(cx) {
                Poll::Ready(Ok(())) => self.flushed = true,
                Poll::Ready(Err(why)) => return Err(LaneEnd::Broken(why)),
                Poll::Pending => {}
            }
        }
        Ok(())
    }

    /// Shuts down the writing side of the stream after everything is written. If `peer_first` is
    /// set, this waits until the peer has shut down its side.
    ///
    /// The peer's remaining data must still be read. Closing a connection with unread data can make
    /// the other end lose data that it has not read yet.
    pub(super) fn finish<S>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        peer_first: bool,
        peer_done: bool,
    ) -> Result<(), LaneEnd>
    where
        S: AsyncWrite + Unpin,
    {
        self.flush(stream, cx)?;
        if peer_first && !peer_done {
            return Ok(());
        }
        match Pin::new(stream).poll_shutdown(cx) {
            Poll::Pending => Ok(()),
            Poll::Ready(_) if peer_done => Err(LaneEnd::Closed),
            Poll::Ready(_) => {
                self.finished = true;
                Ok(())
            }
        }
    }
}
