//! A byte stream that can move to another connection.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::ByteStream;

/// A byte stream that can move to another connection without its reader and writer noticing.
///
/// Each end shuts down its direction of the old connection and writes the rest to the new one. It
/// reads the old connection to its end before it reads from the new one. So no byte is lost,
/// duplicated or reordered, and TLS authenticates the end of the old connection like its data.
pub(crate) struct Renewable {
    shared: Arc<Shared>,
    current: Box<dyn ByteStream>,
    next: Option<Next>,
}

/// The connection that replaces the current one.
struct Next {
    stream: Box<dyn ByteStream>,
    /// True after this end shut down its direction of the old connection.
    writes: bool,
    /// True after the peer shut down its direction of the old connection.
    reads: bool,
}

/// A handle that moves a [`Renewable`] to another connection.
pub(crate) struct Renewal(Arc<Shared>);

struct Shared {
    /// True if `phase` is not [`Phase::Settled`]. It is read on each poll, because locking each
    /// time would be slow.
    is_touched: AtomicBool,
    phase: Mutex<Phase>,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

enum Phase {
    Settled,
    /// The current connection may end before the new one arrives.
    Expected,
    Arrived(Box<dyn ByteStream>),
    Switching,
    /// Nothing is read or written any more.
    Halted,
}

impl Renewal {
    /// Announces another connection. From now on, the end of the current connection does not end
    /// the stream. Returns `false` if a change is already in progress.
    pub(crate) fn expect(&self) -> bool {
        let mut phase = self.0.phase.lock();
        let settled = matches!(*phase, Phase::Settled);
        if settled {
            *phase = Phase::Expected;
            self.0.is_touched.store(true, Ordering::Release);
        }
        settled
    }

    /// Provides the announced connection. Returns `false` if none was announced.
    pub(crate) fn arrive(&self, stream: Box<dyn ByteStream>) -> bool {
        let mut phase = self.0.phase.lock();
        let expected = matches!(*phase, Phase::Expected);
        if expected {
            *phase = Phase::Arrived(stream);
            drop(phase);
            self.0.reader.wake();
        }
        expected
    }

    /// Cancels the announcement. If the current connection has ended meanwhile, the stream ends
    /// now.
    pub(crate) fn withdraw(&self) {
        let mut phase = self.0.phase.lock();
        if matches!(*phase, Phase::Expected) {
            *phase = Phase::Settled;
            self.0.is_touched.store(false, Ordering::Release);
            drop(phase);
            self.0.reader.wake();
        }
    }

    /// Stops all reading and writing, without closing the connection.
    pub(crate) fn halt(&self) {
        *self.0.phase.lock() = Phase::Halted;
        self.0.is_touched.store(true, Ordering::Release);
    }

    /// Returns whether no change of the connection is in progress.
    pub(crate) fn is_settled(&self) -> bool {
        !self.0.is_touched.load(Ordering::Acquire)
    }
}

impl Drop for Renewal {
    /// No connection can arrive any more, so a farewell must not wait for one.
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl Renewable {
    pub(crate) fn new(stream: Box<dyn ByteStream>) -> (Self, Renewal) {
        let shared = Arc::new(Shared {
            is_touched: AtomicBool::new(false),
            phase: Mutex::new(Phase::Settled),
            reader: AtomicWaker::new(),
            writer: AtomicWaker::new(),
        });
        let renewal = Renewal(shared.clone());
        (Self { shared, current: stream, next: None }, renewal)
    }

    fn is_halted(&self) -> bool {
        self.shared.is_touched.load(Ordering::Acquire)
            && matches!(*self.shared.phase.lock(), Phase::Halted)
    }

    /// Takes the new connection if it has arrived. Returns whether there is one.
    fn take_arrived(&mut self) -> bool {
        if self.next.is_none() && self.shared.is_touched.load(Ordering::Acquire) {
            let mut phase = self.shared.phase.lock();
            if matches!(*phase, Phase::Arrived(_))
                && let Phase::Arrived(stream) = std::mem::replace(&mut *phase, Phase::Switching)
            {
                self.next = Some(Next { stream, writes: false, reads: false });
            }
        }
        self.next.is_some()
    }

    /// Shuts down this end's direction of the old connection, if there is a new one.
    fn poll_switch(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(next) = &mut self.next
            && !next.writes
        {
            // This also writes the data that the old connection has accepted and not yet sent.
            ready!(Pin::new(&mut self.current).poll_shutdown(cx))?;
            next.writes = true;
            self.shared.writer.wake();
            self.settle();
        }
        Poll::Ready(Ok(()))
    }

    fn settle(&mut self) {
        if let Some(Next { stream, .. }) = self.next.take_if(|next| next.writes && next.reads) {
            self.current = stream;
            let mut phase = self.shared.phase.lock();
            if matches!(*phase, Phase::Switching) {
                *phase = Phase::Settled;
                self.shared.is_touched.store(false, Ordering::Release);
            }
        }
    }

    /// Returns the connection to write to, once it is known.
    fn poll_writing(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<&mut dyn ByteStream>> {
        if self.is_halted() {
            return Poll::Pending;
        }
        if self.take_arrived() {
            ready!(self.poll_switch(cx))?;
        }
        Poll::Ready(Ok(match &mut self.next {
            Some(next) => &mut *next.stream,
            None => &mut *self.current,
        }))
    }

    /// Registers the caller as the writer if `polled` is pending. The reader may drive the
    /// shutdown, which then replaces the writer's own waker.
    fn register_writer<T>(&self, polled: Poll<T>, cx: &Context<'_>) -> Poll<T> {
        if polled.is_pending() {
            self.shared.writer.register(cx.waker());
        }
        polled
    }

    fn poll_write_some(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(ready!(self.poll_writing(cx))?).poll_write(cx, bytes)
    }

    fn poll_flush_all(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(ready!(self.poll_writing(cx))?).poll_flush(cx)
    }

    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(ready!(self.poll_writing(cx))?).poll_shutdown(cx)
    }
}

impl AsyncRead for Renewable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.is_halted() {
            return Poll::Pending;
        }
        loop {
            // The reader drives the shutdown too, because there may be no writer.
            if this.take_arrived()
                && let Poll::Ready(Err(why)) = this.poll_switch(cx)
            {
                return Poll::Ready(Err(why));
            }
            if let Some(next) = &mut this.next
                && next.reads
            {
                return Pin::new(&mut next.stream).poll_read(cx, buffer);
            }
            let before = buffer.filled().len();
            let polled = Pin::new(&mut this.current).poll_read(cx, buffer);
            let ended = polled.is_ready()
                && buffer.filled().len() == before
                && buffer.remaining() > 0
                && matches!(polled, Poll::Ready(Ok(())));
            if !ended && polled.is_ready() {
                return polled;
            }
            if ended && let Some(next) = &mut this.next {
                next.reads = true;
                this.settle();
                continue;
            }
            this.shared.reader.register(cx.waker());
            // A connection that arrives from now on wakes this task. One that arrived before is
            // taken here.
            if this.next.is_none() && this.take_arrived() {
                continue;
            }
            let expected = ended && matches!(*this.shared.phase.lock(), Phase::Expected);
            return if expected { Poll::Pending } else { polled };
        }
    }
}

impl AsyncWrite for Renewable {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = self.poll_write_some(cx, bytes);
        self.register_writer(polled, cx)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.poll_flush_all(cx);
        self.register_writer(polled, cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.poll_end(cx);
        self.register_writer(polled, cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::time::timeout;

    use super::*;

    struct End {
        stream: Renewable,
        renewal: Renewal,
    }

    fn ends(pipe_bytes: usize) -> (End, End) {
        let end = |half: DuplexStream| {
            let (stream, renewal) = Renewable::new(Box::new(half));
            End { stream, renewal }
        };
        let (a, b) = duplex(pipe_bytes);
        (end(a), end(b))
    }

    fn byte(at: usize) -> u8 {
        (at * 31 % 251) as u8
    }

    /// Writes and reads `count` bytes at the same time, and checks the received ones.
    async fn exchange(end: &mut Renewable, count: usize) {
        let (mut reading, mut writing) = tokio::io::split(end);
        let write = async {
            let bytes: Vec<u8> = (0..count).map(byte).collect();
            for part in bytes.chunks(777) {
                writing.write_all(part).await.unwrap();
                writing.flush().await.unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let read = async {
            let mut bytes = vec![0; count];
            reading.read_exact(&mut bytes).await.unwrap();
            assert!(bytes.iter().enumerate().all(|(at, found)| *found == byte(at)));
        };
        tokio::join!(write, read);
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_stay_complete_and_in_order_over_many_connections() {
        let (mut a, mut b) = ends(64);
        let mut renewed = 0;
        let renew = async {
            loop {
                while !(a.renewal.is_settled() && b.renewal.is_settled()) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                // One end gets its connection well before the other.
                assert!(a.renewal.expect() && b.renewal.expect());
                let (left, right) = duplex(64);
                assert!(a.renewal.arrive(Box::new(left)));
                tokio::time::sleep(Duration::from_millis(3)).await;
                assert!(b.renewal.arrive(Box::new(right)));
                renewed += 1;
            }
        };
        let count = 1 << 20;
        let exchanged =
            async { tokio::join!(exchange(&mut a.stream, count), exchange(&mut b.stream, count)) };
        let all = async {
            tokio::select! {
                _ = exchanged => {}
                () = renew => {}
            }
        };
        timeout(Duration::from_secs(3600), all).await.expect("the exchange finishes");
        assert!(renewed > 100, "{renewed}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_stream_also_moves_to_the_new_connection() {
        let (mut a, mut b) = ends(64);
        let idle = async {
            let (one, other) = (&mut [0], &mut [0]);
            tokio::join!(a.stream.read(one), b.stream.read(other))
        };
        assert!(timeout(Duration::from_secs(1), idle).await.is_err());
        let (left, right) = duplex(64);
        assert!(a.renewal.expect() && b.renewal.expect());
        assert!(a.renewal.arrive(Box::new(left)) && b.renewal.arrive(Box::new(right)));
        let idle = async {
            let (one, other) = (&mut [0], &mut [0]);
            tokio::join!(a.stream.read(one), b.stream.read(other))
        };
        assert!(timeout(Duration::from_secs(1), idle).await.is_err());
        assert!(a.renewal.is_settled() && b.renewal.is_settled());
    }

    #[tokio::test(start_paused = true)]
    async fn the_stream_ends_with_its_connection_unless_another_one_is_expected() {
        let (mut a, mut b) = ends(64);
        assert!(a.renewal.expect() && !a.renewal.expect());
        b.stream.shutdown().await.unwrap();
        let mut buffer = [0];
        let reading = a.stream.read(&mut buffer);
        tokio::pin!(reading);
        assert!(timeout(Duration::from_secs(1), &mut reading).await.is_err());
        a.renewal.withdraw();
        assert_eq!(reading.await.unwrap(), 0);
        assert!(!a.renewal.arrive(Box::new(duplex(1).0)), "no connection is expected any more");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_expects_no_connection_after_its_handle_is_dropped() {
        let (mut a, mut b) = ends(64);
        assert!(a.renewal.expect());
        b.stream.shutdown().await.unwrap();
        drop(a.renewal);
        assert!(matches!(
            timeout(Duration::from_secs(1), a.stream.read(&mut [0])).await,
            Ok(Ok(0))
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn a_halted_stream_transfers_nothing_and_does_not_end() {
        let (mut a, mut b) = ends(64);
        b.stream.write_all(b"unread").await.unwrap();
        a.renewal.halt();
        assert!(!a.renewal.expect());
        let mut buffer = [0; 6];
        assert!(timeout(Duration::from_secs(1), a.stream.read(&mut buffer)).await.is_err());
        assert!(timeout(Duration::from_secs(1), a.stream.write(b"x")).await.is_err());
        assert!(timeout(Duration::from_secs(1), b.stream.read(&mut buffer)).await.is_err());
        drop(a);
        assert_eq!(b.stream.read(&mut buffer).await.unwrap(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_fails_during_the_switch_fails_the_stream() {
        let (mut a, b) = ends(64);
        assert!(a.renewal.expect());
        let (left, right) = duplex(64);
        assert!(a.renewal.arrive(Box::new(left)));
        drop((b, right));
        assert!(a.stream.write_all(b"lost").await.is_err());
    }
}
