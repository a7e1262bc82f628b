//! The other nodes of an ownership, and the dispatch of their packets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep};
use umbel_cluster::protocol::{NodeId, NodeName};
use umbel_cluster::{Extension, ExtensionHandle, PacketError};

use crate::grants::{Condition, Defect, Name, SessionId};
use crate::log::quorum::format::{decode, encode};
use crate::log::quorum::{Quorum, Wire};
use crate::table::packet::{
    Answer, LeaderEpoch, Lookup, Packet, Path, Relayed, Renewal, Renewed, Report, Request, Status,
    Trial, Update,
};
use crate::table::replicated::Replicated;
use crate::table::requests::{Requests, UNANSWERED_MAX};
use crate::table::roster::{Finding, Outage, Roster};

const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of types of entities for which the losses of other nodes are counted.
const LOSSES_MAX: usize = 1024;

/// The first byte of a packet between voters.
const OF_VOTER: u8 = 0;

/// The first byte of a relayed packet. All others begin with their version.
pub(super) const OF_RELAY: u8 = 0xFF;

/// The connections of this node's ownership to those of the other nodes, and to itself.
pub(crate) struct Links {
    pub(crate) me: NodeName,
    /// `None` before the start and after the end.
    pub(crate) handle: RwLock<Option<ExtensionHandle>>,
    roster: Mutex<Roster>,
    /// The path to the leader of this node's group, if one is known.
    pub(crate) leader: watch::Sender<Option<(Path, LeaderEpoch)>>,
    /// Notified when a link, the leader, or a status has changed. A new index alone does not count.
    pub(crate) changed: watch::Sender<()>,
    /// The sessions whose nodes no node hears.
    pub(crate) suspects: watch::Sender<BTreeSet<SessionId>>,
    /// Notified once for each leader that is gone, with its name.
    pub(crate) gone_leader: watch::Sender<Option<NodeName>>,
    pub(crate) requests: Requests,
    /// The permits for requests to the leader: see [`UNANSWERED_MAX`].
    pub(crate) calls: Semaphore,
    pub(crate) reports: Semaphore,
    pub(crate) lookups: Requests<Report>,
    pub(crate) renewals: Requests<Renewed>,
    pub(crate) receivers: RwLock<Receivers>,
    /// The states that leaving nodes have lost, by the name of their entities.
    pub(crate) losses: Mutex<BTreeMap<Name, u64>>,
}

/// The parts of this node that receive packets. Each adds itself when it starts.
#[derive(Default)]
pub(crate) struct Receivers {
    pub(crate) voter: Weak<Quorum<Replicated>>,
    /// The group that this node leads, and its requests with their senders and ids.
    pub(crate) leader: Option<(u64, mpsc::Sender<Call>)>,
    pub(crate) follower: Option<mpsc::Sender<(u64, Update)>>,
    pub(crate) lookups: Option<mpsc::Sender<(Path, Lookup)>>,
    pub(crate) trials: Option<mpsc::Sender<(Path, Trial)>>,
    pub(crate) renewals: Option<mpsc::Sender<(Path, Renewal)>>,
    pub(crate) conditions: Option<mpsc::Sender<(Path, Condition)>>,
    pub(crate) verdicts: Option<mpsc::Sender<(SessionId, BTreeSet<Defect>)>>,
}

/// A request that has reached the leader.
pub(crate) struct Call {
    pub(crate) from: Path,
    pub(crate) id: u64,
    pub(crate) request: Request,
}

impl Links {
    pub(crate) fn new(me: NodeName, random: u64) -> Arc<Self> {
        let (handle, leader, changed, suspects, gone_leader, receivers, losses) =
            Default::default();
        let roster = Mutex::new(Roster::new(me.clone()));
        let requests = Requests::new(random);
        let lookups = Requests::new(random);
        Arc::new(Self {
            me,
            handle,
            roster,
            leader,
            changed,
            suspects,
            gone_leader,
            requests,
            calls: Semaphore::new(UNANSWERED_MAX),
            reports: Semaphore::new(UNANSWERED_MAX),
            lookups,
            renewals: Requests::new(random),
            receivers,
            losses,
        })
    }

    /// Reads the roster, under its lock.
    pub(crate) fn read<R>(&self, look: impl FnOnce(&Roster) -> R) -> R {
        look(&self.roster.lock())
    }

    /// Changes the nodes that this one may follow or ignores. Notifies only if that has an effect.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Roster)) {
        let mut roster = self.roster.lock();
        let view = |it: &Roster| (it.followed(), it.outsiders().count());
        let before = view(&roster);
        change(&mut roster);
        if view(&roster) != before {
            self.choose_leader(&mut roster);
        }
    }

    /// Returns the status of this node.
    pub(crate) fn own(&self) -> Status {
        self.roster.lock().own.clone()
    }

    /// Returns the status of each node that is present, including this one.
    pub(crate) fn present(&self) -> BTreeMap<NodeName, Status> {
        let roster = self.roster.lock();
        roster.statuses().map(|(node, status)| (node.clone(), status.clone())).collect()
    }

    /// Returns the status of a node that is present.
    pub(crate) fn status(&self, node: &NodeName) -> Option<Status> {
        self.roster.lock().status(node).cloned()
    }

    /// Returns whether this incarnation of a node is present.
    pub(crate) fn has(&self, node: &NodeId) -> bool {
        node.name == self.me || self.roster.lock().has(node)
    }

    /// Returns whether a node was present, and no longer is. One that has just started is neither.
    pub(crate) fn has_lost(&self, node: &NodeId) -> bool {
        self.roster.lock().has_lost(node)
    }

    /// Returns the epochs of all shards that wait for late entities, as far as their holders are present.
    pub(crate) fn lending(&self) -> BTreeSet<u64> {
        self.roster.lock().statuses().flat_map(|(_, it)| &it.lending).copied().collect()
    }

    /// Returns the present nodes whose applications are late.
    pub(crate) fn late(&self) -> BTreeSet<NodeName> {
        self.roster
            .lock()
            .statuses()
            .filter(|(_, it)| it.is_late)
            .map(|(node, _)| node.clone())
            .collect()
    }

    /// Returns the sessions of the present nodes whose applications are stalled, each with the time for which it is.
    pub(crate) fn stalled(&self) -> BTreeMap<SessionId, Duration> {
        let roster = self.roster.lock();
        (roster.statuses())
            .filter(|(_, it)| it.group == roster.own.group)
            .filter_map(|(_, it)| Some((it.session?, Duration::from_secs(it.stalled_seconds?))))
            .collect()
    }

    /// Returns the status of the leader.
    pub(crate) fn status_of_leader(&self) -> Option<Status> {
        self.roster.lock().leader().map(|(_, status)| status.clone())
    }

    /// Returns the reason why this node reaches no leader, or `None` if it reaches one.
    pub(crate) fn outage(&self, first_voters: &BTreeSet<NodeName>) -> Option<Outage> {
        let roster = self.roster.lock();
        roster.leader().is_none().then(|| roster.outage(first_voters))
    }

    /// Returns the newest voters that this node has heard of, also without a leader.
    pub(crate) fn known_voters(&self, first_voters: &BTreeSet<NodeName>) -> Vec<NodeName> {
        self.roster.lock().known_voters(first_voters)
    }

    /// Returns the time for which voters have been away, as the last leader has counted it.
    pub(crate) fn absences(&self) -> BTreeMap<NodeName, Duration> {
        self.roster.lock().absences()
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
            self.choose_leader(&mut roster);
        }
    }

    /// Announces this node once a second, and forgets nodes that do not.
    pub(crate) async fn run(&self) {
        loop {
            {
                let mut roster = self.roster.lock();
                roster.forget_silent(Instant::now());
                self.announce(&roster, roster.linked.values());
                self.choose_leader(&mut roster);
            }
            sleep(STATUS_INTERVAL).await;
        }
    }

    /// Asks for an answer of the leader on several paths.
    pub(crate) fn begin_round(&self, round: u64) {
        let nodes = self.roster.lock().begin_round();
        for node in nodes {
            // A path that takes no packet gives no answer.
            let _ = self.send(&Path::direct(node), Packet::Seek { round });
        }
    }

    /// Changes to the path with the best answer.
    pub(crate) fn end_round(&self) {
        let mut roster = self.roster.lock();
        roster.end_round();
        self.choose_leader(&mut roster);
    }

    /// Sends a packet to any node, without waiting.
    pub(crate) fn send(&self, to: &Path, packet: Packet) -> Result<(), PacketError> {
        match &to.via {
            Some(relay) => self.send_relayed(relay, &Relayed::To(to.node.clone(), packet)),
            None if to.node == self.me => self.dispatch(to, packet),
            None => self.send_bytes(&to.node, encode(&packet)),
        }
    }

    fn send_relayed(&self, to: &NodeName, relayed: &Relayed) -> Result<(), PacketError> {
        let mut bytes = encode(relayed);
        bytes.insert(0, OF_RELAY);
        self.send_bytes(to, bytes)
    }

    fn send_bytes(&self, to: &NodeName, bytes: Vec<u8>) -> Result<(), PacketError> {
        let peer = self.roster.lock().linked.get(to).cloned().ok_or(PacketError::NotLinked)?;
        self.handle.read().as_ref().ok_or(PacketError::NotLinked)?.send(&peer, bytes)
    }

    /// Sends the status of this node to some peers.
    fn announce<'a>(&self, roster: &Roster, peers: impl IntoIterator<Item = &'a NodeId>) {
        if let Some(handle) = &*self.handle.read() {
            for peer in peers {
                // The next status replaces a lost one.
                let _ = handle.send(peer, encode(&Packet::Status(roster.own.clone())));
            }
        }
    }

    fn hear(&self, node: &NodeName, status: Status) {
        let (mut roster, leads) = (self.roster.lock(), status.leads.is_some());
        let index = status.index;
        let before = roster.hear(Instant::now(), node.clone(), status);
        self.announce(&roster, roster.linked.get(node).filter(|_| before.is_none()));
        // The choice reads all statuses, so it must not follow each of them.
        if leads || before.as_ref().is_some_and(|it| it.leads.is_some()) {
            self.choose_leader(&mut roster);
        } else if before.map(|it| Status { index, ..it }).as_ref() != roster.status(node) {
            self.changed.send_replace(());
        }
    }

    fn count_loss(&self, node: &NodeName, entities: Name, count: u64) {
        tracing::error!(target: "umbel", %node, %entities, count, "another node has not finished a move: its log says why, and whether states are lost");
        let mut losses = self.losses.lock();
        if losses.len() < LOSSES_MAX || losses.contains_key(&entities) {
            let total = losses.entry(entities).or_default();
            *total = total.saturating_add(count);
        }
    }

    fn choose_leader(&self, roster: &mut Roster) {
        let leader = roster.choose_leader();
        self.leader.send_if_modified(|known| std::mem::replace(known, leader) != *known);
        self.changed.send_replace(());
    }

    /// Passes a packet on over one link. If that fails, a request is answered as not executed.
    fn relay(&self, from: &Path, to: &NodeName, packet: Packet) -> Result<(), PacketError> {
        let request = if let Packet::Request { id, .. } = packet { Some(id) } else { None };
        match (self.send_relayed(to, &Relayed::From(from.node.clone(), packet)), request) {
            (Err(_), Some(id)) => {
                self.send(from, Packet::Answer { id, answer: Answer::NotExecuted })
            }
            (sent, _) => sent,
        }
    }

    fn dispatch(&self, from: &Path, packet: Packet) -> Result<(), PacketError> {
        match packet {
            // Only a node's own link shows that it is present.
            Packet::Status(status) if from.via.is_none() => self.hear(&from.node, status),
            Packet::Status(_) => {}
            Packet::Seek { round } => {
                let leader = self.leader.borrow().clone();
                match leader {
                    Some((leader, _)) if leader.node == self.me => {
                        return self.send(from, Packet::Found { round, status: self.own() });
                    }
                    Some((Path { node, via: None }, _)) if from.via.is_none() => {
                        return self.relay(from, &node, packet);
                    }
                    _ => {}
                }
            }
            Packet::Found { round, status } => {
                let finding = Finding { at: Instant::now(), path: from.clone(), round, status };
                self.roster.lock().find(finding);
            }
            Packet::Request { group, id, request } => {
                let leader = self.receivers.read().leader.clone().filter(|(led, _)| *led == group);
                let call = Call { from: from.clone(), id, request };
                if leader.is_none_or(|(_, calls)| calls.try_send(call).is_err()) {
                    return self.send(from, Packet::Answer { id, answer: Answer::NotExecuted });
                }
            }
            Packet::Lost { entities, states } => self.count_loss(&from.node, entities, states),
            Packet::Answer { id, answer } => self.requests.complete(id, answer),
            Packet::Report { id, report } => self.lookups.complete(id, report),
            Packet::Lookup(it) => return self.pass(|to| &to.lookups, (from.clone(), it)),
            Packet::Trial(it) => return self.pass(|to| &to.trials, (from.clone(), it)),
            Packet::Renewed { id, renewed } => self.renewals.complete(id, renewed),
            Packet::Renewal(it) => return self.pass(|to| &to.renewals, (from.clone(), it)),
            Packet::Update { .. }
                if self.read(|it| it.outsiders().any(|(node, _)| *node == from.node)) => {}
            Packet::Update { group, update } => {
                return self.pass(|to| &to.follower, (group, update));
            }
            Packet::Condition(it) => return self.pass(|to| &to.conditions, (from.clone(), it)),
            Packet::Verdict { session, defects } => {
                return self.pass(|to| &to.verdicts, (session, defects));
            }
        }
        Ok(())
    }

    /// Passes the content of a packet to its receiver, if that has started.
    fn pass<T>(
        &self,
        receiver: fn(&Receivers) -> &Option<mpsc::Sender<T>>,
        content: T,
    ) -> Result<(), PacketError> {
        let receivers = self.receivers.read();
        let Some(receiver) = receiver(&receivers) else { return Ok(()) };
        receiver.try_send(content).map_err(|_| PacketError::Full)
    }
}

impl Extension for Links {
    fn name(&self) -> &str {
        "umbel.ownership"
    }

    fn peer_up(&self, peer: &NodeId) {
        let mut roster = self.roster.lock();
        roster.link(peer);
        self.choose_leader(&mut roster);
        self.announce(&roster, [peer]);
    }

    fn peer_down(&self, peer: &NodeId) {
        let mut roster = self.roster.lock();
        roster.unlink(peer);
        self.choose_leader(&mut roster);
    }

    fn dial_refused(&self, peer: &NodeName) {
        self.roster.lock().dial_refused(peer);
        self.changed.send_replace(());
    }

    fn heard(&self, from: &NodeId, packet: Vec<u8>) {
        let peer = Path::direct(from.name.clone());
        // After a failure, the sender repeats its request, or a follower notices a gap.
        let _ = match &packet[..] {
            [OF_VOTER, packet @ ..] => {
                if let Some(voter) = self.receivers.read().voter.upgrade() {
                    voter.heard(from.name.as_str(), packet);
                }
                return;
            }
            [OF_RELAY, relayed @ ..] => match decode(relayed) {
                Ok(Relayed::To(node, packet)) => self.relay(&peer, &node, packet),
                Ok(Relayed::From(node, packet)) => {
                    self.dispatch(&Path { node, via: Some(peer.node) }, packet)
                }
                Err(_) => return,
            },
            packet => decode(packet).map_or(Ok(()), |packet| self.dispatch(&peer, packet)),
        };
    }
}

impl Wire for Arc<Links> {
    fn send(&self, node: &str, mut packet: Vec<u8>) -> bool {
        packet.insert(0, OF_VOTER);
        node.parse().is_ok_and(|node| self.send_bytes(&node, packet).is_ok())
    }
}

#[cfg(test)]
mod tests;
