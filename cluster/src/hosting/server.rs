//! The program's own server, as a stage in the end of its process.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};
use umbel_actors::__private::stages::{Deadline, Stage, Staged};

/// The time for which an end waits for `Host::serve`. A spawned server takes requests before that call.
const SERVE_WITHIN: Duration = Duration::from_millis(500);

/// The state of the server for which a host waits.
#[derive(Debug, Default)]
pub(crate) struct Server {
    /// `None` until the program has called `Host::run` or `Host::serve`.
    pub(crate) is_running: watch::Sender<Option<bool>>,
    pub(crate) should_stop: watch::Sender<bool>,
    pub(crate) failed: Notify,
}

impl Staged for Server {
    fn stages(&self) -> &'static [Stage] {
        &[Stage::Requests]
    }

    fn stop(self: Arc<Self>, _: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async move {
            self.should_stop.send_replace(true);
            let mut is_running = self.is_running.subscribe();
            let soon = Instant::now() + SERVE_WITHIN.min(deadline.left() / 10);
            let _ = timeout_at(soon, is_running.wait_for(Option::is_some)).await;
            match timeout_at(deadline.work, is_running.wait_for(|it| *it != Some(true))).await {
                Ok(_) => Vec::new(),
                Err(_) => vec!["the program's server (it did not finish in time)".to_owned()],
            }
        })
    }
}
