//! The messages by which a holder notifies the readers of its actors. Any of them may be lost.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use serde::{Deserialize, Serialize};

/// A fact that the store has confirmed. It crosses nodes, so variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Hint {
    /// An actor has new events.
    Events(Arc<NewEvents>),
    /// The state of an actor has changed, or its rows were deleted.
    Changed,
    /// The shards of these bits were claimed. Earlier commits may have had no hint.
    Claimed(u64),
    /// The hints for these shards were sent, up to the events of these numbers.
    Passed(Arc<[(u8, u64)]>),
}

/// The events of one actor in one commit.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewEvents {
    pub(crate) key: Arc<str>,
    /// The actor's last event before them, if the holder knows it.
    pub(crate) previous: Option<EventId>,
    /// The number of the first one.
    pub(crate) first: u64,
    /// The number, the time and the JSON of each. The list is empty if they are too large.
    pub(crate) events: Vec<(u64, i64, Arc<str>)>,
}

/// The identity of an event. After a restore, another event can have the same number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EventId {
    pub(crate) number: u64,
    /// Never 0.
    pub(crate) checksum: u64,
}

/// An item of a subscription to hints.
#[derive(Debug)]
#[non_exhaustive]
pub enum Received {
    /// A hint.
    Hint(Hint),
    /// Hints of this topic may be missing.
    Gap,
    /// A link has ended or begun, so hints of all topics may be missing.
    Interruption,
}

/// The topics that carry hints between the nodes of a cluster.
pub trait HintTopics: Send + Sync {
    /// Returns whether another node subscribes to a topic.
    fn has_subscribers(&self, topic: &str) -> bool;

    /// Sends a hint without waiting.
    fn publish(&self, topic: &str, hint: Hint);

    /// Subscribes to the hints of other nodes. A gap follows when those know the subscription.
    fn subscribe(&self, topic: &str) -> Result<BoxStream<'static, Received>, String>;

    /// Returns a bit for each shard whose holder is another node, is linked, and sends hints.
    fn hinted_shards(&self, kind: &'static str) -> BoxFuture<'_, u64>;

    /// Returns whether the last comparison has found that the holders of a kind have another store.
    fn store_differs(&self, kind: &str) -> bool;
}
