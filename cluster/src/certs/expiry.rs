//! Warnings before a node's certificates or its revocation lists expire.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use tokio::time::{Instant, sleep};
use umbel_actors::System;

use super::{Credentials, Validity};
use crate::transport::Transport;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Interval at which the dates are compared with the clock.
const INTERVAL: Duration = Duration::from_secs(60);

/// The node's certificate, an intermediate one, or the revocation lists.
struct Expiring {
    name: &'static str,
    /// Advice for the operator.
    advice: &'static str,
    dates: fn(&Credentials) -> Option<Validity>,
    /// Expiry date of the last warning, and the time of that warning.
    warned: Option<(UnixTime, Instant)>,
}

impl Expiring {
    /// Returns a warning if one is due: once a day, starting in the last quarter of the lifetime.
    fn warning(&mut self, dates: Validity, now: UnixTime, at: Instant) -> Option<String> {
        let (from, until, now) =
            (dates.not_before.as_secs(), dates.not_after.as_secs(), now.as_secs());
        let left = until.saturating_sub(now);
        let was_warned = |(end, when): (UnixTime, Instant)| {
            end == dates.not_after && at.duration_since(when) < DAY
        };
        if left > until.saturating_sub(from) / 4 || self.warned.is_some_and(was_warned) {
            return None;
        }
        self.warned = Some((dates.not_after, at));
        let (name, advice) = (self.name, self.advice);
        let when = match (left / DAY.as_secs(), left / 3600) {
            _ if now > until => "has expired".to_owned(),
            (_, 0) => format!("expires in {left} s"),
            (0 | 1, hours) => format!("expires in {hours} h"),
            (days, _) => format!("expires in {days} days"),
        };
        Some(format!("{name} {when}; {advice}"))
    }
}

fn expiring() -> [Expiring; 3] {
    [
        Expiring {
            name: "the certificate of this node",
            advice: "issue a new one, or the node will lose all its links",
            dates: |credentials| Some(credentials.validity()),
            warned: None,
        },
        Expiring {
            name: "an intermediate certificate of this node",
            advice: "put a new one into the node's certificate file, or the node will lose all its links",
            // One that outlasts the node's certificate is replaced together with it.
            dates: |credentials| {
                let first = credentials.chain_validity();
                (first.not_after < credentials.validity().not_after).then_some(first)
            },
            warned: None,
        },
        Expiring {
            name: "a revocation list of this node",
            advice: "create a new one, so that nodes learn of later revocations",
            dates: Credentials::list_validity,
            warned: None,
        },
    ]
}

/// Sets gauges with the remaining lifetime of the credentials and logs warnings before they
/// expire, until the system stops.
pub(crate) async fn warn_before_expiry(transport: Arc<dyn Transport>, system: System) {
    let watch = async {
        let mut expiring = expiring();
        while let Some(credentials) = transport.credentials() {
            let now = UnixTime::since_unix_epoch(system.clock().now());
            let left = |dates: Validity| dates.not_after.as_secs() as f64 - now.as_secs() as f64;
            let chain = credentials.chain_validity();
            metrics::gauge!("umbel_certificate_expires_seconds").set(left(chain));
            metrics::gauge!("umbel_certificate_lifetime_seconds")
                .set(chain.not_after.as_secs().saturating_sub(chain.not_before.as_secs()) as f64);
            if let Some(dates) = credentials.list_validity() {
                metrics::gauge!("umbel_revocation_list_expires_seconds").set(left(dates));
            }
            for one in &mut expiring {
                let Some(dates) = (one.dates)(&credentials) else { continue };
                if let Some(warning) = one.warning(dates, now, Instant::now()) {
                    tracing::warn!(target: "umbel", "{warning}");
                }
            }
            sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = system.stopped() => {}
        () = watch => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(seconds))
    }

    #[test]
    fn a_certificate_in_its_last_quarter_causes_a_warning_each_day() {
        let [mut certificate, ..] = expiring();
        let day = DAY.as_secs();
        let dates = Validity { not_before: at(0), not_after: at(100 * day) };
        let start = Instant::now();
        let mut warning = |dates, days: u64| {
            certificate.warning(dates, at(days * day), start + DAY * u32::try_from(days).unwrap())
        };
        assert_eq!(warning(dates, 74), None);
        assert!(warning(dates, 76).unwrap().contains("expires in 24 days"));
        assert_eq!(warning(dates, 76), None);
        assert!(warning(dates, 77).unwrap().contains("expires in 23 days"));
        assert!(warning(dates, 101).unwrap().contains("has expired"));
        let short = Validity { not_before: at(98 * day), not_after: at(102 * day) };
        assert!(warning(short, 101).unwrap().contains("expires in 24 h"));
    }
}
