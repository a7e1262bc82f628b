//! A node together with all that its process needs.

use std::fmt;
use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::task;
use umbel_actors::ShutdownReport;

use crate::hosting::error::HostError;
use crate::hosting::files::CertificateFiles;
use crate::hosting::probes::Probes;
use crate::hosting::process::{Cause, Process};
use crate::hosting::server::Server;
use crate::hosting::watch::Renewal;
use crate::{Node, NodeBuilder};

/// Default time to leave. It fits into the 30 s that Kubernetes gives a pod by default.
const LEAVE_WITHIN: Duration = Duration::from_secs(20);

/// A running node with its [`Probes`], its [`CertificateWatch`](crate::hosting::CertificateWatch) and the signals of its process.
///
/// From its start on, the host makes the node leave at SIGTERM or Ctrl-C. SIGHUP reads the
/// certificates again, or makes a node without such files leave. Dropping the host ends these
/// services, but not the node.
#[derive(Debug)]
#[must_use = "the node becomes ready only in `run`"]
pub struct Host {
    node: Node,
    probes: Arc<Probes>,
    server: Arc<Server>,
    task: AbortOnDropHandle<Result<ShutdownReport, HostError>>,
}

/// The configuration of a [`Host`].
#[must_use = "a builder does nothing until `start`"]
pub struct HostBuilder {
    pub(crate) node: NodeBuilder,
    pub(crate) files: Option<CertificateFiles>,
    pub(crate) probes: Option<String>,
    pub(crate) render: Option<Box<dyn Fn() -> String + Send + Sync>>,
    pub(crate) leave_within: Duration,
}

impl Host {
    /// Returns a builder for the host of this node.
    pub fn builder(node: NodeBuilder) -> HostBuilder {
        HostBuilder { node, files: None, probes: None, render: None, leave_within: LEAVE_WITHIN }
    }

    /// Returns the node.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the address of the probes, with the actual port.
    #[must_use]
    pub fn probes_address(&self) -> Option<SocketAddr> {
        self.probes.address()
    }

    /// Lets the node become ready, and waits until it has left. Call it when the program has started
    /// its ownership and its actors.
    ///
    /// The node leaves at a signal, or by `umbel leave`. A runtime of modules on the node finishes its work first.
    /// A program with a server of its own calls [`Host::serve`] instead.
    ///
    /// # Errors
    /// Returns [`HostError::Interrupted`] at a second signal, [`HostError::Refused`] if the node has another
    /// database than its cluster, and [`HostError::Stopped`] if it stops for another reason. The program
    /// should then exit with a failure.
    pub async fn run(self) -> Result<ShutdownReport, HostError> {
        self.server.is_running.send_replace(Some(false));
        self.until_left().await
    }

    /// Runs like [`Host::run`], together with the program's own server, which should end at [`Host::stopping`].
    ///
    /// The node leaves only after the server has ended, so running requests can still call all actors. The
    /// server has 70 % of the time to leave. The report names it if it takes longer, or returns an error.
    /// Such an error also makes the node leave.
    ///
    /// # Errors
    /// Returns the errors of [`Host::run`].
    pub async fn serve<T, E: fmt::Display>(
        self,
        server: impl IntoFuture<Output = Result<T, E>>,
    ) -> Result<ShutdownReport, HostError> {
        let (state, mut failure) = (self.server.clone(), None);
        state.is_running.send_replace(Some(true));
        let serving = async {
            failure = server.await.err().map(|why| format!("the program's server ({why})"));
            state.is_running.send_replace(Some(false));
            if failure.is_some() {
                state.failed.notify_one();
            }
            pending().await
        };
        let mut report: ShutdownReport = tokio::select! {
            biased;
            never = serving => never,
            report = self.until_left() => report?,
        };
        report.failed.extend(failure);
        Ok(report)
    }

    /// Waits until servers should take no more requests. It suits axum's `with_graceful_shutdown`.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut should_stop = self.server.should_stop.subscribe();
        async move { drop(should_stop.wait_for(|it| *it).await) }
    }

    async fn until_left(self) -> Result<ShutdownReport, HostError> {
        tokio::select! {
            biased;
            ended = self.task => ended.unwrap_or(Err(HostError::Stopped)),
            never = self.probes.follow(&self.node) => match never {},
        }
    }
}

impl HostBuilder {
    /// Sets the files of the node's credentials, which the host reads again while it runs.
    pub fn certificates(self, files: CertificateFiles) -> Self {
        Self { files: Some(files), ..self }
    }

    /// Sets the `host:port` for `/healthz`, `/readyz` and `/metrics`. They have no authentication.
    /// Default: none, so the host serves no HTTP and records no metrics.
    pub fn probes(self, address: impl Into<String>) -> Self {
        Self { probes: Some(address.into()), ..self }
    }

    /// Sets the source of `/metrics` in a process that has its own recorder: see
    /// [`Probes::with_metrics`]. By default the host installs a recorder.
    pub fn metrics(self, render: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self { render: Some(Box::new(render)), ..self }
    }

    /// Sets the deadline of [`Node::leave`] after a signal. It must end before the supervisor kills
    /// the process. Default: 20 s.
    pub fn leave_within(self, leave_within: Duration) -> Self {
        Self { leave_within, ..self }
    }

    /// Starts the probes and the node. `/healthz` answers from now on.
    ///
    /// # Errors
    /// Returns a [`HostError`] if the certificates cannot be used, or if a part fails to start.
    pub async fn start(self) -> Result<Host, HostError> {
        self.starting().await
    }

    /// Returns the start in a box, so that it is compiled here and not in each program that awaits it.
    fn starting(mut self) -> BoxFuture<'static, Result<Host, HostError>> {
        Box::pin(async move {
            if let Some(files) = &self.files {
                self.node = self.node.credentials(files.load()?);
            }
            let (process, renewal) = Process::start(self).await?;
            let node = process.node.clone();
            let probes = process.probes.clone();
            node.system().usual_deadline().get_or_init(|| process.leave_within);
            let server = Arc::new(Server::default());
            node.system().add_staged(Arc::<Server>::downgrade(&server));
            let task = task::spawn(Box::pin(run_process(process, renewal, server.clone())));
            Ok(Host { node, probes, server, task: AbortOnDropHandle::new(task) })
        })
    }
}

/// Runs the process until its node has left. It runs in the background, also while the program starts.
async fn run_process(
    mut process: Process,
    renewal: Option<Renewal>,
    server: Arc<Server>,
) -> Result<ShutdownReport, HostError> {
    let node = process.node.clone();
    let work = async {
        tokio::select! {
            () = server.failed.notified() => None,
            why = crate::owner::refusal(&node) => Some(HostError::Refused(why)),
            Some(never) = OptionFuture::from(renewal.map(Renewal::follow)) => match never {},
        }
    };
    match process.run(work).await {
        cause @ Cause::Signal(signal) => {
            tracing::info!(target: "umbel", %signal, "leaving the cluster");
            process.leave(&cause).await.map_err(HostError::Interrupted)
        }
        Cause::Failed(error) => {
            let report = node.leave(process.leave_within).await;
            error.map_or(Ok(report), Err)
        }
        Cause::Operator => Ok(process.node.system().final_report().await),
        Cause::Stopped => Err(HostError::Stopped),
    }
}

impl fmt::Debug for HostBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostBuilder")
            .field("node", &self.node)
            .field("files", &self.files)
            .field("probes", &self.probes)
            .field("leave_within", &self.leave_within)
            .finish_non_exhaustive()
    }
}
