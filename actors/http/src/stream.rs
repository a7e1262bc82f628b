use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep};

use crate::options::HttpOptions;
use crate::phase::{Phase, Phases};
use crate::readers::ReaderPermit;

/// Maximum time to read the rest of a refused request body. If the server closed the connection at
/// once, it would be reset, and a client that is still sending would not see the response. Slow
/// clients need that much time; nginx uses the same value.
const LINGER: Duration = Duration::from_secs(30);

/// Maximum number of bytes to read of a refused body.
const LINGER_BYTES_MAX: u64 = 1 << 30;

/// Maximum time without data from such a client.
const LINGER_SILENCE: Duration = Duration::from_secs(5);

/// Maximum time without sending to a client that has closed its writing half. The client may have
/// closed the whole connection, which looks the same until something is sent.
const HALF_CLOSED: Duration = Duration::from_secs(5);

/// A connection with timeouts. Reading fails if the headers take too long or no request arrives.
/// Writing fails if the client stops reading.
pub(crate) struct Stream<S> {
    stream: S,
    phases: Arc<Phases>,
    reading: Timer,
    writing: Timer,
    lingering: Timer,
    silence: Timer,
    half_closed: Timer,
    /// Number of completed writes.
    writes: u64,
    /// Number of bytes that were read of a refused body.
    refused_bytes: u64,
    head_wait: Duration,
    idle: Duration,
    stall: Duration,
    slot: Arc<ConnectionSlot>,
}

/// The slot of an open connection. It is held until the connection is closed, also after an
/// upgrade.
pub(crate) struct ConnectionSlot {
    connection: Mutex<Option<OwnedSemaphorePermit>>,
    reader: OnceLock<Arc<ReaderPermit>>,
}

impl ConnectionSlot {
    fn new(permit: OwnedSemaphorePermit) -> Self {
        metrics::gauge!(CONNECTIONS).increment(1.0);
        Self { connection: Mutex::new(Some(permit)), reader: OnceLock::new() }
    }

    /// Counts the connection as a reader from now on, which makes room for another connection.
    pub(crate) fn exchange(&self, permit: Arc<ReaderPermit>) {
        self.reader.get_or_init(|| permit);
        *self.connection.lock() = None;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        metrics::gauge!(CONNECTIONS).decrement(1.0);
    }
}

const CONNECTIONS: &str = "umbel_http_connections";

/// A timer that restarts when the awaited thing changes.
#[derive(Default)]
struct Timer {
    what: Option<u64>,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl Timer {
    /// Returns ready when `what` has been awaited for `within`.
    fn poll(&mut self, what: u64, within: Duration, context: &mut Context<'_>) -> Poll<()> {
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep(within)));
        if self.what != Some(what) {
            self.what = Some(what);
            sleep.as_mut().reset(Instant::now() + within);
        }
        sleep.as_mut().poll(context)
    }

    fn stop(&mut self) {
        self.what = None;
    }
}

impl<S> Stream<S> {
    pub(crate) fn new(
        stream: S,
        phases: Arc<Phases>,
        options: &HttpOptions,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self {
            stream,
            phases,
            reading: Timer::default(),
            writing: Timer::default(),
            lingering: Timer::default(),
            silence: Timer::default(),
            half_closed: Timer::default(),
            writes: 0,
            refused_bytes: 0,
            head_wait: options.head_wait,
            idle: options.idle,
            stall: options.stall,
            slot: Arc::new(ConnectionSlot::new(permit)),
        }
    }

    pub(crate) fn slot(&self) -> Weak<ConnectionSlot> {
        Arc::downgrade(&self.slot)
    }

    /// Returns the outcome of a write, or an error if the write was pending for too long.
    fn check_write<T>(
        &mut self,
        outcome: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            self.writes += 1;
            self.writing.stop();
            return outcome;
        }
        if self.phases.now() != Phase::Upgraded {
            ready!(self.writing.poll(0, self.stall, context));
            return Poll::Ready(Err(timed_out("the client does not read the response")));
        }
        outcome
    }
}

fn timed_out(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, why)
}

impl<S: AsyncRead + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let polled = Pin::new(&mut this.stream).poll_read(context, buffer);
        if let Poll::Ready(outcome) = polled {
            if buffer.filled().len() > before {
                this.phases.bytes_received();
            } else if outcome.is_ok() && this.phases.now().is_active() && !this.phases.is_unread() {
                // Do not report the end of the input yet: hyper would drop the handler.
                ready!(this.half_closed.poll(this.writes, HALF_CLOSED, context));
            }
            return Poll::Ready(outcome);
        }
        let (within, why) = match this.phases.now() {
            Phase::Head => (this.head_wait, "the request's headers took too long"),
            Phase::Idle => (this.idle, "the connection was idle for too long"),
            // These phases have other timeouts: the handler's deadline includes reading the body,
            // and writes detect a client that does not read.
            Phase::Busy | Phase::Sending | Phase::Upgraded => return Poll::Pending,
        };
        ready!(this.reading.poll(this.phases.word(), within, context));
        Poll::Ready(Err(timed_out(why)))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let outcome = Pin::new(&mut this.stream).poll_write(context, bytes);
        this.check_write(outcome, context)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let outcome = Pin::new(&mut this.stream).poll_write_vectored(context, parts);
        this.check_write(outcome, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper flushes when it has written everything it had.
        let this = self.get_mut();
        let outcome = Pin::new(&mut this.stream).poll_flush(context);
        if matches!(outcome, Poll::Ready(Ok(()))) {
            this.phases.flushed();
            if this.half_closed.what.is_some() && this.phases.now() == Phase::Idle {
                // The response was sent. Wake the task, so that hyper reads the end of the input
                // and closes the connection.
                this.half_closed.stop();
                context.waker().wake_by_ref();
            }
        }
        outcome
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.lingering.what.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(context))?;
        }
        if !this.phases.is_unread() {
            return Poll::Ready(Ok(()));
        }
        loop {
            let has_reached_limit = this.refused_bytes >= LINGER_BYTES_MAX;
            if has_reached_limit || this.lingering.poll(0, LINGER, context).is_ready() {
                return Poll::Ready(Ok(()));
            }
            let mut scratch = [0; 16 << 10];
            let mut refused = ReadBuf::new(&mut scratch);
            if Pin::new(&mut this.stream).poll_read(context, &mut refused)?.is_pending() {
                ready!(this.silence.poll(this.refused_bytes, LINGER_SILENCE, context));
                return Poll::Ready(Ok(()));
            }
            if refused.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            this.refused_bytes += refused.filled().len() as u64;
        }
    }
}

#[cfg(test)]
mod tests;
