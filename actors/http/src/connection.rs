//! One client's connection, and the choice of its protocol.

mod detached;
mod http1;
mod http2;
mod paced_body;
mod responder;
mod upgrade;

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

pub use self::responder::CancelAtHangUp;
pub use self::upgrade::UpgradeEnd;
use crate::dispatch::Dispatch;
use crate::options::HttpOptions;
use crate::phase::Phases;
use crate::slots::{Slot, Slots};
use crate::socket::{Socket, SocketControl};
use crate::stream::Stream;

/// The state of a server on its way to being shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// The server accepts connections.
    Serving,
    /// The server accepts no more connections, and completes the requests in progress.
    Draining,
    /// The remaining connections are closed.
    Closing,
}

/// Time that a shutdown waits for a request on a connection that has none in progress.
const GRACE: Duration = Duration::from_millis(500);

/// Maximum time that a connection over the limit has to send its request and to read the refusal.
const REFUSE_WITHIN: Duration = Duration::from_secs(2);

/// Maximum number of requests in progress on one connection.
const REQUESTS_MAX: u32 = 200;

/// The first bytes of a client that uses HTTP/2.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The first bytes of a liveness probe.
const PROBE: &[u8] = b"GET /healthz ";

type Io = Stream<Socket>;

/// The state that all connections of a server share.
#[derive(Debug)]
pub(crate) struct ServerContext {
    pub(crate) dispatch: Arc<Dispatch>,
    pub(crate) slots: Slots,
    pub(crate) options: HttpOptions,
    /// Number of requests that a shutdown has cut off.
    pub(crate) interrupted: AtomicUsize,
    /// Number of connections, and of writes without a client, that a shutdown still waits for.
    pub(crate) running: AtomicUsize,
}

impl ServerContext {
    /// Serves one client until the connection is closed.
    pub(crate) async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        peer: SocketAddr,
        mut stage: watch::Receiver<Stage>,
        mut slot: Slot,
    ) {
        if slot.is_over_limit {
            let cannot_wait = async {
                tokio::select! {
                    _ = stage.wait_for(|now| *now >= Stage::Draining) => {}
                    () = until_probed(&stream) => {}
                }
            };
            slot = self.slots.wait_for_room(slot, cannot_wait).await;
        }
        let Slot { permit, is_over_limit } = slot;
        let phases = Arc::new(Phases::default());
        let (socket, control) = Socket::new(stream);
        let io = Stream::new(socket, phases.clone(), &self.options, permit);
        self.running.fetch_add(1, Ordering::SeqCst);
        let connection =
            Connection { server: self, peer, is_over_limit, phases, socket: control, stage };
        if is_over_limit {
            let _ = timeout(REFUSE_WITHIN, connection.serve(io)).await;
        } else {
            connection.serve(io).await;
        }
    }
}

/// Waits until the first bytes of a connection show a liveness probe, and for ever if they do not. A probe may time out
/// before a slot is free.
async fn until_probed(stream: &TcpStream) {
    let mut first = [0; PROBE.len()];
    if stream.peek(&mut first).await.is_err() || first != PROBE {
        pending().await
    }
}

/// An open connection. A shutdown waits until it is dropped.
struct Connection {
    server: Arc<ServerContext>,
    peer: SocketAddr,
    /// True if no slot became free, so that no request reaches a handler.
    is_over_limit: bool,
    phases: Arc<Phases>,
    socket: Arc<SocketControl>,
    stage: watch::Receiver<Stage>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server.running.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Connection {
    async fn serve(&self, mut io: Io) {
        let grace = async {
            self.until(Stage::Draining).await;
            let _ = timeout(GRACE, self.until(Stage::Closing)).await;
        };
        let is_http2 = tokio::select! {
            biased;
            is_http2 = self.has_preface(&mut io) => is_http2,
            () = grace => return,
        };
        match is_http2 {
            Ok(true) => Box::pin(self.serve_http2(io)).await,
            Ok(false) => self.serve_http1(io).await,
            Err(why) => tracing::debug!(peer = %self.peer, %why, "connection failed"),
        }
    }

    /// Returns whether the input begins with the preface of HTTP/2, and leaves it unread.
    async fn has_preface(&self, io: &mut Io) -> io::Result<bool> {
        let mut first = [0; PREFACE.len()];
        let mut length = 0;
        while length < PREFACE.len() && PREFACE.starts_with(&first[..length]) {
            match io.read(&mut first[length..]).await? {
                0 => break,
                read => length += read,
            }
        }
        self.socket.put_back(&first[..length]);
        Ok(first == PREFACE)
    }

    /// Waits until the server has reached a stage, or was dropped.
    async fn until(&self, stage: Stage) {
        let _ = self.stage.clone().wait_for(|now| *now >= stage).await;
    }

    /// Returns a future that resolves when the server begins to shut down.
    fn draining(&self) -> impl Future<Output = ()> + use<> {
        let mut stage = self.stage.clone();
        async move {
            let _ = stage.wait_for(|now| *now >= Stage::Draining).await;
        }
    }

    fn count_interrupted(&self, requests: usize) {
        self.server.interrupted.fetch_add(requests, Ordering::SeqCst);
    }

    fn log_outcome(&self, outcome: hyper::Result<()>) {
        if let Err(why) = outcome {
            let cause = std::error::Error::source(&why);
            tracing::debug!(peer = %self.peer, %why, cause, "connection failed");
        }
    }
}
