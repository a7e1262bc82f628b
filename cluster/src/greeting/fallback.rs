//! The second attempt, with small packets, for a connection whose handshake stalls.

use std::pin::pin;
use std::time::Duration;

use super::DialError;
use crate::transport::Sensor;

/// The size of small packets. IPv6 requires that every path carries 1,280 bytes, and QUIC relies on
/// 1,200 for both versions of IP (RFC 9000, section 14).
pub(super) const SMALL_PACKET_BYTES: u16 = 1200;

/// Runs `usual`, and also `small` if `usual` has connected but not finished after `patience`.
/// Returns the first success, or the error of `usual`.
///
/// The peer must accept at most one of the two. The slower one may then fail although the faster
/// one is about to succeed, so an error does not end the race.
pub(super) async fn race<T>(
    (usual, sensor): (impl Future<Output = Result<T, DialError>>, &Sensor),
    small: impl Future<Output = Result<T, DialError>>,
    patience: Duration,
) -> Result<T, DialError> {
    let (mut usual, mut small) = (pin!(usual), pin!(small));
    // The patience begins anew if the connection was late, because large packets follow only then.
    let mut was_connected = true;
    loop {
        if let Ok(result) = tokio::time::timeout(patience, &mut usual).await {
            return result;
        }
        let is_connected = sensor.step().may_be_connected();
        if is_connected && was_connected {
            break;
        }
        was_connected = is_connected;
    }
    tokio::select! {
        biased;
        result = &mut usual => match result {
            Ok(opened) => Ok(opened),
            Err(why) => small.await.map_err(|_| why),
        },
        result = &mut small => match result {
            Ok(opened) => Ok(opened),
            Err(_) => usual.await,
        },
    }
}

#[cfg(test)]
mod tests {
    use crate::protocol::Refusal;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::transport::Step;

    const SECOND: Duration = Duration::from_secs(1);

    async fn attempt(name: &str, (seconds, succeeds): (u32, bool)) -> Result<&str, DialError> {
        sleep(SECOND * seconds).await;
        let refused = DialError::Refused { by: name.parse().unwrap(), refusal: Refusal::Busy };
        if succeeds { Ok(name) } else { Err(refused) }
    }

    #[tokio::test(start_paused = true)]
    async fn small_packets_are_used_only_if_a_connected_attempt_stalls_and_they_succeed_first() {
        for (step, usual, small, outcome, seconds) in [
            (Step::Securing, (1, true), (0, true), Ok("usual"), 1),
            (Step::Securing, (1, false), (0, true), Err("usual"), 1),
            (Step::Securing, (9, true), (1, true), Ok("small"), 3),
            (Step::Connecting, (9, true), (1, true), Ok("usual"), 9),
            (Step::Greeting, (9, true), (1, false), Ok("usual"), 9),
            (Step::Greeting, (3, false), (2, true), Ok("small"), 4),
            (Step::Greeting, (3, false), (2, false), Err("usual"), 4),
        ] {
            let (sensor, began) = (Sensor::default(), Instant::now());
            sensor.begin(step);
            let raced =
                race((attempt("usual", usual), &sensor), attempt("small", small), SECOND * 2);
            let raced = raced.await.map_err(|why| match why {
                DialError::Refused { by, .. } => by.to_string(),
                other => other.to_string(),
            });
            let expected = (outcome.map_err(str::to_owned), SECOND * seconds);
            assert_eq!((raced, began.elapsed()), expected, "{step:?} {usual:?} {small:?}");
        }
    }
}
