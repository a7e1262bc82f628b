//! The place in which durable actors run: one system, or the nodes of a cluster.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use thiserror::Error;
use tokio::time::Instant;
use umbel_actors::System;
use umbel_derive::DebugAsDisplay;

use crate::feeds::hints::HintTopics;
use crate::options::Failover;
use crate::requests::inbox::Inbox;
use crate::requests::request::{Outcome, Request};
use crate::store::{Deployment, Store};

/// The place in which durable actors run: a [`System`] for one process, or the `Ownership` of a node for a
/// cluster. The compiler infers `Form`.
#[diagnostic::on_unimplemented(
    message = "durable actors cannot run on a `{Self}`",
    note = "pass a `&System`, or an `&Ownership` for a cluster"
)]
pub trait Home<Form> {
    /// Returns the system, the deployment, and the way to other nodes.
    #[doc(hidden)]
    fn parts(&self) -> (System, Deployment, Option<Arc<dyn Cluster>>);
}

impl Home<()> for System {
    fn parts(&self) -> (System, Deployment, Option<Arc<dyn Cluster>>) {
        (self.clone(), Deployment::Alone, None)
    }
}

/// The nodes that share the shards. A cluster only says which node should claim a shard, and the store
/// decides which one holds it.
pub trait Cluster: HintTopics + 'static {
    /// Lets the cluster [grant](Inbox::grant) shards of a kind to this node, if the other holders have the
    /// same store.
    fn host(
        &self,
        kind: &'static str,
        inbox: Arc<Inbox>,
        store: Arc<dyn Store>,
        failover: Failover,
    ) -> BoxFuture<'_, Result<(), StartError>>;

    /// Hands this node's shards of a kind over, and cancels their turns at `until`. Returns one line for each loss.
    /// [`host`](Self::host) may follow again.
    fn unhost(&self, kind: &'static str, until: Instant) -> BoxFuture<'_, Vec<String>>;

    /// Returns whether another node holds a shard of a kind, as far as this node knows.
    fn has_other_holder(&self, kind: &str) -> bool;

    /// Returns the shards of a kind that this node has by the cluster's newest decisions. Waits while it cannot learn those.
    fn granted(&self, kind: &'static str) -> BoxFuture<'static, Vec<u8>>;

    /// Lets this node give way while only other nodes can write to its store, also if it runs no kind.
    fn watch_store(&self, store: Arc<dyn Store>);

    /// Begins to compare a store with that of the holders of a kind, in the background. A second call does nothing.
    fn compare_store(&self, kind: &'static str, store: Arc<dyn Store>);

    /// Returns whether the holders of a kind have another store, after a comparison that takes at most `within`.
    fn has_other_store<'a>(&'a self, kind: &'a str, within: Duration) -> BoxFuture<'a, bool>;

    /// Returns whether a kind runs on another store, if a new comparison can prove that.
    fn runs_elsewhere<'a>(
        &'a self,
        kind: &'a str,
        store: Arc<dyn Store>,
    ) -> BoxFuture<'a, Option<bool>>;

    /// Returns whether this node wants to run a kind, and has not proved that its store is that of the others.
    fn doubts_store(&self) -> bool;

    /// Sends a request to the holder of its key, once.
    ///
    /// Without a reachable holder, a tell gets [`Outcome::Later`] within about a second. No holder handles it then.
    fn send(
        &self,
        kind: &'static str,
        request: Request,
        within: Duration,
    ) -> BoxFuture<'_, Outcome>;

    /// Sends a request that may be repeated, as [`send`](Self::send) does. The wait also ends if the holder is replaced.
    ///
    /// The error names the holder, if that may have got the request and is no longer in reach.
    fn send_repeatable(
        &self,
        kind: &'static str,
        request: Request,
        within: Duration,
    ) -> BoxFuture<'_, Result<Outcome, Holder>>;

    /// Returns whether this node has heard from a process in the last few seconds, and is still linked with it.
    fn hears(&self, holder: &Holder) -> bool;

    /// Notifies the holder of a shard that it has new mail. The hint may be lost.
    fn hint(&self, kind: &'static str, shard: u8);
}

/// A process that has held a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The name of its node.
    pub node: String,
    /// Its incarnation, if that is known.
    pub incarnation: Option<u64>,
}

/// The reason why durable actors were not started.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The store cannot serve this deployment, or other nodes run the kind with another database.
    #[error("{0}")]
    Store(String),
    /// The name, the format or an option of a kind is wrong.
    #[error("cannot run the durable actors `{kind}`: {why}")]
    Invalid {
        /// The kind.
        kind: &'static str,
        /// The mistake.
        why: &'static str,
    },
    /// The system or the cluster has not accepted the kind. Call again, unless the system stops.
    #[error("the durable actors `{kind}` were not started: {why}")]
    NotStarted {
        /// The kind.
        kind: &'static str,
        /// The cause.
        why: String,
    },
}
