use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::ConnectInfo;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::sleep;

use crate::dispatch::Dispatch;
use crate::options::HttpOptions;
use crate::phase::Phases;
use crate::request_body::{RequestBody, is_json};
use crate::stream::Stream;
use crate::tracker::TrackedBody;

/// The state of a server on its way to being shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// The state that all connections of a server share.
#[derive(Debug)]
pub(crate) struct ServerContext {
    pub(crate) dispatch: Dispatch,
    pub(crate) options: HttpOptions,
    /// Number of connections that were closed with a request in progress.
    pub(crate) interrupted: AtomicUsize,
}

impl ServerContext {
    /// Serves one client until the connection is closed.
    pub(crate) async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        peer: SocketAddr,
        mut stage: watch::Receiver<Stage>,
        permit: OwnedSemaphorePermit,
    ) {
        let phases = Arc::new(Phases::default());
        let io = Stream::new(stream, phases.clone(), &self.options, permit);
        let service = service_fn(|request| {
            let (context, phases) = (self.clone(), phases.clone());
            async move { Ok::<_, std::convert::Infallible>(context.answer(request, peer, phases).await) }
        });
        let connection = http1::Builder::new()
            .max_header_size(self.options.head_bytes_max)
            .max_buf_size(self.options.head_bytes_max)
            // `Stream` has its own timeouts. They distinguish slow headers from an idle client.
            .header_read_timeout(None)
            .serve_connection(TokioIo::new(io), service)
            .with_upgrades();
        let mut connection = pin!(connection);

        let is_shutting_down = |stage: &Stage| *stage != Stage::Serving;
        tokio::select! {
            biased;
            outcome = connection.as_mut() => return log_outcome(peer, outcome),
            // An error means that the server was dropped.
            changed = stage.wait_for(is_shutting_down) => if changed.is_err() { return },
        }
        connection.as_mut().graceful_shutdown();
        let closing = stage.wait_for(|stage| *stage == Stage::Closing);
        let mut closing = pin!(closing);
        let mut grace = pin!(sleep(GRACE));
        let mut has_grace_ended = false;
        loop {
            tokio::select! {
                biased;
                outcome = connection.as_mut() => return log_outcome(peer, outcome),
                _ = &mut closing => {
                    if phases.now().is_active() {
                        // Count first: dropping `stage` reports that this connection has ended.
                        self.interrupted.fetch_add(1, Ordering::SeqCst);
                    }
                    return;
                }
                () = &mut grace, if !has_grace_ended => {
                    has_grace_ended = true;
                    if !phases.now().is_active() {
                        return;
                    }
                }
            }
        }
    }

    async fn answer(
        &self,
        request: hyper::Request<Incoming>,
        peer: SocketAddr,
        phases: Arc<Phases>,
    ) -> hyper::Response<TrackedBody> {
        let is_json = is_json(request.headers());
        let mut request = request.map(|body| RequestBody::wrap(body, is_json, &phases));
        request.extensions_mut().insert(ConnectInfo(peer));
        self.dispatch.answer(request, phases).await
    }
}

fn log_outcome(peer: SocketAddr, outcome: hyper::Result<()>) {
    if let Err(why) = outcome {
        let cause = std::error::Error::source(&why);
        tracing::debug!(%peer, %why, cause, "connection failed");
    }
}
