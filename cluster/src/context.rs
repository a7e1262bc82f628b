//! The state that all parts of a node share. This file has its fields, and the node's identity.
//!
//! | module | has |
//! |---|---|
//! | `peers` | the other nodes, and the links with them |
//! | `registry` | this node's replica of the registry |
//! | `imports` | the addresses that cross a link, and dead letters |

mod imports;
mod peers;
mod registry;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{SetOnce, watch};
use umbel_actors::__private::deadlock;
use umbel_actors::System;
use umbel_actors::codec::CODEC_ID;

use self::peers::PeerTable;
use crate::config::{Capacities, NodeConfig};
use crate::fences::Fences;
use crate::lane::ControlSender;
use crate::members::Members;
use crate::observe::Observer;
use crate::observe::observed::Lateness;
use crate::owner::Owner;
use crate::peer_labels::PeerLabels;
use crate::presence::Rooms;
use crate::protocol::{
    CodecId, Endpoint, Identity, Incarnation, NodeId, Profile, Registry, RegistryInput,
    ReplicaLimits, Terms, Topic, VersionRange,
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

    pub(crate) fn owner(&self) -> Option<Arc<dyn Owner>> {
        self.owner.read().as_ref()?.upgrade()
    }
}
