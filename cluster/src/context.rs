//! State shared by all parts of a node.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{SetOnce, watch};
use tokio::time::Instant;
use umbel_actors::__private::deadlock::{self, Holders, Network, Wait};
use umbel_actors::__private::owned::Locator;
use umbel_actors::codec::CODEC_ID;
use umbel_actors::wire::{ActorPath, Charge, Deliver, Imported, WireError};
use umbel_actors::{DeadLetter, System, Traces};

use crate::config::{Capacities, NodeConfig};
use crate::extension::{ExtensionName, PacketError};
use crate::fences::Fences;
use crate::lane::{ControlMessage, ControlSender, LaneHost, OpenAsks, Publication};
use crate::members::Members;
use crate::observe::Observer;
use crate::observe::observed::Lateness;
use crate::owner::Owner;
use crate::peer::Peer;
use crate::peer_labels::PeerLabels;
use crate::presence::Rooms;
use crate::protocol::{
    CodecId, Control, Endpoint, Identity, Incarnation, MemberEvent, MemberState, NodeId, NodeName,
    Profile, Registry, RegistryEvent, RegistryInput, RegistryOutput, ReplicaError, ReplicaLimits,
    ReplicaOutput, Terms, Topic, VersionRange,
};
use crate::refusals::Refusals;
use crate::registry::{CheckedActors, FollowedNames, LostEntries, Watchers};
use crate::runtimes::Runtimes;
use crate::topics::{Backlogs, HeldCredit, Interests, Losses, Sink};

/// The protocol versions that this build supports.
///
/// Raise `max` when a change to the protocol, or to its limits, would make an older node
/// misinterpret a message; see the test `each_protocol_version_has_its_constants`. Keep `min` while
/// the nodes of that version can still take part, so that they can be replaced one at a time.
pub(crate) const PROTOCOL: VersionRange = VersionRange { min: 5, max: 5 };

/// Interval at which tasks that wait for a lane check it again.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Number of consecutive polls in which a leaving node must find its links idle.
const QUIET_POLLS: u32 = 4;

/// State shared by all parts of a node.
pub(crate) struct NodeContext {
    pub(crate) system: System,
    pub(crate) runtimes: Runtimes,
    pub(crate) identity: Identity,
    /// The node's current identity. Changed only under the registry's lock, so that the registry's
    /// entries under that lock all belong to the same incarnation.
    me: ArcSwap<NodeId>,
    pub(crate) config: NodeConfig,
    pub(crate) refusals: Refusals,
    peer_labels: PeerLabels,
    /// Number of connections replaced since the start.
    pub(crate) renewals: AtomicU64,
    /// The address that other nodes dial. `None` until the node listens.
    listen: RwLock<Option<Endpoint>>,
    /// Every incarnation of another node that an address or a link still refers to.
    peers: Mutex<PeerTable>,
    /// The control lanes of all links that are up.
    controls: Mutex<BTreeMap<NodeId, ControlSender>>,
    /// The error of the last failed dial.
    pub(crate) dial_failure: Mutex<Option<String>>,
    /// Incremented with each change of `controls`.
    links_changed: watch::Sender<u64>,
    /// Behind a lock and not in an actor, so that a lookup is a read and not a round trip through a
    /// mailbox.
    registry: Mutex<Registry>,
    pub(crate) watchers: Watchers,
    pub(crate) followed: FollowedNames,
    pub(crate) lost_entries: Mutex<LostEntries>,
    /// The actors registered on this node, with their health.
    pub(crate) checked_actors: CheckedActors,
    /// The actors that have an `on_gone` callback to remove their registry entries.
    pub(crate) on_gone: Mutex<BTreeSet<u64>>,
    pub(crate) interests: Interests,
    pub(crate) rooms: Arc<Rooms>,
    pub(crate) backlogs: Backlogs,
    pub(crate) members: Members,
    /// Receivers of publications from other nodes, by topic. Each removes itself when it is
    /// dropped.
    pub(crate) sinks: Mutex<BTreeMap<Topic, Weak<dyn Sink>>>,
    pub(crate) losses: Losses,
    pub(crate) held_credit: HeldCredit,
    pub(crate) profile: Profile,
    pub(crate) fences: Fences,
    /// The state of the application's runtime, while it is late.
    pub(crate) lateness: watch::Sender<Option<Lateness>>,
    pub(crate) observer: OnceLock<Weak<Observer>>,
    pub(crate) owner: RwLock<Option<Weak<dyn Owner>>>,
    /// The reason why the node's ownership has ended for good.
    pub(crate) refusal: SetOnce<String>,
}

#[derive(Default)]
struct PeerTable {
    peers: BTreeMap<NodeId, Weak<Peer>>,
    /// Number of entries at which unused ones are removed.
    sweep_at: usize,
}

impl NodeContext {
    pub(crate) fn new(
        system: System,
        identity: Identity,
        profile: Profile,
        config: NodeConfig,
        capacities: Capacities,
        runtimes: Runtimes,
    ) -> Arc<Self> {
        // Use microseconds: two processes that are started together with the same name by mistake
        // could share a millisecond. Each would then take the other for itself.
        let started = system.clock().now().as_micros();
        let incarnation = Incarnation(u64::try_from(started).unwrap_or(u64::MAX));
        let me = NodeId { name: identity.node.clone(), incarnation };
        let mut limits =
            ReplicaLimits { entries_max: capacities.entries, ..ReplicaLimits::default() };
        if system.buggify("cluster.replica.one-entry-a-part") {
            limits.message_entries_max = 1;
        }
        let context = Arc::new_cyclic(|this| Self {
            followed: FollowedNames::new(this.clone(), system.clone()),
            lost_entries: Mutex::default(),
            system,
            runtimes,
            identity,
            registry: Mutex::new(Registry::new(me.clone(), limits)),
            watchers: Watchers::default(),
            checked_actors: CheckedActors::new(),
            interests: Interests::new(&me, capacities.topics),
            rooms: Rooms::new(&me),
            backlogs: Backlogs::default(),
            members: Members::new(),
            me: ArcSwap::from_pointee(me),
            config,
            refusals: Refusals::default(),
            peer_labels: PeerLabels::default(),
            renewals: AtomicU64::new(0),
            on_gone: Mutex::default(),
            listen: RwLock::default(),
            peers: Mutex::default(),
            controls: Mutex::default(),
            dial_failure: Mutex::default(),
            links_changed: watch::Sender::new(0),
            sinks: Mutex::default(),
            losses: Losses::default(),
            held_credit: HeldCredit::default(),
            lateness: watch::Sender::new(None),
            profile,
            fences: Fences::default(),
            observer: OnceLock::new(),
            owner: RwLock::default(),
            refusal: SetOnce::new(),
        });
        let network = Arc::downgrade(&context);
        deadlock::attach(&context.system, context.identity.node.as_str(), network);
        context
    }

    /// Delays the node by up to a third of a second if the simulation has enabled this point.
    pub(crate) async fn simulate_delay(&self, point: &'static str) {
        if self.system.buggify(point) {
            tokio::time::sleep(Duration::from_millis(self.system.random() % 333)).await;
        }
    }

    /// Returns the name and incarnation of this node.
    pub(crate) fn me(&self) -> Arc<NodeId> {
        self.me.load_full()
    }

    /// Continues as a new incarnation. No link may be up when this is called.
    pub(crate) fn renew(&self, me: &NodeId) {
        let mut registry = self.registry.lock();
        self.me.store(Arc::new(me.clone()));
        let renewed = registry.step(RegistryInput::Renewed { me: me.clone() });
        let outputs =
            renewed.expect("a change of incarnation adds nothing that could exceed a limit");
        self.carry_out(outputs, |event| {
            self.watchers.publish(&event);
            self.followed.publish(&event);
        });
        drop(registry);
        self.members.renew(me);
    }

    /// Returns the terms that this node offers and checks in handshakes.
    pub(crate) fn terms(&self) -> Terms {
        Terms {
            protocol: PROTOCOL,
            codec: CodecId(CODEC_ID),
            cluster: self.identity.cluster.clone(),
            node: NodeId::clone(&self.me.load()),
            listen: self.listen.read().clone(),
        }
    }

    pub(crate) fn set_listen(&self, endpoint: Endpoint) {
        *self.listen.write() = Some(endpoint);
    }

    pub(crate) fn listen(&self) -> Option<Endpoint> {
        self.listen.read().clone()
    }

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

    /// Resolves an exported actor of this or another node.
    pub(crate) fn import_from(&self, node: &NodeId, actor: u64) -> Imported {
        if *node == **self.me.load() {
            return self.actor(actor).map_or(Imported::Gone, Imported::Here);
        }
        Imported::There(self.peer(node))
    }

    pub(crate) fn owner(&self) -> Option<Arc<dyn Owner>> {
        self.owner.read().as_ref()?.upgrade()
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

    /// Runs `read` under the registry's lock. A caller that also subscribes in `read` misses no
    /// event.
    pub(crate) fn with_registry<R>(&self, read: impl FnOnce(&Registry) -> R) -> R {
        read(&self.registry.lock())
    }

    /// Applies an input to the registry and carries out the outputs under the same lock, because
    /// deltas must reach each lane in order.
    pub(crate) fn registry(&self, input: RegistryInput) -> Result<(), ReplicaError> {
        let mut registry = self.registry.lock();
        let is_link_lost = matches!(input, RegistryInput::PeerDown { .. });
        if let RegistryInput::PeerUp { peer } = &input {
            self.lost_entries.lock().forget(&peer.name);
        }
        let outputs = registry.step(input)?;
        self.carry_out(outputs, |event| {
            if event.origin.name == self.identity.node
                && let Some(observer) = self.observer()
            {
                observer.registry_changed(&event);
            }
            self.watchers.publish(&event);
            self.followed.publish(&event);
            if is_link_lost {
                self.lost_entries.lock().record(event, Instant::now());
            }
        });
        Ok(())
    }

    /// Returns why the last dial failed, if this node is linked with no other.
    pub(crate) fn isolation_reason(&self) -> Option<String> {
        let is_alone = self.controls.lock().is_empty();
        is_alone.then(|| self.dial_failure.lock().clone()).flatten()
    }

    /// Sends a peer the updates that were held back until its control lane had room.
    pub(crate) fn room(&self, peer: &NodeId) {
        // Cannot fail: each part of a snapshot is within the limits that were checked when its
        // entries were added.
        let _ = self.registry(RegistryInput::Room { peer: peer.clone() });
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

    /// Carries out the outputs of the registry. The caller holds its lock, so that each lane
    /// carries them in order.
    fn carry_out(&self, outputs: Vec<RegistryOutput>, on_event: impl Fn(RegistryEvent)) {
        let control = |message| ControlMessage::Core(Control::Registry(message));
        for output in outputs {
            match output {
                ReplicaOutput::Send { to, message } => self.send(&to, &control(message)),
                ReplicaOutput::Broadcast(message) => self.broadcast(&control(message)),
                ReplicaOutput::Event(event) => on_event(event),
                ReplicaOutput::Overflow { origin, left_out } => {
                    tracing::warn!(
                        target: "umbel", %origin, left_out,
                        "a peer has more registrations than this node can store, and the rest are ignored: raise `entries_max`"
                    );
                }
            }
        }
    }

    fn send(&self, to: &NodeId, message: &ControlMessage) {
        ControlSender::send_to_all(self.controls.lock().get(to), message);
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

    fn broadcast(&self, message: &ControlMessage) {
        ControlSender::send_to_all(self.controls.lock().values(), message);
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

impl LaneHost for NodeContext {
    fn export(&self, actor: Arc<dyn Deliver>) -> ActorPath {
        let id = actor.id();
        self.system.export(actor);
        let me = self.me.load();
        ActorPath { node: me.name.as_str().into(), incarnation: me.incarnation.0, actor: id }
    }

    fn import(&self, path: &ActorPath) -> Result<Imported, WireError> {
        if let Some(followed) = self.followed.import(path) {
            return followed;
        }
        let name = NodeName::new(&path.node).map_err(|why| WireError::BadNode(why.to_string()))?;
        let id = NodeId { name, incarnation: Incarnation(path.incarnation) };
        Ok(self.import_from(&id, path.actor))
    }

    fn label_of(&self, peer: &Arc<str>) -> Arc<str> {
        self.peer_labels.of(peer)
    }

    fn owner(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        Some(self.owner()?)
    }

    fn locate(&self, path: &ActorPath) -> Option<Arc<Locator>> {
        self.owner()?.locate(path)
    }

    fn application(&self) -> Option<(System, tokio::runtime::Handle)> {
        Some((self.system.clone(), self.runtimes.application.clone()))
    }

    fn fences(&self) -> Option<&Fences> {
        Some(&self.fences)
    }

    fn actor(&self, id: u64) -> Option<Arc<dyn Deliver>> {
        self.system.exported(id)
    }

    fn publication(&self, publication: &Publication<'_>, charge: Charge) {
        let sink = self.sinks.lock().get(publication.topic).and_then(Weak::upgrade);
        if let Some(sink) = sink {
            sink.publication(publication, charge);
        }
    }

    fn traces(&self) -> Option<Arc<dyn Traces>> {
        self.system.traces().cloned()
    }

    fn dead_letter(&self, letter: DeadLetter) {
        self.system.dead_letter(letter);
    }
}
