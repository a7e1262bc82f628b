//! The time that a link has to deliver what was sent before a goodbye.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout};

/// Maximum time for which a closed link waits for its peer while no data moves.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The same limit for a peer that runs, but whose application may be busy. The goodbye of a busy node
/// overtakes its last messages.
pub(crate) const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum time of a farewell, so that a peer cannot keep it open by sending slowly.
const FAREWELL_MAX: Duration = Duration::from_secs(60);

/// The time between two readings of the progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `work`, and returns the longest time for which the runtime has not polled it.
pub(crate) async fn longest_pause(work: impl Future) -> Duration {
    let (mut work, mut longest) = (pin!(work), Duration::ZERO);
    loop {
        let since = Instant::now();
        let has_ended = timeout(CHECK_INTERVAL, &mut work).await.is_ok();
        longest = longest.max(since.elapsed());
        if has_ended {
            return longest;
        }
    }
}

/// Runs `delivery` until it ends, until `moved_bytes` has not changed for `still_max`, or for
/// [`FAREWELL_MAX`]. Returns whether it has ended.
pub(super) async fn while_moving(
    delivery: impl Future,
    still_max: Duration,
    moved_bytes: impl Fn() -> u64,
) -> bool {
    let mut delivery = pin!(delivery);
    let (began, mut moved, mut still) = (Instant::now(), moved_bytes(), Duration::ZERO);
    while still < still_max && began.elapsed() < FAREWELL_MAX {
        if timeout(CHECK_INTERVAL, &mut delivery).await.is_ok() {
            return true;
        }
        // Intervals are counted, so that a pause of this process is not blamed on the peer.
        let before = std::mem::replace(&mut moved, moved_bytes());
        still = if moved == before { still + CHECK_INTERVAL } else { Duration::ZERO };
    }
    false
}
