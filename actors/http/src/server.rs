use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::Request;
use axum::response::IntoResponse;
use axum::routing::Route;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use thiserror::Error;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::unconstrained;
use tokio::time::{sleep, timeout};
use tower::{Layer, Service};
use umbel_derive::DebugAsDisplay;

use crate::connection::{ServerContext, Stage};
use crate::dispatch::{AskReadiness, Dispatch, Layers};
use crate::listen::listen;
use crate::metrics::{Metrics, keep_up};
use crate::options::HttpOptions;
use crate::origin::Origins;
use crate::readers::{READERS_MAX, Readers};
use crate::readiness::Readiness;
use crate::routes::Routes;
use crate::slots::{Slot, Slots};

/// Pause after a connection could not be accepted, for example because the process has
/// no free file descriptor.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Maximum time that a shutdown waits for closed connections to end. Handlers that run for longer
/// count as blocked.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// An HTTP server for [`Routes`], which can change while it runs. Dropping it closes all
/// connections at once; [`HttpServer::shutdown`] lets requests complete first.
///
/// It serves HTTP/1.1 and, to clients that begin with it (prior knowledge), HTTP/2 on the same port.
///
/// The server itself handles `/healthz` (200 while the process runs), `/readyz` (200, or 503 with
/// the parts that are not ready) and `/metrics` (in Prometheus' text format). Errors are sent as a
/// [`Problem`](crate::Problem). It does not support TLS: put it behind a proxy that does if other
/// machines connect to it.
#[derive(Debug)]
pub struct HttpServer {
    addresses: Vec<SocketAddr>,
    stage: watch::Sender<Stage>,
    context: Arc<ServerContext>,
}

/// Configures and starts an [`HttpServer`].
#[must_use = "nothing listens before `start`"]
pub struct HttpServerBuilder {
    routes: Routes,
    addresses: Vec<String>,
    ready: Option<AskReadiness>,
    metrics: Option<Metrics>,
    options: HttpOptions,
    readers: usize,
    origins: Vec<String>,
    layers: Layers,
}

/// Error returned when a server cannot be started. It listens at no address.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StartError {
    /// No address was given.
    #[error("the server has no address: set one, such as 127.0.0.1:8080")]
    NoAddress,
    /// An address cannot be bound.
    #[error("the server cannot listen at {address:?}: {why}")]
    Listen {
        /// The address.
        address: String,
        /// The reason.
        #[source]
        why: io::Error,
    },
    /// An entry of the [origins](HttpServerBuilder::origins) could match no page.
    #[error(
        "{origin:?} in `http.origins` is not the origin of a page: write only its scheme, its whole host in ASCII \
         and its port, as in https://app.example.com or http://localhost:3000"
    )]
    #[non_exhaustive]
    Origin {
        /// The entry.
        origin: String,
    },
}

impl HttpServerBuilder {
    /// Adds an address to listen at: `127.0.0.1:8080`, `[::1]:8080` or `localhost:8080`. Port 0
    /// selects a free port.
    ///
    /// `:8080` and `8080` listen at all interfaces, so other machines can reach the server. If a
    /// name has several addresses, as `localhost` often does, the server listens at all of them,
    /// with the same port.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.addresses.push(address.into());
        self
    }

    /// Sets the readiness check, which is called for each request to `/readyz`. A check that takes
    /// longer than 5 s counts as not ready. Without a check the process is ready as soon as the
    /// server listens.
    pub fn ready<F, R>(mut self, ready: F) -> Self
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Readiness> + Send + 'static,
    {
        self.ready = Some(Arc::new(move || ready().boxed()));
        self
    }

    /// Sets the metrics to serve at `/metrics`. By default there are none.
    pub fn metrics(mut self, metrics: impl Into<Metrics>) -> Self {
        self.metrics = Some(metrics.into());
        self
    }

    /// Sets limits and timeouts other than the default ones.
    pub fn options(mut self, options: HttpOptions) -> Self {
        self.options = options;
        self
    }

    /// Sets the maximum number of clients that read [`sse`](crate::sse) or
    /// [`websocket`](crate::websocket) by a GET. Further ones are asked to try later. Default: 16,384.
    ///
    /// The first reader raises the process's soft limit of file descriptors as needed. If the hard
    /// limit is too low, readers get three quarters of it.
    pub fn readers(mut self, max: usize) -> Self {
        self.readers = max.max(1);
        self
    }

    /// Sets the foreign origins whose pages may open WebSockets, such as `https://app.example.com`.
    /// Default: none. `*` allows all, which is safe only if neither a cookie nor the client's
    /// network grants the access. Any other entry that is not an origin fails the start.
    ///
    /// An origin is foreign if it matches neither `Host` nor `X-Forwarded-Host`. Each upgrade from an
    /// unlisted one gets status 403 before its handler runs, also for axum's own sockets.
    /// The list does not apply to other requests, for which browsers use CORS.
    pub fn origins(mut self, origins: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.origins = origins.into_iter().map(Into::into).collect();
        self
    }

    /// Adds a tower layer around all routes, and around the errors of the server itself.
    ///
    /// Unlike a router's layer, it sees the 504 of a deadline, the 500 of a panic, the 404 of an unknown
    /// path and each refusal. Errors in plain text have already become [problems](crate::Problem).
    /// `/healthz`, `/readyz` and `/metrics` pass no layer, so a login does not lock out probes.
    ///
    /// Each call wraps the earlier ones. Add CORS last, so that it answers preflight requests before a
    /// login refuses them. The server has already chosen the router, by the original path.
    /// The layer must pass on the extensions of requests and responses, which feeds and upgrades need.
    ///
    /// If the layer panics, the next one sees status 500. The first layer has 1 s more than the
    /// request's [deadline](HttpOptions::deadline), and each further one another second. The next
    /// one then sees status 504.
    ///
    /// ```
    /// use umbel::http::axum::{middleware::map_response, response::Response};
    /// use umbel::http::{HttpServer, Routes};
    ///
    /// let cors = map_response(async |response: Response| {
    ///     ([("access-control-allow-origin", "https://app.example.com")], response)
    /// });
    /// let server = HttpServer::builder(Routes::new()).layer(cors);
    /// ```
    pub fn layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<Route> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<Infallible> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        self.layers.add(|router| router.layer(layer));
        self
    }

    /// Starts the server. Clients can connect as soon as this returns.
    ///
    /// # Errors
    /// Returns an error if there is no address, if one of them cannot be bound, or if an origin is invalid.
    pub async fn start(self) -> Result<HttpServer, StartError> {
        self.starting().await
    }

    /// Returns the start in a box, so that it is compiled here and not in each program that awaits it.
    fn starting(self) -> BoxFuture<'static, Result<HttpServer, StartError>> {
        Box::pin(async move {
            if self.addresses.is_empty() {
                return Err(StartError::NoAddress);
            }
            let origins = Origins::new(&self.origins)?;
            let (mut listeners, mut addresses) = (Vec::new(), Vec::new());
            for address in self.addresses {
                let refused = |why| StartError::Listen { address: address.clone(), why };
                for listener in listen(&address).await.map_err(refused)? {
                    addresses.push(listener.local_addr().map_err(refused)?);
                    listeners.push(listener);
                }
            }
            let options = self.options.sane();
            let (stage, watching) = watch::channel(Stage::Serving);
            if let Some(metrics) = self.metrics.clone() {
                tokio::spawn(run_upkeep(metrics, watching.clone()));
            }
            let dispatch = Dispatch {
                routes: self.routes,
                ready: self.ready,
                metrics: self.metrics,
                deadline: options.deadline,
                readers: Readers::new(self.readers, options.clone()),
                origins,
                layers: self.layers,
                is_shutting_down: AtomicBool::new(false),
            };
            let context = Arc::new(ServerContext {
                dispatch: Arc::new(dispatch),
                slots: Slots::new(options.connections),
                options,
                interrupted: AtomicUsize::new(0),
                running: AtomicUsize::new(0),
            });
            for listener in listeners {
                let acceptor =
                    Acceptor { listener, context: context.clone(), stage: watching.clone() };
                tokio::spawn(acceptor.run());
            }
            tracing::info!(?addresses, "http server started");
            Ok(HttpServer { addresses, stage, context })
        })
    }
}

impl std::fmt::Debug for HttpServerBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut debug = f.debug_struct("HttpServerBuilder");
        debug.field("routes", &self.routes).field("addresses", &self.addresses);
        debug.field("options", &self.options).finish_non_exhaustive()
    }
}

impl HttpServer {
    /// Returns a builder for a server that uses `routes`.
    pub fn builder(routes: Routes) -> HttpServerBuilder {
        let (addresses, options) = (Vec::new(), HttpOptions::default());
        HttpServerBuilder {
            routes,
            addresses,
            ready: None,
            metrics: None,
            options,
            readers: READERS_MAX,
            origins: Vec::new(),
            layers: Layers::default(),
        }
    }

    /// Returns each address that the server listens at, in the order in which they were added. A
    /// name may have several.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the number of clients that [read feeds](HttpServerBuilder::readers).
    #[must_use]
    pub fn readers(&self) -> usize {
        self.context.dispatch.readers.count()
    }

    /// Returns the number of open connections, without those that belong to a reader or are over the limit.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.context.slots.count()
    }

    /// Makes `/readyz` respond with status 503 from now on. Requests are still served, and each
    /// connection with HTTP/1 is closed after its next response. The shutdown then waits half a second
    /// for a last request on each idle connection.
    ///
    /// Behind a load balancer, call this some seconds before [`shutdown`](Self::shutdown); 5 s are
    /// usually enough. Otherwise requests fail that the load balancer sends before it notices the
    /// shutdown. Kubernetes, for example, removes a pod from its Services only while the pod is
    /// already being stopped.
    pub fn announce_shutdown(&self) {
        self.context.dispatch.is_shutting_down.store(true, Ordering::Relaxed);
    }

    /// Stops accepting connections, waits up to `within` for requests in progress, and closes the
    /// remaining connections.
    ///
    /// Returns the number of requests that were interrupted. This includes handlers that block
    /// their thread, which cannot be stopped.
    ///
    /// The feeds of [`sse`](crate::sse) and [`websocket`](crate::websocket) end at once. Other
    /// upgraded connections are not closed: their handlers have to end them.
    pub async fn shutdown(self, within: Duration) -> usize {
        self.drain(within).await
    }

    /// Shuts the server down. This method may be cancelled, and called again.
    #[doc(hidden)]
    pub async fn drain(&self, within: Duration) -> usize {
        self.stage.send_modify(|stage| *stage = Stage::Draining.max(*stage));
        if within.is_zero() || timeout(within, self.stage.closed()).await.is_err() {
            // Each remaining connection sees this stage, and is dropped with its handler.
            self.stage.send_replace(Stage::Closing);
        }
        let is_blocked = timeout(CLOSE_TIMEOUT, self.stage.closed()).await.is_err();
        let blocked = if is_blocked { self.context.running.load(Ordering::SeqCst) } else { 0 };
        let interrupted = self.context.interrupted.load(Ordering::SeqCst) + blocked;
        tracing::info!(addresses = ?self.addresses, cut = interrupted, "http server stopped");
        interrupted
    }
}

/// Accepts the connections of one listener.
struct Acceptor {
    listener: TcpListener,
    context: Arc<ServerContext>,
    stage: watch::Receiver<Stage>,
}

impl Acceptor {
    async fn run(self) {
        let mut stage = self.stage.clone();
        tokio::select! {
            biased;
            _ = stage.wait_for(|stage| *stage != Stage::Serving) => {}
            () = self.accept() => {}
        }
        if *stage.borrow() == Stage::Draining {
            // Closing the listener resets the connections in its backlog, so serve those first.
            unconstrained(self.accept()).now_or_never();
        }
    }

    async fn accept(&self) {
        let mut has_failed = false;
        loop {
            let (stream, peer) = match self.listener.accept().await {
                Ok(accepted) => accepted,
                // The client closed the connection; this is no problem of the server.
                Err(why) if why.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(why) => {
                    if !has_failed {
                        tracing::warn!(%why, "failed to accept a connection; retrying");
                    }
                    has_failed = true;
                    sleep(ACCEPT_RETRY).await;
                    continue;
                }
            };
            has_failed = false;
            // If one socket accepts both IPv6 and IPv4, it reports IPv4 clients with mapped
            // addresses.
            let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
            let slot = self.context.slots.take().await;
            self.serve(stream, peer, slot);
        }
    }

    fn serve(&self, stream: TcpStream, peer: SocketAddr, slot: Slot) {
        if let Err(why) = stream.set_nodelay(true) {
            tracing::debug!(%peer, %why, "failed to set TCP_NODELAY; responses may be delayed");
        }
        // Linux would queue megabytes, and report room only when a third of them is read. A slow
        // client would then look like one that has stopped.
        #[cfg(target_os = "linux")]
        if let Err(why) = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(64 << 10) {
            tracing::debug!(%peer, %why, "failed to set TCP_NOTSENT_LOWAT; slow clients may be cut");
        }
        let context = self.context.clone();
        tokio::spawn(context.serve(stream, peer, self.stage.clone(), slot));
    }
}

async fn run_upkeep(metrics: Metrics, mut stage: watch::Receiver<Stage>) {
    tokio::select! {
        biased;
        _ = stage.wait_for(|stage| *stage != Stage::Serving) => {}
        never = keep_up(&metrics) => match never {},
    }
}
