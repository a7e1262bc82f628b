//! The HTTP requests that an instance still has to answer when it stops.

use tokio::time::Instant;
use umbel_http::Retired;

/// The HTTP requests that an instance still has to answer when it stops.
#[derive(Default)]
pub(super) struct PendingRequests {
    pub(super) retired: Vec<Retired>,
}

impl PendingRequests {
    /// Waits until the requests and their WebSockets have finished. Returns `false` if some have not by `until`.
    pub(super) async fn finish(&self, until: Instant) -> bool {
        for retired in &self.retired {
            if !retired.idle(until.saturating_duration_since(Instant::now())).await {
                return false;
            }
        }
        true
    }
}
