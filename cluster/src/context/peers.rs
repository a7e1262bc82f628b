//! The peers of a node, and the control lanes of its links with them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use umbel_actors::__private::deadlock::{self, Holders, Network, Wait};

use super::NodeContext;
use crate::extension::{ExtensionName, PacketError};
use crate::lane::{ControlMessage, ControlSender, OpenAsks};
use crate::peer::Peer;
use crate::protocol::{MemberEvent, MemberState, NodeId};

/// Interval at which tasks that wait for a lane check it again.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Number of consecutive polls in which a leaving node must find its links idle.
const QUIET_POLLS: u32 = 4;

#[derive(Default)]
pub(super) struct PeerTable {
    peers: BTreeMap<NodeId, Weak<Peer>>,
    /// Number of entries at which unused ones are removed.
    sweep_at: usize,
}

impl NodeContext {
    /// Returns the route to one incarnation of a node, whether it is linked or not.
    pub(crate) fn peer(&self, id: &NodeId) -> Arc<Peer> {
        let mut table = self.peers.lock();
        if let Some(peer) = table.peers.get(id).and_then(Weak::upgrade) {
            return peer;
        }
        if table.peers.len() >= table.sweep_at.max(64) {
            table.peers.retain(|_, peer| peer.strong_count() > 0);
            table.sweep_at = 2 * table.peers.len();
        }
        let peer = Peer::new(id.clone(), self.system.clone());
        table.peers.insert(id.clone(), Arc::downgrade(&peer));
        peer
    }

    pub(crate) fn add_link(&self, peer: &NodeId, control: ControlSender) {
        self.interests.link_up(self.peer(peer), control.clone());
        self.rooms.set_link(peer, Some(control.clone()));
        self.controls.lock().insert(peer.clone(), control);
        self.links_changed.send_modify(|changes| *changes += 1);
    }

    /// Removes a link. It is lost unless one of the nodes has said goodbye.
    pub(crate) fn remove_link(&self, peer: &NodeId, is_lost: bool) {
        self.controls.lock().remove(peer);
        deadlock::receive(&self.system, peer.name.as_str(), Vec::new());
        self.rooms.set_link(peer, None);
        self.interests.link_down(peer, is_lost);
        self.links_changed.send_modify(|changes| *changes += 1);
    }

    /// Returns a receiver that is notified when a link comes up or goes down.
    pub(crate) fn links_changed(&self) -> watch::Receiver<u64> {
        self.links_changed.subscribe()
    }

    /// Returns the linked nodes, ordered by name.
    pub(crate) fn linked(&self) -> Vec<NodeId> {
        self.controls.lock().keys().cloned().collect()
    }

    /// Returns whether the link with this incarnation of a node is up.
    pub(crate) fn is_linked(&self, node: &NodeId) -> bool {
        self.controls.lock().contains_key(node)
    }

    /// Returns whether this node can never link with a member because neither of the two listens.
    pub(crate) fn is_out_of_reach(&self, event: &MemberEvent) -> bool {
        let is_silent = event.member.profile.endpoint().is_none() && self.listen().is_none();
        event.state == MemberState::Joining && is_silent
    }

    /// Returns the number of members that are not linked at the moment.
    pub(crate) fn members_not_linked(&self) -> usize {
        self.members.count().saturating_sub(self.controls.lock().len())
    }

    /// Returns why the last dial failed, if this node is linked with no other.
    pub(crate) fn isolation_reason(&self) -> Option<String> {
        let is_alone = self.controls.lock().is_empty();
        is_alone.then(|| self.dial_failure.lock().clone()).flatten()
    }

    /// Waits until no control lane is congested, or for at most `max`.
    ///
    /// The limit protects the other peers. After it, the queue for a slow peer may grow until its
    /// link is closed.
    pub(crate) async fn wait_for_slow_peers(&self, max: Duration) {
        let keeping_up = async {
            while self.controls.lock().values().any(ControlSender::is_congested) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(max, keeping_up).await;
    }

    /// Waits until all links are idle: no ask is pending in either direction, and every control
    /// message has been written.
    ///
    /// The links must stay idle for [`QUIET_POLLS`] polls, because a peer may have sent an ask
    /// before it learned that this node is leaving.
    pub(crate) async fn wait_until_quiet(&self) {
        let mut quiet_polls = 0;
        while quiet_polls < QUIET_POLLS {
            let lanes: Vec<_> = self.controls.lock().clone().into_iter().collect();
            if lanes.is_empty() {
                return;
            }
            let is_quiet = |(id, control): &(NodeId, ControlSender)| {
                control.is_idle() && self.peer(id).open_asks() == OpenAsks::default()
            };
            quiet_polls = if lanes.iter().all(is_quiet) { quiet_polls + 1 } else { 0 };
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Queues a packet of an extension.
    pub(crate) fn send_packet(
        &self,
        to: &NodeId,
        extension: ExtensionName,
        packet: Vec<u8>,
    ) -> Result<(), PacketError> {
        let control = self.controls.lock().get(to).cloned().ok_or(PacketError::NotLinked)?;
        control.send_packet(extension, packet)
    }
}

impl Network for NodeContext {
    fn report(&self, waits: Vec<Wait>) {
        // A report is repeated soon, so a slow lane may miss it. The last one is empty.
        let lanes: Vec<_> = self
            .controls
            .lock()
            .values()
            .filter(|it| waits.is_empty() || it.has_room())
            .cloned()
            .collect();
        ControlSender::send_to_all(&lanes, &ControlMessage::Blocked(waits));
    }

    fn holders(&self, peer: &str) -> Holders {
        let id = self.controls.lock().keys().find(|id| id.name.as_str() == peer).cloned();
        id.and_then(|id| self.peer(&id).data_lane()).map(|lane| lane.holders()).unwrap_or_default()
    }
}
