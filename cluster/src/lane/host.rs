//! The interface between a lane and its node.

use std::any::Any;
use std::sync::Arc;

use tokio::runtime::Handle;
use umbel_actors::__private::owned::Locator;
use umbel_actors::codec::Limits;
use umbel_actors::wire::{ActorPath, Charge, Deliver, Imported, WireError};
use umbel_actors::{DeadLetter, System, Traces};

use super::frame::Place;
use crate::fences::Fences;

/// The services of its node that a lane uses.
pub(crate) trait LaneHost: Send + Sync + 'static {
    /// Makes an actor of this node reachable from other nodes, and returns its path.
    fn export(&self, actor: Arc<dyn Deliver>) -> ActorPath;

    /// Resolves a path that a peer sent.
    fn import(&self, path: &ActorPath) -> Result<Imported, WireError>;

    /// Resolves the path of an actor that the cluster owns.
    fn locate(&self, _: &ActorPath) -> Option<Arc<Locator>> {
        None
    }

    /// Returns the part of the node that runs owned actors.
    fn owner(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        None
    }

    /// Returns the node's system, and the runtime for code of the user.
    fn application(&self) -> Option<(System, Handle)> {
        None
    }

    /// Returns the fences against former holders of owned names.
    fn fences(&self) -> Option<&Fences> {
        None
    }

    /// Returns a reachable actor of this node by its id.
    fn actor(&self, id: u64) -> Option<Arc<dyn Deliver>>;

    /// Delivers a publication from another node to the local subscribers. The charge is released as
    /// soon as no subscriber holds the publication beyond its queue's own limit.
    fn publication(&self, publication: &Publication<'_>, charge: Charge);

    /// Returns the tracing integration, if one is installed.
    fn traces(&self) -> Option<Arc<dyn Traces>> {
        None
    }

    /// Returns the label of a peer in metrics.
    fn label_of(&self, peer: &Arc<str>) -> Arc<str> {
        peer.clone()
    }

    /// Reports a message that could not be delivered.
    fn dead_letter(&self, letter: DeadLetter);
}

/// A publication that arrived from another node.
pub(crate) struct Publication<'a> {
    /// The name of the publisher's node.
    pub(crate) from: &'a Arc<str>,
    pub(crate) place: Option<Place>,
    pub(crate) topic: &'a str,
    pub(crate) schema: u32,
    pub(crate) payload: &'a [u8],
    pub(crate) limits: Limits,
}
