//! The wait for a condition that has no event, and the cancellation of a future.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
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
            pause(began).await;
        }
    });
    assert!(waited.await.is_ok(), "timed out waiting until {what}");
}

/// Waits as [`until`] does, and returns `false` after `limit`, so that the caller can report its state.
///
/// This future is `Send` if `holds` is. The compiler cannot prove that for an async closure that borrows.
#[must_use]
pub async fn holds_within(limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    let waited = timeout(limit, async {
        while !holds() {
            pause(began).await;
        }
    });
    waited.await.is_ok()
}

/// Drops a future after this number of polls, or when it is ready.
pub async fn cancel_after(mut polls: usize, future: impl Future) {
    let mut future = pin!(future);
    poll_fn(|context| {
        polls -= 1;
        let is_done = future.as_mut().poll(context).is_ready() || polls == 0;
        if is_done { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

async fn pause(began: Instant) {
    sleep((began.elapsed() / 50).clamp(Duration::from_millis(1), Duration::from_millis(20))).await;
}
