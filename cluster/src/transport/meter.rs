//! A byte stream that counts what passes through it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::ByteStream;

/// The counters of a stream, for a task other than the one that drives it.
#[derive(Clone, Default)]
pub(crate) struct Meter(Arc<Counters>);

/// The totals of a stream at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) read_bytes: u64,
    pub(crate) written_bytes: u64,
    /// The number of attempts to read, with or without a result. It shows that the reader runs.
    pub(crate) reads: u64,
}

#[derive(Default)]
struct Counters {
    read_bytes: AtomicU64,
    written_bytes: AtomicU64,
    reads: AtomicU64,
    reader: AtomicWaker,
}

impl Meter {
    /// Returns a stream whose totals this meter shows from now on, beginning at zero.
    pub(crate) fn measure(&self, stream: impl ByteStream) -> Box<dyn ByteStream> {
        let metered = Metered { stream, totals: Totals::default(), counters: self.0.clone() };
        metered.publish();
        Box::new(metered)
    }

    pub(crate) fn totals(&self) -> Totals {
        Totals {
            read_bytes: self.0.read_bytes.load(Ordering::Relaxed),
            written_bytes: self.0.written_bytes.load(Ordering::Relaxed),
            reads: self.0.reads.load(Ordering::Relaxed),
        }
    }

    /// Makes a reader that waits for data attempt to read again.
    pub(crate) fn wake_reader(&self) {
        self.0.reader.wake();
    }
}

struct Metered<S> {
    stream: S,
    totals: Totals,
    counters: Arc<Counters>,
}

impl<S> Metered<S> {
    /// Copies the totals to the meter. These are plain stores, as the stream has one owner.
    fn publish(&self) {
        self.counters.read_bytes.store(self.totals.read_bytes, Ordering::Relaxed);
        self.counters.written_bytes.store(self.totals.written_bytes, Ordering::Relaxed);
        self.counters.reads.store(self.totals.reads, Ordering::Relaxed);
    }
}

impl<S: ByteStream> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if polled.is_pending() {
            self.counters.reader.register(cx.waker());
        }
        self.totals.read_bytes += (buffer.filled().len() - before) as u64;
        self.totals.reads += 1;
        self.publish();
        polled
    }
}

impl<S: ByteStream> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.totals.written_bytes += written as u64;
        self.publish();
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
