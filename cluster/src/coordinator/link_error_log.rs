//! Logs why links do not come up, or go down.

use std::time::Duration;

use tokio::time::Instant;
use umbel_protocol::{LinkEnd, LinkId, NodeId, NodeName};

use crate::greeting::DialError;
use crate::log_throttle::LogThrottle;
use crate::transport::TransportError;

/// Minimum time between two log entries for the same error and node. A node that is down for a day
/// causes about 1,400 entries.
const PERIOD: Duration = Duration::from_secs(60);

/// Logs each error once per cause and [`PERIOD`], however often the node retries.
pub(super) struct LinkErrorLog {
    dials: LogThrottle<(String, String)>,
    ends: LogThrottle<(NodeName, &'static str)>,
}

impl Default for LinkErrorLog {
    fn default() -> Self {
        Self { dials: LogThrottle::new(PERIOD), ends: LogThrottle::new(PERIOD) }
    }
}

impl LinkErrorLog {
    /// Logs a failed dial. Certificate errors are logged as refusals instead.
    pub(super) fn dial_failed(&mut self, why: &DialError) {
        tracing::debug!(target: "umbel", %why, "dialled in vain");
        let (at, cause) = cause(why);
        if let Some(unsaid) = self.dials.note((at.to_owned(), cause), Instant::now()) {
            tracing::warn!(
                target: "umbel", unsaid,
                "no link with {at}: {why}; retrying with back-off"
            );
        }
    }

    /// Logs a link that went down.
    pub(super) fn link_down(&mut self, peer: &NodeId, link: LinkId, why: &LinkEnd) {
        let cause = match why {
            LinkEnd::Broken(_) => "broken",
            LinkEnd::Violation(_) => "violation",
            LinkEnd::Silent => "silent",
            LinkEnd::Fenced { .. } => "fenced",
            LinkEnd::Down => "down",
            // Normal when two nodes dial each other at the same time.
            LinkEnd::Replaced { .. } => {
                tracing::debug!(target: "umbel", %peer, %link, "link down: {why}");
                return;
            }
            // The link was closed on purpose, or the two nodes are still linked otherwise.
            _ => {
                tracing::info!(target: "umbel", %peer, %link, "link down: {why}");
                return;
            }
        };
        match self.ends.note((peer.name.clone(), cause), Instant::now()) {
            Some(unsaid) => {
                tracing::warn!(target: "umbel", unsaid, %link, "lost the link with {peer}: {why}");
            }
            None => tracing::info!(target: "umbel", %peer, %link, "link down: {why}"),
        }
    }
}

/// Returns the address of a failed dial and a short name for the cause. The full error text would
/// not do as a key, because it may contain text of the peer that differs each time.
fn cause(why: &DialError) -> (&str, String) {
    match why {
        DialError::Transport(
            TransportError::Unreachable { address, source }
            | TransportError::Lost { address, source }
            | TransportError::Listen { address, source }
            | TransportError::Accept { address, source },
        ) => (address, source.kind().to_string()),
        DialError::Transport(TransportError::Tls { address, .. }) => (address, "tls".to_owned()),
        DialError::Transport(
            TransportError::CertificateRefused { address, .. }
            | TransportError::RefusedByPeer { address, .. },
        ) => (address, "certificate".to_owned()),
        DialError::Refused { by, .. } => (by.as_str(), "refused".to_owned()),
        DialError::Declined { by, .. } => (by.as_str(), "declined".to_owned()),
        DialError::Strange { address, .. } => (address, "strange".to_owned()),
        DialError::TimedOut { endpoint, step, .. } => {
            (endpoint.as_str(), step.stalled().to_owned())
        }
    }
}
