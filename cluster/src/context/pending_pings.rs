//! Pings that a caller awaits the answer of.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use umbel_protocol::NodeId;

/// Pings that a caller awaits the answer of. A peer answers a ping after it has handled everything
/// before it on the control lane, so the answer confirms that as well.
#[derive(Debug, Default)]
pub(crate) struct PendingPings(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    sent: u64,
    expected: BTreeMap<(NodeId, u64), oneshot::Sender<()>>,
}

/// First token of these pings. Tokens of heartbeats count up from zero and never reach it.
const FIRST_TOKEN: u64 = 1 << 63;

impl PendingPings {
    /// Returns whether a ping with this token is a heartbeat, which a node sends once per interval.
    pub(crate) fn is_heartbeat(token: u64) -> bool {
        token < FIRST_TOKEN
    }

    /// Returns the token to send to `peer`, and a future that completes when the peer answers or
    /// the link goes down.
    pub(crate) fn expect(&self, peer: &NodeId) -> (u64, impl Future<Output = ()> + use<>) {
        let (answer, answered) = oneshot::channel();
        let mut state = self.0.lock();
        // Remove the entries of callers that no longer wait.
        state.expected.retain(|_, answer| !answer.is_closed());
        let token = FIRST_TOKEN + state.sent;
        state.sent += 1;
        state.expected.insert((peer.clone(), token), answer);
        (token, async move {
            let _ = answered.await;
        })
    }

    /// Handles the answer of a peer to a ping.
    pub(crate) fn answered(&self, peer: &NodeId, token: u64) {
        if !Self::is_heartbeat(token)
            && let Some(answer) = self.0.lock().expected.remove(&(peer.clone(), token))
        {
            let _ = answer.send(());
        }
    }

    /// Completes all pings to a peer whose link is down.
    pub(crate) fn link_down(&self, peer: &NodeId) {
        self.0.lock().expected.retain(|(of, _), _| of != peer);
    }
}
