//! A TCP connection that supports busy polling.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::Shutdown;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};
use tokio::task::{coop, yield_now};
use tokio::time::Instant;

use super::Descriptor;
use crate::transport::sensor::{Attachment, Sensor};
pub(super) use burst_tracker::BurstTracker;
use busy_poll::BusyPoll;

mod burst_tracker;
mod busy_poll;

/// A TCP connection. A task that reads from it sleeps until the kernel reports new data. If [busy
/// polling is enabled](Self::enable_busy_poll) and faster, the task polls instead, as decided by
/// [`BusyPoll`].
#[derive(Debug)]
pub(super) struct Socket {
    /// It comes before `stream`, so that it is dropped first.
    attachment: Option<Attachment>,
    stream: Stream,
    polling: Option<Polling>,
    /// True while a task waits until the socket can be written to.
    write_waits: bool,
    /// The runtime that has opened the socket, until another one takes it over.
    opened_on: Option<runtime::Id>,
}

#[derive(Debug)]
struct Polling {
    busy_poll: BusyPoll,
    bursts: Arc<BurstTracker>,
}

#[derive(Debug)]
enum Stream {
    /// The socket is registered with tokio, and the kernel reports when it is readable or writable.
    Registered(TcpStream),
    /// The socket is not registered. Its reader polls it, which tokio's own stream cannot do before
    /// the kernel has reported new data. Unregistering also avoids useless wake-ups: otherwise each
    /// arrival would wake another worker, which waits for the kernel's events.
    ///
    /// A reader that finds no data here is woken once to poll again. It must do so, because new
    /// data does not wake it.
    Polled(std::net::TcpStream),
    /// The socket could not be registered or unregistered, for example because this user has
    /// reached the limit of watched descriptors. To its owner, the connection has failed.
    Lost,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, sensor: &Sensor) -> Self {
        let attachment = Some(sensor.attach(Descriptor::of(&stream)));
        Self {
            attachment,
            stream: Stream::Registered(stream),
            polling: None,
            write_waits: false,
            opened_on: current_runtime(),
        }
    }

    /// Enables busy polling when it is faster, except while the node transfers much data. `None`
    /// disables it. Only use this for authenticated peers, because polling occupies a core.
    pub(super) fn enable_busy_poll(&mut self, bursts: Option<Arc<BurstTracker>>) {
        self.polling = bursts.map(|bursts| Polling { busy_poll: BusyPoll::new(), bursts });
    }

    /// Returns whether the reader should poll again at once, after it found no data.
    fn polls_again(&mut self) -> bool {
        let Some(Polling { busy_poll, bursts }) = &mut self.polling else { return false };
        let now = Instant::now();
        // Only the kernel can wake a task that waits to write.
        if self.write_waits || bursts.is_active(now) {
            busy_poll.forget_wait();
            return false;
        }
        busy_poll.idle(now)
    }

    /// Registers or unregisters the socket. A failure closes it, so the sensor must forget it.
    fn change(&mut self, change: fn(&mut Stream) -> io::Result<()>) -> io::Result<()> {
        change(&mut self.stream).inspect_err(|_| self.attachment = None)
    }

    /// Leaves the runtime of the handshake when another one first uses the socket. That one registers it at its
    /// first wait, so the events of a data lane never pass through the control thread.
    fn follow_task(&mut self) -> io::Result<()> {
        let has_moved = |opened_on: &mut _| current_runtime().is_some_and(|it| it != *opened_on);
        if self.opened_on.take_if(has_moved).is_some()
            && matches!(self.stream, Stream::Registered(_))
        {
            self.change(Stream::unregister)?;
        }
        Ok(())
    }

    fn has_read(&mut self, bytes: usize) {
        if let Some(Polling { busy_poll, bursts }) = &mut self.polling {
            busy_poll.busy(Instant::now);
            bursts.record(bytes, Instant::now);
        }
    }

    fn has_written(&self, bytes: usize) {
        if let Some(Polling { bursts, .. }) = &self.polling {
            bursts.record(bytes, Instant::now);
        }
    }

    fn write(
        &mut self,
        cx: &mut Context<'_>,
        registered: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<io::Result<usize>>,
        polled: impl Fn(&std::net::TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        self.follow_task()?;
        while let Stream::Polled(stream) = &self.stream {
            let budget = ready!(coop::poll_proceed(cx));
            match polled(stream) {
                Err(why) if why.kind() == ErrorKind::Interrupted => {}
                Err(why) if why.kind() == ErrorKind::WouldBlock => self.change(Stream::register)?,
                wrote => {
                    budget.made_progress();
                    self.has_written(*wrote.as_ref().unwrap_or(&0));
                    return Poll::Ready(wrote);
                }
            }
        }
        let Stream::Registered(stream) = &mut self.stream else { return Poll::Ready(Err(lost())) };
        let wrote = registered(Pin::new(stream), cx);
        self.write_waits = wrote.is_pending();
        if let Poll::Ready(Ok(bytes)) = wrote {
            self.has_written(bytes);
        }
        wrote
    }
}

impl Stream {
    fn register(&mut self) -> io::Result<()> {
        if let Self::Polled(stream) = std::mem::replace(self, Self::Lost) {
            *self = Self::Registered(TcpStream::from_std(stream)?);
        }
        Ok(())
    }

    fn unregister(&mut self) -> io::Result<()> {
        if let Self::Registered(stream) = std::mem::replace(self, Self::Lost) {
            *self = Self::Polled(stream.into_std()?);
        }
        Ok(())
    }
}

fn current_runtime() -> Option<runtime::Id> {
    Handle::try_current().ok().map(|runtime| runtime.id())
}

fn lost() -> io::Error {
    io::Error::other("cannot register or unregister the socket with the kernel")
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.follow_task()?;
        let before = buffer.filled().len();
        loop {
            match &mut self.stream {
                Stream::Registered(stream) => match Pin::new(stream).poll_read(cx, buffer) {
                    Poll::Ready(read) => {
                        self.has_read(buffer.filled().len() - before);
                        return Poll::Ready(read);
                    }
                    Poll::Pending if self.polls_again() => self.change(Stream::unregister)?,
                    Poll::Pending => return Poll::Pending,
                },
                Stream::Polled(stream) => {
                    let budget = ready!(coop::poll_proceed(cx));
                    match stream.read(buffer.initialize_unfilled()) {
                        Ok(bytes) => {
                            budget.made_progress();
                            self.has_read(bytes);
                            buffer.advance(bytes);
                            return Poll::Ready(Ok(()));
                        }
                        Err(why) if why.kind() == ErrorKind::Interrupted => {}
                        Err(why) if why.kind() != ErrorKind::WouldBlock => {
                            return Poll::Ready(Err(why));
                        }
                        Err(_) if self.polls_again() => {
                            // A polled `yield_now` wakes this task after all other ready tasks have
                            // run.
                            if pin!(yield_now()).poll(cx).is_ready() {
                                cx.waker().wake_by_ref();
                            }
                            return Poll::Pending;
                        }
                        Err(_) => self.change(Stream::register)?,
                    }
                }
                Stream::Lost => return Poll::Ready(Err(lost())),
            }
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(cx, |it, cx| it.poll_write(cx, bytes), |mut it| it.write(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(
            cx,
            |it, cx| it.poll_write_vectored(cx, parts),
            |mut it| it.write_vectored(parts),
        )
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Does nothing, because this type has no buffer.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Registered(stream) => Pin::new(stream).poll_shutdown(cx),
            Stream::Polled(stream) => Poll::Ready(match stream.shutdown(Shutdown::Write) {
                // The other end closed first. Tokio ignores this error too.
                Err(why) if why.kind() == ErrorKind::NotConnected => Ok(()),
                done => done,
            }),
            Stream::Lost => Poll::Ready(Err(lost())),
        }
    }
}

#[cfg(test)]
mod tests;
