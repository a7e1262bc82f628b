//! The HTTP requests that an instance still has to answer when it stops.

use tokio::time::Instant;
#[cfg(feature = "http")]
use umbel_http::Retired;

/// The HTTP requests that an instance still has to answer when it stops. Empty without the feature
/// `http`.
#[derive(Default)]
pub(super) struct PendingRequests {
    #[cfg(feature = "http")]
    pub(super) retired: Vec<Retired>,
}

impl PendingRequests {
    /// Waits until the requests and their WebSockets have finished. Returns `false` if some have not by `until`.
    pub(super) async fn finish(&self, until: Instant) -> bool {
        #[cfg(feature = "http")]
        for retired in &self.retired {
            if !retired.idle(until.saturating_duration_since(Instant::now())).await {
                return false;
            }
        }
        let _ = until;
        true
    }
}
