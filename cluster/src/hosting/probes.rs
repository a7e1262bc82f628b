//! The state of a node for its supervisor: HTTP for Kubernetes and Prometheus, datagrams for systemd.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::Node;
use crate::hosting::error::HostError;
use crate::hosting::http::{self, plain};
use crate::hosting::readiness::Readiness;
use crate::hosting::systemd::notify;
use crate::observe::observed::Lateness;
use crate::runtimes::RuntimeThread;

/// Longest time between two checks of the readiness.
const INTERVAL: Duration = Duration::from_millis(500);

/// Interval at which the samples of histograms go into their buckets. They would pile up otherwise.
const UPKEEP: Duration = Duration::from_secs(5);

/// Upper bounds of the buckets of all durations, the same as in `umbel-http`.
const SECONDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// A server for `/healthz`, `/readyz` and `/metrics`. It has a thread of its own, so busy actors do not delay its
/// answers. It stops when it is dropped.
///
/// `/healthz` answers 200 unless the application is [hung](crate::NodeBuilder::hung_after), because a restart
/// cures no fault of the cluster. `/readyz` answers 503 with the reason, except while [`follow`](Self::follow) finds the
/// node ready:
///
/// * A node with an ownership needs a lease. If it votes, it must also have caught up.
/// * Any other node needs a link, unless it has no seed but itself.
///
/// The default value serves nothing, and only notifies systemd.
#[derive(Debug, Default)]
pub struct Probes {
    address: Option<SocketAddr>,
    state: watch::Sender<Readiness>,
    /// The state of the application's runtime, once there is a node.
    lateness: watch::Sender<Option<watch::Receiver<Option<Lateness>>>>,
    tasks: JoinSet<()>,
    _thread: Option<RuntimeThread>,
}

/// A listener, and the thread that will serve it.
struct Bound {
    listener: TcpListener,
    address: SocketAddr,
    thread: Option<RuntimeThread>,
}

impl Probes {
    /// Listens on `address`, and installs a recorder for the metrics of the whole process. Call it
    /// before the node starts, so that the recorder gets all of its metrics.
    ///
    /// # Errors
    /// Returns [`HostError::Listen`] or [`HostError::RecorderTaken`].
    pub async fn listen(address: &str) -> Result<Self, HostError> {
        let bound = bind(address).await?;
        // All simulated processes share one real process, which can have only one recorder.
        if umbel_actors::__private::simulation::is_simulated() {
            return Ok(Self::serve(bound, Arc::new(String::new)));
        }
        let recorder = PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &SECONDS)
            .expect("there are buckets")
            .build_recorder();
        let (rendered, kept) = (recorder.handle(), recorder.handle());
        metrics::set_global_recorder(recorder).map_err(|_| HostError::RecorderTaken)?;
        let mut probes = Self::serve(bound, Arc::new(move || rendered.render()));
        probes.tasks.spawn(async move {
            loop {
                sleep(UPKEEP).await;
                kept.run_upkeep();
            }
        });
        Ok(probes)
    }

    /// Listens on `address` in a process that has its own recorder. `render` returns the metrics in
    /// the text format of Prometheus.
    ///
    /// # Errors
    /// Returns [`HostError::Listen`].
    pub async fn with_metrics(
        address: &str,
        render: impl Fn() -> String + Send + Sync + 'static,
    ) -> Result<Self, HostError> {
        Ok(Self::serve(bind(address).await?, Arc::new(render)))
    }

    fn serve(
        Bound { listener, address, thread }: Bound,
        render: Arc<dyn Fn() -> String + Send + Sync>,
    ) -> Self {
        let runtime = thread.as_ref().map_or_else(Handle::current, |it| it.handle().clone());
        let _entered = runtime.enter();
        let turn = thread.as_ref().map(|_| Arc::new(Mutex::new(())));
        let mut probes = Self { address: Some(address), _thread: thread, ..Self::default() };
        let state = probes.state.subscribe();
        let lateness = probes.lateness.subscribe();
        let is_hung = move || {
            lateness
                .borrow()
                .as_ref()
                .is_some_and(|it| it.borrow().as_ref().is_some_and(|it| it.is_hung))
        };
        let answer = move |path: &str| match path {
            "/healthz" | "/readyz" if is_hung() => {
                plain(503, "the application is hung; see `umbel why runtime_hung`")
            }
            "/healthz" => plain(200, "alive"),
            "/readyz" => match state.borrow().check() {
                Ok(()) => plain(200, "ready"),
                Err(reason) => plain(503, reason),
            },
            _ => plain(404, "the paths are /healthz, /readyz and /metrics"),
        };
        probes.tasks.spawn(http::serve(
            listener,
            Arc::new(move |request| match request.uri().path() {
                "/metrics" => Box::pin(render_metrics(render.clone(), turn.clone())),
                path => Box::pin(ready(answer(path))),
            }),
        ));
        probes
    }

    /// Returns the address of the server, with the actual port.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Keeps the readiness current. Notifies systemd that the process has started, and feeds its
    /// watchdog while the node answers and the application is not hung.
    ///
    /// Call it when the program has started its ownership and its actors. Before that, a voter would
    /// count as ready with a link alone.
    pub async fn follow(&self, node: &Node) -> Infallible {
        self.attach(node);
        notify("READY=1");
        let _feeder =
            AbortOnDropHandle::new(node.runtimes().control.spawn(feed_watchdog(node.clone())));
        loop {
            let linked = node.linked();
            if let Some(readiness) = Readiness::of(node).await {
                self.set(readiness);
            }
            let _ = timeout(INTERVAL, node.links_changed(&linked)).await;
        }
    }

    /// Ends the readiness for good, and notifies systemd. Call it before [`Node::leave`].
    pub fn leaving(&self) {
        self.set(Readiness::Leaving);
        notify("STOPPING=1");
    }

    /// Makes the probes fail while the application of `node` is hung.
    pub(crate) fn attach(&self, node: &Node) {
        self.lateness.send_replace(Some(node.lateness()));
    }

    fn set(&self, next: Readiness) {
        self.state.send_modify(|state| {
            if *state != Readiness::Leaving {
                *state = next;
            }
        });
    }
}

/// Answers `/metrics`. `render` may wait for a lock of the application, so it gets a thread, one call at a time.
/// Tests and simulations have no further threads, and no `turn`.
async fn render_metrics(
    render: Arc<dyn Fn() -> String + Send + Sync>,
    turn: Option<Arc<Mutex<()>>>,
) -> http::Response {
    let respond = move || plain(200, render().trim_end());
    let Some(turn) = turn else { return respond() };
    let turn = turn.lock_owned().await;
    let response = spawn_blocking(move || {
        let _turn = turn;
        respond()
    });
    response
        .await
        .unwrap_or_else(|_| plain(500, "the function that renders the metrics has panicked"))
}

/// Feeds the watchdog of systemd. On the application's runtime, mere load would cause a restart.
async fn feed_watchdog(node: Node) {
    loop {
        if node.peers().await.is_ok() && !node.is_hung() {
            notify("WATCHDOG=1");
        }
        sleep(INTERVAL).await;
    }
}

async fn bind(address: &str) -> Result<Bound, HostError> {
    let failed = |source: io::Error| HostError::Listen { address: address.to_owned(), source };
    let mut listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    let thread =
        RuntimeThread::suits_caller().then(|| RuntimeThread::start("umbel-probes")).flatten();
    if let Some(thread) = &thread {
        let _entered = thread.handle().enter();
        listener = listener.into_std().and_then(TcpListener::from_std).map_err(failed)?;
    }
    Ok(Bound { listener, address: bound, thread })
}
