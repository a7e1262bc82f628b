//! The end of a runtime: its shutdown, or the failure of its supervisor.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::shared::Shared;
use crate::phase::Phase;
use crate::view::Ended;

/// Maximum time for the last steps of a shutdown, when all modules have been stopped.
const FINAL_STOP_WITHIN: Duration = Duration::from_secs(5);

impl Shared {
    /// Shuts the runtime down by the deadline that [`Runtime::shutdown`](super::Runtime::shutdown)
    /// has set. Returns `false` if something had to be cut off.
    pub(super) async fn shut_down(self: &Arc<Self>) -> bool {
        let mut stopping = self.stopping.subscribe();
        let mut has_finished = true;
        loop {
            let end = stopping.borrow_and_update().unwrap_or_else(Instant::now);
            tokio::select! {
                biased;
                _ = stopping.wait_for(|latest| latest.is_some_and(|latest| latest < end)) => {
                    // The deadline was moved forward, for example by a second signal. Start again
                    // with the new one.
                    has_finished = false;
                }
                have_finished = self.stop_all(end) => {
                    has_finished &= have_finished;
                    break;
                }
            }
        }
        self.table.clear();
        // Stop the admin API last, because the shutdown may have been requested through it.
        #[cfg(feature = "http")]
        self.http.stop_admin(FINAL_STOP_WITHIN).await;
        #[cfg(feature = "database")]
        if self.owns_database
            && let Some(database) = self.resources.database.get()
            && let Err(why) = database.close().await
        {
            tracing::warn!(target: "umbel::module", %why, "failed to close the database cleanly");
        }
        if self.owns_system {
            self.resources.system.shutdown(FINAL_STOP_WITHIN).await;
        }
        has_finished
    }

    /// Stops the HTTP server for the modules' routes, all modules in reverse order of their start,
    /// and their supervisor. Returns `false` if something had to be cut off at `end`. This method
    /// may be called again after it was cancelled.
    async fn stop_all(self: &Arc<Self>, end: Instant) -> bool {
        let now = Instant::now();
        // The last quarter of the time is for the modules' hooks.
        let until = now + 3 * end.saturating_duration_since(now) / 4;
        let mut has_finished = true;
        // Tell all instances now, so that handlers can end responses that would not end by
        // themselves.
        for loaded in self.table.all().iter() {
            loaded.current().context.phases().begin(Phase::Retiring);
        }
        #[cfg(feature = "http")]
        {
            has_finished &= self.http.stop_modules(until).await;
        }
        let names: Vec<_> = self.table.all().iter().map(|loaded| loaded.name.clone()).collect();
        for module in names.iter().rev() {
            let stopped = timeout_at(end, self.stop(module, until)).await;
            has_finished &= stopped.unwrap_or(false);
        }
        self.record_end(Ended::ShutDown);
        let left = end.saturating_duration_since(Instant::now());
        has_finished & self.supervisor.stop_within(left).await.is_clean()
    }

    /// Waits until the runtime's supervisor has ended, and then clears the table of loaded modules.
    pub(super) async fn clean_up_when_stopped(self: Arc<Self>) {
        self.supervisor.ended().await;
        if self.record_end(Ended::Failed) {
            tracing::error!(target: "umbel::module", runtime = %self.name, "the runtime has stopped: its modules failed too often, or its system was shut down");
        }
        // Running changes of the modules notice that the runtime has stopped.
        self.stopping.send_modify(|stopping| {
            stopping.get_or_insert_with(Instant::now);
        });
        let _guard = self.changing.lock().await;
        for loaded in self.table.all().iter() {
            loaded.current().withdraw().await;
            self.unmount(loaded);
        }
        self.table.clear();
    }

    /// Records how the runtime stopped. Returns `false` if that was already recorded.
    fn record_end(&self, how: Ended) -> bool {
        self.ended.send_if_modified(|ended| {
            let is_first = ended.is_none();
            ended.get_or_insert(how);
            is_first
        })
    }
}
