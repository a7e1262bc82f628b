//! The token bucket that all connections of a sandbox share.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The unused time that a bucket saves up, so that a late timer costs no bandwidth.
const BURST: Duration = Duration::from_millis(100);

pub(crate) struct Bucket {
    bytes_per_s: f64,
    /// The time at which the bucket is full again.
    full_at: Mutex<Instant>,
}

impl Bucket {
    pub(crate) fn new(mb_per_s: f64) -> Arc<Self> {
        Arc::new(Self { bytes_per_s: mb_per_s * 1e6, full_at: Mutex::new(Instant::now()) })
    }

    /// Takes the tokens for some bytes, and returns the time at which the bucket has had them.
    fn take(&self, bytes: usize) -> Instant {
        let (mut full_at, now) = (self.full_at.lock(), Instant::now());
        *full_at = now.max(*full_at) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_s);
        now + (*full_at - now).saturating_sub(BURST)
    }
}

/// The share of one connection in a bucket. Without a bucket it never waits.
pub(crate) struct Pace(Option<(Arc<Bucket>, Mutex<Instant>)>);

impl Pace {
    pub(crate) fn new(bucket: Option<&Arc<Bucket>>) -> Self {
        Self(bucket.map(|bucket| (bucket.clone(), Mutex::new(bucket.take(0)))))
    }

    /// Waits until the next chunk may pass. Cancel safe.
    pub(crate) async fn ready(&self) {
        let due = self.0.as_ref().map(|(_, due)| *due.lock());
        if let Some(due) = due.filter(|due| *due > Instant::now()) {
            sleep_until(due).await;
        }
    }

    /// Counts a chunk that has passed, which delays the next one.
    pub(crate) fn count(&self, bytes: usize) {
        if let Some((bucket, due)) = &self.0 {
            *due.lock() = bucket.take(bytes);
        }
    }

    /// Counts a chunk beforehand, and waits until it may pass. This permits no burst of new connections.
    pub(crate) async fn admit(&self, bytes: usize) {
        self.count(bytes);
        self.ready().await;
    }
}
