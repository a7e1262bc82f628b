//! Logs why links do not come up, or go down.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::LogThrottle;

use crate::greeting::DialError;
use crate::protocol::{Endpoint, LinkEnd, LinkId, MemberEvent, MemberState, NodeId, NodeName};
use crate::transport::TransportError;

/// Minimum time between two log entries for the same error and node. A node that is down for a day
/// causes about 1,400 entries.
const PERIOD: Duration = Duration::from_secs(60);

/// Time for which a node that has left may be unreachable without a warning. A seed that stays away
/// longer is probably wrong.
const RESTART_WITHIN: Duration = Duration::from_secs(300);

/// Maximum number of departures that are remembered. The oldest one makes room.
const DEPARTURES_MAX: usize = 1024;

/// Logs each error once per cause and [`PERIOD`], however often the node retries.
pub(super) struct LinkErrorLog {
    dials: LogThrottle<(String, String)>,
    ends: LogThrottle<(NodeName, &'static str)>,
    departures: VecDeque<Departure>,
}

/// A node that has left the cluster, and has not returned.
struct Departure {
    node: NodeId,
    endpoint: Option<Endpoint>,
    at: Instant,
}

impl Default for LinkErrorLog {
    fn default() -> Self {
        Self {
            dials: LogThrottle::new(PERIOD),
            ends: LogThrottle::new(PERIOD),
            departures: VecDeque::new(),
        }
    }
}

impl LinkErrorLog {
    /// Records that a node has left, or that another incarnation has taken its name or its endpoint.
    pub(super) fn member_changed(&mut self, event: &MemberEvent) {
        let node = &event.member.node;
        let endpoint = event.member.profile.endpoint();
        if event.state == MemberState::Left {
            self.depart(node, endpoint.cloned());
        } else if !event.state.is_over() {
            self.departures.retain(|it| {
                it.node.name != node.name
                    && (endpoint.is_none() || it.endpoint.as_ref() != endpoint)
            });
        }
    }

    fn depart(&mut self, node: &NodeId, endpoint: Option<Endpoint>) {
        if self.departures.len() >= DEPARTURES_MAX {
            self.departures.pop_front();
        }
        self.departures.push_back(Departure { node: node.clone(), endpoint, at: Instant::now() });
    }

    /// Returns whether a node with this name or address has left recently. The first dial of a seed has no name.
    fn has_just_left(&self, peer: Option<&NodeName>, address: &str) -> bool {
        self.departures.iter().filter(|it| it.at.elapsed() < RESTART_WITHIN).any(|it| {
            Some(&it.node.name) == peer
                || it.endpoint.as_ref().is_some_and(|it| it.as_str() == address)
        })
    }

    /// Logs a failed dial. Certificate errors are logged as refusals instead.
    pub(super) fn dial_failed(&mut self, peer: Option<&NodeName>, why: &DialError) {
        tracing::debug!(target: "umbel", %why, "dialled in vain");
        let (at, cause) = cause(why);
        if !matches!(why, DialError::Declined { .. }) && self.has_just_left(peer, at) {
            return;
        }
        if let Some(unsaid) = self.dials.note((at.to_owned(), cause), Instant::now()) {
            tracing::warn!(
                target: "umbel", unsaid,
                "no link with {at}: {why}; retrying with back-off"
            );
        }
    }

    /// Logs a link that went down.
    pub(super) fn link_down(&mut self, peer: &NodeId, link: LinkId, why: &LinkEnd) {
        // The member can count as down already, if a peer's report has overtaken the goodbye.
        if *why == LinkEnd::Goodbye {
            self.depart(peer, None);
        }
        let cause = match why {
            LinkEnd::Broken(_) => "broken",
            LinkEnd::Stalled { .. } => "stalled",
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

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use umbel_testkit::log::Warnings;

    use super::*;
    use crate::protocol::{Incarnation, Member, Profile};

    fn event(name: &str, state: MemberState) -> MemberEvent {
        let node = NodeId { name: name.parse().unwrap(), incarnation: Incarnation(1) };
        let endpoint = Endpoint::new(format!("{name}:1")).unwrap();
        let profile = Profile::default().with_endpoint(Some(endpoint));
        MemberEvent { member: Member { node, profile }, state }
    }

    fn warns(log: &mut LinkErrorLog, peer: Option<&str>, address: &str) -> bool {
        let warnings = Warnings::record();
        let peer: Option<NodeName> = peer.map(|it| it.parse().unwrap());
        let source = ErrorKind::ConnectionRefused.into();
        let why = TransportError::Unreachable { address: address.to_owned(), source };
        log.dial_failed(peer.as_ref(), &DialError::Transport(why));
        warnings.text().contains("no link with")
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_dial_causes_a_warning_unless_its_node_has_just_left() {
        let mut log = LinkErrorLog::default();
        log.member_changed(&event("forgotten", MemberState::Left));
        for number in 0..DEPARTURES_MAX {
            log.member_changed(&event(&format!("n{number}"), MemberState::Left));
        }
        log.member_changed(&event("n1", MemberState::Joining));
        log.member_changed(&event("crashed", MemberState::Down));
        assert!(!warns(&mut log, None, "n0:1"));
        assert!(!warns(&mut log, Some("n0"), "alias:1"));
        for address in ["wrong:1", "crashed:1", "n1:1", "forgotten:1"] {
            assert!(warns(&mut log, None, address), "{address}");
        }
        tokio::time::advance(RESTART_WITHIN).await;
        assert!(warns(&mut log, None, "n0:1"));
    }
}
