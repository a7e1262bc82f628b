//! Subscriptions and forwardings of a cluster topic.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use tokio::sync::watch;
use umbel_actors::__private::topic::LossCount;
use umbel_actors::{Forwarding, Subscription};

use super::gap_watch::{Counters, GapWatch, Seen};
use super::sink::Sink;
use super::stalls::Pace;
use crate::context::NodeContext;
use crate::protocol::{ReplicaError, Topic as TopicName};

/// Announces a subscription to the other nodes while it exists.
pub(super) struct InterestGuard {
    context: Arc<NodeContext>,
    topic: TopicName,
    /// Receives the publications of other nodes.
    sink: Arc<dyn Sink>,
    /// Number of publications that were already missing when this subscription began.
    missed_before: u64,
    seen: Seen,
    /// Ends the watches of gaps when it is dropped.
    watches: OnceLock<watch::Sender<()>>,
    /// The sink's token, if this subscription makes publishers wait.
    waiting: Option<Arc<()>>,
}

impl InterestGuard {
    pub(super) fn new(
        context: Arc<NodeContext>,
        topic: TopicName,
        sink: Arc<dyn Sink>,
        waiting: Option<Arc<()>>,
    ) -> Result<Self, ReplicaError> {
        let (_, schema) = sink.schema();
        // The lock keeps the first publication waiting until its token is known.
        let mut gaps = sink.gaps().lock();
        let interruptions = context.interests.interruptions.get();
        gaps.subscribed(context.interests.subscribe(&topic, schema, pace(waiting.as_ref()))?);
        let missed_before = gaps.missed();
        let seen = Seen { lost: 0, missed: sink.missing().get(), interruptions };
        drop(gaps);
        Ok(Self { context, topic, sink, missed_before, seen, watches: OnceLock::new(), waiting })
    }

    pub(super) fn missed(&self) -> u64 {
        self.sink.gaps().lock().missed().saturating_sub(self.missed_before)
    }

    fn gaps(&self, lost: Arc<LossCount>) -> GapWatch {
        let (context, sink) = (self.context.clone(), self.sink.clone());
        let subscription = self.watches.get_or_init(watch::Sender::default).subscribe();
        GapWatch::new(Counters { context, sink, lost, seen: self.seen, subscription })
    }

    async fn wait_until_known(&self, deadline: Duration) -> bool {
        tokio::time::timeout(deadline, self.context.interests.until_known()).await.is_ok()
    }
}

impl Drop for InterestGuard {
    fn drop(&mut self) {
        self.context.interests.unsubscribe(&self.topic, pace(self.waiting.as_ref()));
    }
}

fn pace(waiting: Option<&Arc<()>>) -> Pace {
    waiting.map_or(Pace::Drops, |_| Pace::Waits)
}

/// A queue of the messages published to a topic on any node. Dropping it unsubscribes.
pub struct ClusterSubscription<T> {
    pub(super) queue: Subscription<T>,
    pub(super) interest: InterestGuard,
}

impl<T> ClusterSubscription<T> {
    /// Waits for the next message. Returns `None` after the subscriber was disconnected, or the
    /// node's system has shut down.
    ///
    /// Cancel safe: no message is lost.
    pub async fn recv(&mut self) -> Option<T> {
        self.queue.recv().await
    }

    /// Returns the next message if there is one in the queue.
    pub fn try_recv(&mut self) -> Option<T> {
        self.queue.try_recv()
    }

    /// Returns the number of messages that were dropped because this subscriber's queue was full.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.queue.lost()
    }

    /// Returns the number of other nodes' messages that did not reach this node since it
    /// subscribed, because their link was down or failed, or had no room for them.
    ///
    /// They are counted as soon as the link works again. Messages that this node cannot decode count,
    /// too.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.interest.missed()
    }

    /// Returns a watch that reports each rise of [`Self::lost`] and [`Self::missed`], and each
    /// interruption of a link.
    #[must_use]
    pub fn gaps(&self) -> GapWatch {
        self.interest.gaps(self.queue.loss_count())
    }

    /// Waits until every node that is linked now knows this subscription. Messages that those nodes
    /// publish afterwards are delivered. Returns `false` if `deadline` expires first.
    ///
    /// Call this before you ask another node to publish something.
    pub async fn wait_until_known(&self, deadline: Duration) -> bool {
        self.interest.wait_until_known(deadline).await
    }
}

impl<T> Stream for ClusterSubscription<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        Pin::new(&mut self.queue).poll_next(cx)
    }
}

/// Forwards a topic's messages to an actor's mailbox. Dropping it unsubscribes.
#[must_use = "dropping the handle ends the subscription"]
pub struct ClusterForwarding {
    pub(super) forwarding: Forwarding,
    pub(super) interest: InterestGuard,
}

impl ClusterForwarding {
    /// Returns the number of messages that were dropped because the mailbox was full.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.forwarding.lost()
    }

    /// Returns the number of other nodes' messages that did not reach this node since it
    /// subscribed, because their link was down or failed, or had no room for them.
    ///
    /// They are counted as soon as the link works again. Messages that this node cannot decode count,
    /// too.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.interest.missed()
    }

    /// Returns a watch that reports each rise of [`Self::lost`] and [`Self::missed`], and each
    /// interruption of a link.
    #[must_use]
    pub fn gaps(&self) -> GapWatch {
        self.interest.gaps(self.forwarding.loss_count())
    }

    /// Waits until every node that is linked now knows this subscription. Messages that those nodes
    /// publish afterwards are delivered. Returns `false` if `deadline` expires first.
    ///
    /// Call this before you ask another node to publish something.
    pub async fn wait_until_known(&self, deadline: Duration) -> bool {
        self.interest.wait_until_known(deadline).await
    }
}

impl<T> fmt::Debug for ClusterSubscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterSubscription").field("queue", &self.queue).finish_non_exhaustive()
    }
}

impl fmt::Debug for ClusterForwarding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterForwarding").field("lost", &self.lost()).finish_non_exhaustive()
    }
}
