//! The nodes that send requests to a leader, and the paths that they use.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;
use umbel_cluster::protocol::NodeName;

use crate::grants::{SESSIONS_MAX, SessionId};
use crate::table::packet::Path;

/// Time without a request after which a node is forgotten: the longest lease.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The nodes that have sent requests lately.
#[derive(Default)]
pub(super) struct Clients {
    clients: BTreeMap<NodeName, Client>,
    sweeps_at: Duration,
}

/// The last request of a node, and the task that sends it the table.
#[derive(Default)]
struct Client {
    at: Duration,
    via: Option<NodeName>,
    id: u64,
    /// The session of the node's last renewal, if that came through a relay.
    relayed_session: Option<SessionId>,
    feed: Option<AbortOnDropHandle<()>>,
}

impl Clients {
    /// Records a request, and returns whether it may be executed.
    ///
    /// A request may not if a later one has overtaken it on another path. Its node may have repeated
    /// it there, and it could now undo what that node has requested since.
    pub(super) fn admit(&mut self, now: Duration, from: &Path, id: u64) -> bool {
        if now >= self.sweeps_at {
            self.clients.retain(|_, client| now - client.at < SILENCE_MAX);
            self.sweeps_at = now + SILENCE_MAX;
        }
        let is_refused = match self.clients.get(&from.node) {
            // Each process counts its ids from a random number.
            Some(last) => last.via != from.via && last.id.wrapping_sub(id) < 1 << 32,
            None => from.via.is_some() && self.clients.len() >= SESSIONS_MAX,
        };
        if !is_refused {
            let client = self.clients.entry(from.node.clone()).or_default();
            (client.at, client.via, client.id) = (now, from.via.clone(), id);
        }
        !is_refused
    }

    /// Replaces the feed of an admitted node. It ends when the node is forgotten.
    pub(super) fn set_feed(&mut self, node: &NodeName, feed: AbortOnDropHandle<()>) {
        if let Some(client) = self.clients.get_mut(node) {
            client.feed = Some(feed);
        }
    }

    /// Records that the last request of an admitted node renews a session.
    pub(super) fn set_renewal(&mut self, node: &NodeName, session: SessionId) {
        if let Some(client) = self.clients.get_mut(node) {
            client.relayed_session = client.via.is_some().then_some(session);
        }
    }

    /// Returns whether a node renews this session through a relay. Its next process has the same name, and another session.
    pub(super) fn renews_through_relay(&self, node: &NodeName, session: SessionId) -> bool {
        self.clients
            .get(node)
            .is_some_and(|it| it.via.is_some() && it.relayed_session == Some(session))
    }

    /// Returns whether the last request of a node came through a relay.
    pub(super) fn is_relayed(&self, node: &NodeName) -> bool {
        self.clients.get(node).is_some_and(|client| client.via.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn relayed(node: &str) -> Path {
        Path { node: node.parse().unwrap(), via: "relay".parse().ok() }
    }

    #[test]
    fn a_request_that_was_overtaken_on_another_path_is_refused() {
        let (mut clients, relayed) = (Clients::default(), relayed("x"));
        let direct = Path::direct(relayed.node.clone());
        for (path, id, is_admitted, is_relayed) in [
            (&direct, u64::MAX - 1, true, false),
            (&relayed, 1, true, true),
            (&direct, u64::MAX, false, true),
            (&direct, 3, true, false),
            (&relayed, 2, false, false),
            // Two tasks of the node send at the same time.
            (&direct, 2, true, false),
            // The node has restarted.
            (&relayed, u64::MAX / 4 * 3, true, true),
        ] {
            assert_eq!(clients.admit(Duration::ZERO, path, id), is_admitted, "{id}");
            assert_eq!(clients.is_relayed(&path.node), is_relayed, "{id}");
        }
    }

    #[test]
    fn the_relayed_requests_of_a_new_process_do_not_speak_for_the_session_of_the_old_one() {
        let (mut clients, relayed, now) = (Clients::default(), relayed("x"), Duration::ZERO);
        let (node, old, new) = (&relayed.node, SessionId(5), SessionId(9));
        assert!(clients.admit(now, &Path::direct(node.clone()), 1));
        clients.set_renewal(node, old);

        assert!(clients.admit(now, &relayed, u64::MAX / 2));
        assert!(!clients.renews_through_relay(node, old));
        clients.set_renewal(node, new);
        assert!(!clients.renews_through_relay(node, old));
        assert!(clients.renews_through_relay(node, new));

        assert!(clients.admit(now, &Path::direct(node.clone()), u64::MAX / 2 + 1));
        assert!(!clients.renews_through_relay(node, new));
    }

    #[test]
    fn at_the_limit_only_linked_nodes_are_admitted_until_silent_ones_are_forgotten() {
        let (mut clients, now) = (Clients::default(), Duration::ZERO);
        assert!((0..SESSIONS_MAX).all(|it| clients.admit(now, &relayed(&format!("n{it}")), 1)));
        assert!(!clients.admit(now, &relayed("late"), 1));
        assert!(clients.admit(now, &Path::direct("linked".parse().unwrap()), 1));
        assert!(clients.admit(SILENCE_MAX, &relayed("late"), 2));
        assert_eq!(clients.clients.len(), 1);
    }
}
