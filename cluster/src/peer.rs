//! An incarnation of another node, as addresses see it.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use umbel_actors::wire::{ActorPath, Encode, Route, RouteError, Wire};
use umbel_actors::{Exit, System, Watch};

use crate::lane::{ControlSender, DataLane, OpenAsks, Target, Unsent};
use crate::protocol::{LinkId, NodeId};
use crate::topics::Stalls;

/// Maximum number of watches that one node may have on another's actors.
pub(crate) const WATCHES_MAX: usize = 1 << 16;

/// An incarnation of another node. It outlives its links. While no link is up, nothing can be sent
/// to it.
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    /// The system of this node.
    system: System,
    link: ArcSwapOption<PeerLink>,
    /// How long the current link has had no room for publications.
    pub(crate) stalls: Mutex<Stalls>,
}

/// The sending side of a link that is up.
pub(crate) struct PeerLink {
    pub(crate) id: LinkId,
    pub(crate) control: ControlSender,
    pub(crate) data: Arc<DataLane>,
    /// The data lane again, as the trait object that encoding needs.
    pub(crate) wire: Arc<dyn Wire>,
}

impl Peer {
    pub(crate) fn new(id: NodeId, system: System) -> Arc<Self> {
        Arc::new(Self { id, system, link: ArcSwapOption::empty(), stalls: Mutex::default() })
    }

    pub(crate) fn set_link(&self, link: PeerLink) {
        *self.stalls.lock() = Stalls::default();
        self.link.store(Some(Arc::new(link)));
    }

    /// Returns the data lane of the link, if one is up.
    pub(crate) fn data_lane(&self) -> Option<Arc<DataLane>> {
        self.link.load().as_ref().map(|link| link.data.clone())
    }

    pub(crate) fn current_link(&self) -> Option<Arc<PeerLink>> {
        self.link.load_full()
    }

    /// Removes and returns the link if it is the current one.
    pub(crate) fn clear_link(&self, id: LinkId) -> Option<Arc<PeerLink>> {
        let held = self.link.load_full().filter(|held| held.id == id)?;
        self.link.store(None);
        Some(held)
    }

    pub(crate) async fn room(&self, target: &Target) {
        if let Some(lane) = self.data_lane() {
            lane.wait_for_room(target).await;
        }
    }

    pub(crate) async fn flush_large_messages(&self, actor: u64) {
        if let Some(link) = self.link.load_full() {
            link.data.flush_large_messages(actor).await;
        }
    }

    /// Returns the number of asks pending on the link, or none if no link is up.
    pub(crate) fn open_asks(&self) -> OpenAsks {
        self.link.load().as_ref().map_or_else(OpenAsks::default, |link| link.data.open_asks())
    }

    /// Returns how much waits to be written to the peer, or nothing if no link is up.
    pub(crate) fn unsent(&self) -> Unsent {
        let link = self.link.load();
        link.as_ref().map_or_else(Unsent::default, |link| Unsent {
            control_bytes: link.control.bytes(),
            data_bytes: link.data.bytes(),
        })
    }

    fn unreachable(&self) -> RouteError {
        RouteError::Unreachable(self.id.name.to_string())
    }
}

impl Route for Peer {
    fn try_send(&self, to: &ActorPath, schema: u32, encode: Encode<'_>) -> Result<(), RouteError> {
        let link = self.link.load();
        let Some(link) = link.as_ref() else { return Err(self.unreachable()) };
        link.data.try_send(&link.wire, to.actor, schema, encode)
    }

    fn room(&self, to: &ActorPath) -> BoxFuture<'_, ()> {
        let target = Target::Actor(to.actor);
        Box::pin(async move { self.room(&target).await })
    }

    fn system(&self) -> Option<&System> {
        Some(&self.system)
    }

    fn is_linked(&self) -> bool {
        self.link.load().as_ref().is_some_and(|link| !link.data.is_closed())
    }

    fn watch(&self, to: &ActorPath) -> Watch {
        match self.link.load().as_ref() {
            Some(link) => link.data.own_watches.open(to.actor, &link.control),
            None => Watch::new(oneshot::channel().1, Exit::NodeDown),
        }
    }
}
