//! The interface between a node and `umbel-ownership`.

use std::any::Any;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::__private::owned::{Locator, Stamp};
use umbel_actors::ShutdownReport;
use umbel_actors::wire::{ActorPath, Imported};

use crate::node::Node;
use crate::protocol::{ClusterName, NodeId, Profile};

/// A function that adds the losses since its creation to a report.
pub type Account = Box<dyn FnOnce(&mut ShutdownReport) + Send>;

/// The part of a node that runs owned actors.
pub trait Owner: Any + Send + Sync {
    /// Resolves the path of an owned actor. Returns `None` for all other paths.
    fn locate(&self, path: &ActorPath) -> Option<Arc<Locator>>;

    /// Returns whether this node does its share for the quorum, so that the next one may be restarted.
    fn is_ready(&self) -> bool;

    /// Returns the reason why this node leaves its work to others, if it does. It is not ready then.
    fn gives_way(&self) -> Option<&'static str>;

    /// Moves the owned actors to other nodes, because this one leaves within `deadline`. Uses only a part of that.
    fn hand_over(&self, deadline: Duration) -> BoxFuture<'_, ()>;

    /// Returns whether asks have moved to another node, whose answers still pass through this one.
    fn has_moved_asks(&self) -> bool;

    /// Begins to count the messages and states that this node loses.
    fn account(&self) -> Account;

    /// Returns the actors that a hand-over has not moved in time, each with the reason.
    fn unmoved(&self) -> Vec<String>;

    /// Waits until this part has closed its files, after the system has stopped.
    fn ended(&self) -> BoxFuture<'_, ()>;
}

/// Records that a running node will never run owned actors again, so that its process ends.
pub fn refuse(node: &Node, why: String) {
    // The first reason counts.
    let _ = node.context().refusal.set(why);
}

/// Waits until a node is [refused](refuse), and returns the reason.
pub async fn refusal(node: &Node) -> String {
    node.context().refusal.wait().await.clone()
}

#[doc(hidden)]
impl Node {
    /// Sets the part of this node that runs owned actors.
    pub fn set_owner(&self, owner: Weak<dyn Owner>) {
        *self.context().owner.write() = Some(owner);
    }

    /// Returns the part of this node that runs owned actors, while there is one.
    #[must_use]
    pub fn owner(&self) -> Option<Arc<dyn Owner>> {
        self.context().owner()
    }

    /// Returns the name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &ClusterName {
        &self.context().identity.cluster
    }

    /// Returns the roles and the version of this node.
    #[must_use]
    pub fn profile(&self) -> &Profile {
        &self.context().profile
    }

    /// Resolves an exported actor of any node.
    #[must_use]
    pub fn import(&self, node: &NodeId, actor: u64) -> (ActorPath, Imported) {
        let (name, incarnation) = (node.name.as_str().into(), node.incarnation.0);
        (ActorPath { node: name, incarnation, actor }, self.context().import_from(node, actor))
    }

    /// Rejects all further messages from earlier holders of a name.
    pub fn fence(&self, stamp: Stamp) {
        self.context().fences.pass(stamp, || ());
    }

    /// Waits until the large messages that are now in transfer to an actor have arrived. Small
    /// messages of other senders could overtake them.
    pub async fn flush_large_messages(&self, node: &NodeId, actor: u64) {
        self.context().peer(node).flush_large_messages(actor).await;
    }
}
