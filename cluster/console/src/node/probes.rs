//! The state of a node for its supervisor: HTTP for Kubernetes and Prometheus, datagrams for systemd.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;
use umbel_cluster::Node;

use crate::failure::Failure;
use crate::node::recorder::Recorder;

const INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Probes {
    pub(super) address: Option<String>,
    is_ready: Arc<AtomicBool>,
    server: JoinSet<()>,
}

impl Probes {
    /// Serves the probes and the metrics, if there is an address. Call it before the node starts.
    pub(super) async fn start(listen: Option<&str>) -> Result<Self, Failure> {
        let mut probes = Self::default();
        let Some(listen) = listen else { return Ok(probes) };
        let listener = TcpListener::bind(listen).await.map_err(|why| {
            Failure::new(
                format!("could not listen on {listen}: {why}"),
                "set `observe.listen` to a free host:port",
            )
        })?;
        probes.address = listener.local_addr().ok().map(|address| address.to_string());
        let (recorder, is_ready) = (Recorder::default(), probes.is_ready.clone());
        metrics::set_global_recorder(recorder.clone()).map_err(Failure::unexpected)?;
        probes.server.spawn(umbel_screens::serve_texts(listener, move |path| match path {
            // A restart cures no fault of the cluster, so liveness ignores the cluster.
            "/healthz" => (200, "alive".to_owned()),
            "/readyz" if is_ready.load(Ordering::Relaxed) => (200, "ready".to_owned()),
            "/readyz" => {
                (503, "not linked with any node, or leaving; see `umbel status`".to_owned())
            }
            "/metrics" => (200, recorder.render()),
            _ => (404, "the paths are /healthz, /readyz and /metrics".to_owned()),
        }));
        Ok(probes)
    }

    /// Keeps the readiness current, and feeds the watchdog while the node answers.
    pub(super) async fn follow(&self, node: &Node) -> std::convert::Infallible {
        notify("READY=1");
        loop {
            let linked = node.linked();
            if let Ok(view) = node.peers().await {
                notify("WATCHDOG=1");
                let is_leaving =
                    node.observer().is_some_and(|observer| observer.is_asked_to_leave());
                self.is_ready.store(
                    !is_leaving && (!linked.is_empty() || view.seeds.is_empty()),
                    Ordering::Relaxed,
                );
            }
            let _ = tokio::time::timeout(INTERVAL, node.links_changed(&linked)).await;
        }
    }

    pub(super) fn leaving(&self) {
        self.is_ready.store(false, Ordering::Relaxed);
        notify("STOPPING=1");
    }
}

/// Sends a state to systemd, if that has started this process.
#[cfg(target_os = "linux")]
fn notify(state: &str) {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let Ok(path) = std::env::var("NOTIFY_SOCKET") else { return };
    let send = || {
        let address = path
            .strip_prefix('@')
            .map_or_else(|| SocketAddr::from_pathname(&path), SocketAddr::from_abstract_name)?;
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        socket.send_to_addr(state.as_bytes(), &address)
    };
    if let Err(why) = send() {
        tracing::debug!(target: "umbel", %why, state, "could not notify systemd");
    }
}

#[cfg(not(target_os = "linux"))]
fn notify(_: &str) {}
