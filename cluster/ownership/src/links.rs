//! The other nodes of an ownership, and the dispatch of their packets.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use umbel_cluster::{Extension, ExtensionHandle, PacketError};
use umbel_protocol::{NodeId, NodeName};

use crate::packet::{Answer, Packet, Reign, Request, Status, Update};
use crate::quorum::format::{decode, encode};
use crate::quorum::{Quorum, Wire};
use crate::replicated::Replicated;
use crate::requests::Requests;

const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Time without a status after which a node counts as absent.
const SILENCE_MAX: Duration = Duration::from_millis(2500);

/// The first byte of a packet between voters. All others begin with the version of their format.
const OF_VOTER: u8 = 0;

/// The connections of this node's ownership to those of the other nodes, and to itself.
pub(crate) struct Links {
    pub(crate) me: NodeName,
    /// `None` before the start and after the end.
    pub(crate) handle: RwLock<Option<ExtensionHandle>>,
    roster: Mutex<Roster>,
    /// The leader of this node's group, if it is present.
    pub(crate) leader: watch::Sender<Option<(NodeName, Reign)>>,
    pub(crate) requests: Requests,
    pub(crate) receivers: RwLock<Receivers>,
}

#[derive(Default)]
struct Roster {
    own: Status,
    /// The linked nodes that can carry packets.
    linked: BTreeMap<NodeName, NodeId>,
    heard: BTreeMap<NodeName, (Instant, Status)>,
}

/// The parts of this node that receive packets. Each adds itself when it starts.
#[derive(Default)]
pub(crate) struct Receivers {
    pub(crate) voter: Weak<Quorum<Replicated>>,
    /// The group that this node leads, and its requests with their senders and ids.
    pub(crate) leader: Option<(u64, mpsc::Sender<Call>)>,
    pub(crate) follower: Option<mpsc::Sender<(u64, Update)>>,
}

/// A request that has reached the leader.
pub(crate) struct Call {
    pub(crate) from: NodeName,
    pub(crate) id: u64,
    pub(crate) request: Request,
}

impl Links {
    pub(crate) fn new(me: NodeName, random: u64) -> Arc<Self> {
        let (handle, roster, leader, receivers) = Default::default();
        Arc::new(Self { me, handle, roster, leader, requests: Requests::new(random), receivers })
    }

    /// Returns the status of this node.
    pub(crate) fn own(&self) -> Status {
        self.roster.lock().own.clone()
    }

    /// Returns the status of each node that is present, including this one.
    pub(crate) fn present(&self) -> BTreeMap<NodeName, Status> {
        let roster = self.roster.lock();
        self.statuses(&roster).map(|(node, status)| (node.clone(), status.clone())).collect()
    }

    /// Returns the status of a node that is present.
    pub(crate) fn status(&self, node: &NodeName) -> Option<Status> {
        let roster = self.roster.lock();
        self.statuses(&roster).find(|(name, _)| *name == node).map(|(_, status)| status.clone())
    }

    /// Returns the status of the leader.
    pub(crate) fn status_of_leader(&self) -> Option<Status> {
        let (leader, _) = self.leader.borrow().clone()?;
        self.status(&leader)
    }

    /// Returns whether packets can be sent to a node.
    pub(crate) fn reaches(&self, node: &str) -> bool {
        let is_linked = |node| self.roster.lock().linked.contains_key(&node);
        node == self.me.as_str() || node.parse::<NodeName>().is_ok_and(is_linked)
    }

    /// Changes the status of this node, and announces it if it differs in more than its index.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Status)) {
        let mut roster = self.roster.lock();
        let before = roster.own.clone();
        change(&mut roster.own);
        if roster.own != (Status { index: roster.own.index, ..before }) {
            self.announce(&roster, roster.linked.values());
        }
    }

    /// Announces this node once a second, and forgets nodes that do not.
    pub(crate) async fn run(&self) {
        loop {
            {
                let mut roster = self.roster.lock();
                roster.heard.retain(|_, (at, _)| at.elapsed() < SILENCE_MAX);
                self.announce(&roster, roster.linked.values());
            }
            sleep(STATUS_INTERVAL).await;
        }
    }

    /// Sends a packet to any node, without waiting.
    pub(crate) fn send(&self, to: &NodeName, packet: Packet) -> Result<(), PacketError> {
        if *to == self.me {
            self.dispatch(to, packet)
        } else {
            self.send_bytes(to, encode(&packet))
        }
    }

    fn send_bytes(&self, to: &NodeName, bytes: Vec<u8>) -> Result<(), PacketError> {
        let peer = self.roster.lock().linked.get(to).cloned().ok_or(PacketError::NotLinked)?;
        self.handle.read().as_ref().ok_or(PacketError::NotLinked)?.send(&peer, bytes)
    }

    fn statuses<'a>(
        &'a self,
        roster: &'a Roster,
    ) -> impl Iterator<Item = (&'a NodeName, &'a Status)> {
        let others = roster.heard.iter().map(|(node, (_, status))| (node, status));
        others.chain([(&self.me, &roster.own)])
    }

    /// Sends the status of this node to some peers, and chooses the leader anew.
    fn announce<'a>(&self, roster: &Roster, peers: impl IntoIterator<Item = &'a NodeId>) {
        if let Some(handle) = &*self.handle.read() {
            for peer in peers {
                // The next status replaces a lost one.
                let _ = handle.send(peer, encode(&Packet::Status(roster.own.clone())));
            }
        }
        let leader = self
            .statuses(roster)
            .filter_map(|(node, status)| status.leads.map(|reign| (node.clone(), reign)))
            .filter(|(_, reign)| roster.own.group.is_none_or(|group| group == reign.group))
            .min_by_key(|(_, reign)| (reign.group, Reverse(reign.number)));
        self.leader.send_if_modified(|known| std::mem::replace(known, leader) != *known);
    }

    fn dispatch(&self, from: &NodeName, packet: Packet) -> Result<(), PacketError> {
        match packet {
            Packet::Status(status) => {
                let mut roster = self.roster.lock();
                let is_new = roster.heard.insert(from.clone(), (Instant::now(), status)).is_none();
                self.announce(&roster, roster.linked.get(from).filter(|_| is_new));
            }
            Packet::Request { group, id, request } => {
                let leader = self.receivers.read().leader.clone().filter(|(led, _)| *led == group);
                let call = Call { from: from.clone(), id, request };
                if leader.is_none_or(|(_, calls)| calls.try_send(call).is_err()) {
                    return self.send(from, Packet::Answer { id, answer: Answer::NotExecuted });
                }
            }
            Packet::Answer { id, answer } => self.requests.complete(id, answer),
            Packet::Update { group, update } => {
                if let Some(follower) = &self.receivers.read().follower {
                    return follower.try_send((group, update)).map_err(|_| PacketError::Full);
                }
            }
        }
        Ok(())
    }
}

impl Extension for Links {
    fn name(&self) -> &str {
        "umbel.ownership"
    }

    fn peer_up(&self, peer: &NodeId) {
        let mut roster = self.roster.lock();
        roster.linked.insert(peer.name.clone(), peer.clone());
        self.announce(&roster, [peer]);
    }

    fn peer_down(&self, peer: &NodeId) {
        let mut roster = self.roster.lock();
        if roster.linked.get(&peer.name) == Some(peer) {
            roster.linked.remove(&peer.name);
            roster.heard.remove(&peer.name);
            self.announce(&roster, []);
        }
    }

    fn heard(&self, from: &NodeId, packet: Vec<u8>) {
        if let [OF_VOTER, packet @ ..] = &packet[..] {
            if let Some(voter) = self.receivers.read().voter.upgrade() {
                voter.heard(from.name.as_str(), packet);
            }
        } else if let Ok(packet) = decode(&packet) {
            // The sender repeats a request, and a follower notices a gap.
            let _ = self.dispatch(&from.name, packet);
        }
    }
}

impl Wire for Arc<Links> {
    fn send(&self, node: &str, mut packet: Vec<u8>) -> bool {
        packet.insert(0, OF_VOTER);
        node.parse().is_ok_and(|node| self.send_bytes(&node, packet).is_ok())
    }
}
