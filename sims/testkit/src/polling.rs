//! The wait for a condition that has no event.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

/// Waits until a condition holds, on the real clock or a paused one. The pause between two checks grows
/// from 1 ms to 20 ms.
///
/// # Panics
///
/// Panics after `limit`, also if a check hangs.
pub async fn until(limit: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    let waited = timeout(limit, async {
        while !holds().await {
            let pause = began.elapsed() / 50;
            sleep(pause.clamp(Duration::from_millis(1), Duration::from_millis(20))).await;
        }
    });
    assert!(waited.await.is_ok(), "timed out waiting until {what}");
}
