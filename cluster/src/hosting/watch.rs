//! The renewal of a running node's credentials from their files.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;

use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::Node;
use crate::hosting::error::HostError;
use crate::hosting::files::CertificateFiles;

/// Passes changed [`CertificateFiles`] to [`Node::rotate`].
///
/// ```no_run
/// use umbel::hosting::{CertificateFiles, CertificateWatch};
/// use umbel::{Node, tokio};
///
/// # async fn start() -> Result<(), Box<dyn std::error::Error>> {
/// let files = CertificateFiles::in_directory("/certs");
/// let node = Node::builder().credentials(files.load()?).listen("10.0.0.1:7401").start().await?;
/// tokio::spawn(CertificateWatch::new(&node, files).run());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct CertificateWatch {
    node: Node,
    files: CertificateFiles,
    read_at: Instant,
    /// The error of the last read.
    last_error: Option<String>,
}

/// The outcome of [`CertificateWatch::reread`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Reread {
    /// Whether the node has new credentials. After an error it keeps the previous ones.
    pub changed: Result<bool, HostError>,
    /// False if the outcome only repeats the previous one, so that it needs no report.
    pub is_news: bool,
}

impl CertificateWatch {
    /// Creates a watch for a node that was started from these files.
    #[must_use]
    pub fn new(node: &Node, files: CertificateFiles) -> Self {
        Self { node: node.clone(), files, read_at: Instant::now(), last_error: None }
    }

    /// Reads the files at their interval until the node stops. Logs each change, and each error once.
    pub async fn run(self) {
        let system = self.node.system().clone();
        let renewal = Renewal { watch: self, request: Arc::default() };
        tokio::select! {
            () = system.stopped() => {}
            never = renewal.follow() => match never {},
        }
    }

    /// Waits until the interval since the last read has passed. This method is cancel safe.
    pub async fn due(&self) {
        if self.files.interval.is_zero() {
            return pending().await;
        }
        sleep(self.files.interval.saturating_sub(self.read_at.elapsed())).await;
    }

    /// Reads the files now, and applies any changes.
    pub async fn reread(&mut self) -> Reread {
        let changed = self.rotate().await;
        self.read_at = Instant::now();
        let error = changed.as_ref().err().map(ToString::to_string);
        let is_news = matches!(changed, Ok(true)) || error != self.last_error;
        self.last_error = error;
        Reread { changed, is_news }
    }

    /// Replaces the files for all later reads.
    pub fn set_files(&mut self, files: CertificateFiles) {
        self.files = files;
    }

    async fn rotate(&mut self) -> Result<bool, HostError> {
        // A volume that hangs must not hold a thread of the node.
        let mut files = self.files.clone();
        let loading = spawn_blocking(move || {
            files.look_for_lists();
            files.load().map(|credentials| (credentials, files))
        });
        let (credentials, files) = loading.await.map_err(|_| HostError::Stopped)??;
        self.files = files;
        if self.node.credentials().is_some_and(|used| used == credentials) {
            return Ok(false);
        }
        self.node.rotate(credentials).await?;
        Ok(true)
    }
}

/// A watch that also reads its files on request, which a process makes at SIGHUP.
pub struct Renewal {
    /// The watch.
    pub watch: CertificateWatch,
    pub(crate) request: Arc<Notify>,
}

impl Renewal {
    /// Waits until the files should be read. Returns whether a request is the reason.
    pub async fn due(&self) -> bool {
        tokio::select! {
            () = self.request.notified() => true,
            () = self.watch.due() => false,
        }
    }

    /// Reads the files whenever they are due, and logs the outcomes.
    pub(crate) async fn follow(mut self) -> Infallible {
        loop {
            let is_asked = self.due().await;
            let Reread { changed, is_news } = self.watch.reread().await;
            match changed {
                _ if !is_news && !is_asked => {}
                Ok(true) => tracing::info!(target: "umbel", "certificates replaced"),
                Ok(false) => tracing::info!(target: "umbel", "certificates unchanged"),
                Err(why) => tracing::warn!(target: "umbel", %why, "certificates not replaced"),
            }
        }
    }
}
