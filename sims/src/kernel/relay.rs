//! Moves the bytes of a socket between its pair and the world's network, in a task of its process.

use std::collections::VecDeque;
use std::future::pending;
use std::io::{self, Read};
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest, ReadHalf, WriteHalf};
use tokio::net::UnixStream;
use tokio::sync::Notify;

use crate::network::SimStream;
use crate::shared::Shared;

const CHUNK_BYTES: usize = 16 * 1024;

/// The interval in which a socket probes for a lost peer, which it notices at the second probe. It is half of
/// reqwest's keepalive.
const PROBE: Duration = Duration::from_millis(7_500);

/// The world's end of a pair of sockets.
pub(super) struct Relay {
    shared: Arc<Shared>,
    machine: usize,
    far: UnixStream,
    closed: Notify,
    /// A name for the data that the program has received since it last sent some. Its next data is the answer.
    request: Mutex<Option<String>>,
    /// True if the socket has `SO_KEEPALIVE`, or has sent data to a lost peer.
    pub(super) probes: AtomicBool,
    /// True if the program has closed the socket with a reset.
    pub(super) resets: AtomicBool,
    pub(super) error: Mutex<Option<i32>>,
}

impl Relay {
    pub(super) fn new(
        shared: Arc<Shared>,
        machine: usize,
        far: std::os::unix::net::UnixStream,
    ) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            shared,
            machine,
            far: UnixStream::from_std(far)?,
            closed: Notify::new(),
            request: Mutex::default(),
            probes: AtomicBool::new(false),
            resets: AtomicBool::new(false),
            error: Mutex::default(),
        }))
    }

    /// Ends the relay, once it has sent all that the program has written.
    pub(super) fn close(&self) {
        self.shut_down(Shutdown::Both);
        self.closed.notify_one();
    }

    /// Moves connections to the backlog, and makes the listener readable for each.
    pub(super) async fn listen(
        self: Arc<Self>,
        mut incoming: impl Stream<Item = SimStream> + Unpin,
        backlog: Arc<Mutex<VecDeque<SimStream>>>,
    ) -> io::Result<()> {
        while let Some(stream) = incoming.next().await {
            backlog.lock().push_back(stream);
            self.write(&[0]).await?;
        }
        Ok(())
    }

    /// Waits for the other machine. Then removes the filler, which makes the socket writable.
    pub(super) async fn connect(self: Arc<Self>, stream: SimStream, filler: usize) {
        let is_accepted = tokio::select! {
            biased;
            () = self.closed.notified() => return,
            is_accepted = stream.is_accepted() => is_accepted,
        };
        let emptied = (&*SockRef::from(&self.far)).read_exact(&mut vec![0; filler]);
        if is_accepted && emptied.is_ok() {
            self.run(stream, false).await;
        } else {
            self.fail(libc::ECONNREFUSED);
        }
    }

    /// Relays a connection. If it `serves` another machine, its answers can be late or lost.
    pub(super) async fn run(self: Arc<Self>, stream: SimStream, serves: bool) {
        let peer = stream.peer_machine().unwrap_or(self.machine);
        let is_orphaned = stream.is_orphaned();
        let (mut incoming, mut outgoing) = tokio::io::split(stream);
        let is_closed = tokio::select! {
            biased;
            is_closed = self.send(&mut outgoing, peer, serves, &is_orphaned) => is_closed,
            () = self.probe(&is_orphaned) => false,
            () = self.receive(&mut incoming) => false,
        };
        let stream = incoming.unsplit(outgoing);
        if is_closed {
            stream.close();
        } else {
            self.fail(libc::ECONNRESET);
            stream.reset();
        }
    }

    /// Returns `true` when the program has closed the socket, and `false` when it has reset it or an answer is lost.
    async fn send(
        &self,
        stream: &mut WriteHalf<SimStream>,
        peer: usize,
        serves: bool,
        is_orphaned: impl Fn() -> bool,
    ) -> bool {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(count @ 1..) = self.read(&mut chunk).await {
            self.shared.turns().sent(self.machine, peer, &chunk[..count]);
            let request = self.request.lock().take();
            if let Some(request) = request.filter(|_| serves) {
                let Some(delay) = self.shared.turns().answers(self.machine, peer, &request) else {
                    return false;
                };
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
            }
            self.probes.fetch_or(is_orphaned(), Ordering::Relaxed);
            if stream.write_all(&chunk[..count]).await.is_err() {
                // The program's next write fails. Reading on makes room for it.
                self.shut_down(Shutdown::Read);
            }
        }
        if self.resets.load(Ordering::Relaxed)
            && self.shared.fleet().resetting.contains(&self.machine)
        {
            return false;
        }
        let _ = stream.shutdown().await;
        self.closed.notified().await;
        true
    }

    /// Returns when the socket has noticed that its peer is lost.
    async fn probe(&self, is_orphaned: impl Fn() -> bool) {
        let mut unanswered = 0;
        while unanswered < 2 {
            tokio::time::sleep(PROBE).await;
            unanswered += u8::from(self.probes.load(Ordering::Relaxed) && is_orphaned());
        }
    }

    /// Returns only if the connection is reset.
    async fn receive(&self, stream: &mut ReadHalf<SimStream>) {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match stream.read(&mut chunk).await {
                Ok(count @ 1..) => {
                    self.request.lock().get_or_insert_with(|| {
                        self.shared.turns().http_line(&chunk[..count]).unwrap_or("a request".into())
                    });
                    // The data for a closed socket is dropped.
                    let _ = self.write(&chunk[..count]).await;
                }
                Err(why) if why.kind() == io::ErrorKind::ConnectionReset => return,
                Ok(0) | Err(_) => {
                    self.shut_down(Shutdown::Write);
                    return pending().await;
                }
            }
        }
    }

    async fn read(&self, chunk: &mut [u8]) -> io::Result<usize> {
        self.far.async_io(Interest::READABLE, || (&*SockRef::from(&self.far)).read(chunk)).await
    }

    async fn write(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let send = || SockRef::from(&self.far).send_with_flags(bytes, libc::MSG_NOSIGNAL);
            bytes = &bytes[self.far.async_io(Interest::WRITABLE, send).await?..];
        }
        Ok(())
    }

    fn fail(&self, code: i32) {
        *self.error.lock() = Some(code);
        self.shut_down(Shutdown::Both);
    }

    fn shut_down(&self, how: Shutdown) {
        let _ = SockRef::from(&self.far).shutdown(how);
    }
}
