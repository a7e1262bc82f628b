//! Publish and subscribe across all linked nodes.

mod announcer;
mod audience;
mod backlogs;
mod gap_watch;
mod gaps;
mod held_credit;
mod interests;
mod losses;
mod outgoing;
mod sink;
mod stalls;
mod subscription;
mod tap;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{join, join_all};
use thiserror::Error;
use tokio::time::timeout;
use umbel_actors::codec::EncodeError;
use umbel_actors::wire::{self, RouteError};
use umbel_actors::{Address, Delivered, Message, Overflow, RemoteMessage, SUBSCRIPTION_CAPACITY};
use umbel_derive::DebugAsDisplay;

#[cfg(test)]
pub(crate) use self::announcer::Subscribed;
pub(crate) use self::announcer::{Announcement, is_heartbeat};
#[cfg(feature = "fuzzing")]
pub(crate) use self::audience::Audience;
use self::audience::Counts;
pub(crate) use self::backlogs::Backlogs;
pub use self::gap_watch::{Gap, GapWatch};
pub(crate) use self::held_credit::HeldCredit;
pub(crate) use self::interests::Interests;
use self::interests::{Receivers, Route};
use self::losses::Loss;
pub(crate) use self::losses::Losses;
use self::outgoing::{Outgoing, Parcel};
pub(crate) use self::sink::Sink;
use self::sink::TypedSink;
use self::stalls::Patience;
pub(crate) use self::stalls::{Pace, Stalls};
use self::subscription::InterestGuard;
pub use self::subscription::{ClusterForwarding, ClusterSubscription};
pub use self::tap::Tap;
use crate::context::NodeContext;
use crate::node::Node;
pub use crate::protocol::{InterestView, Topic as TopicName, TopicView};
use crate::protocol::{ReplicaError, TextError};

/// The default and the maximum of [`NodeBuilder::topics_max`](crate::NodeBuilder::topics_max).
pub(crate) const TOPICS_DEFAULT: usize = 1 << 21;
pub(crate) const TOPICS_MOST: usize = 1 << 23;

/// The nodes to which a publication is to be sent.
type Routes = Vec<(Arc<Route>, Counts)>;

/// A topic across all linked nodes. A message is sent once to each node that has subscribers, and
/// delivered there to each of them, in the publisher's order.
///
/// A subscription takes effect on another node after it has reached that node over the link.
/// Messages that are published earlier, or while the two nodes are not linked, do not reach the
/// subscriber. Both sides can avoid that: a subscriber can [wait until its subscription is
/// known](ClusterSubscription::wait_until_known), and a publisher can [wait for
/// subscribers](Self::wait_for_subscribers). [`ClusterSubscription::gaps`] reports messages that
/// were lost later, when a link failed or had no room.
///
/// Two nodes exchange messages only if both have the same definition of the type.
/// `docs/guides/changing-messages.md` explains how to change it in a running cluster.
///
/// The node forgets a topic when its last handle, subscription and forwarding on this node have
/// been dropped. The name can then be used for another message type.
pub struct ClusterTopic<T: RemoteMessage + Clone> {
    name: TopicName,
    sink: Arc<TypedSink<T>>,
}

/// An error that prevented a topic from being opened or subscribed to.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum TopicError {
    /// The topic's name is invalid.
    #[error("invalid topic name: {0}")]
    Name(#[from] TextError),
    /// The topic is already used on this node with another message type.
    #[error("topic {topic:?} carries messages of type {carries} here, not {wanted}")]
    OtherMessages {
        /// The topic's name.
        topic: String,
        /// The message type that the topic is used with.
        carries: &'static str,
        /// The requested message type.
        wanted: &'static str,
    },
    /// This node has reached its maximum number of subscribed topics.
    #[error(
        "this node subscribes to too many topics: drop some subscriptions, or raise `NodeBuilder::topics_max`"
    )]
    TooMany(ReplicaError),
}

/// The error is no source, because its text names the limit of the registry.
impl From<ReplicaError> for TopicError {
    fn from(why: ReplicaError) -> Self {
        Self::TooMany(why)
    }
}

/// An error that prevented a message from being published.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The message cannot be encoded or is too large. It was not sent to any subscriber.
    #[error("cannot publish the message: {0}")]
    Unencodable(#[from] EncodeError),
}

/// The delivery of a published message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// Number of subscribers on this node that have the message in their queue.
    pub subscribers_here: usize,
    /// Number of subscribers on this node that did not get the message, because they had no room or
    /// have ended.
    pub subscribers_lost_here: usize,
    /// Number of other nodes that the message was sent to. A node that fails at the same time may
    /// not receive it. Its subscribers can see that with [`ClusterSubscription::missed`].
    pub nodes: usize,
    /// Number of other nodes with subscribers that did not get the message, because they had no
    /// room in time, their link failed first, or their message size limit is too low.
    pub nodes_lost: usize,
    /// Number of other nodes that subscribe to the topic with another definition of the message. It
    /// was not sent to them.
    pub nodes_with_other_messages: usize,
    /// Number of cluster members that are not linked with this node. The message was not sent to
    /// them, and it is unknown whether they subscribe. A node that was declared down is no member.
    pub nodes_not_linked: usize,
}

impl Node {
    /// Opens the topic with this name, which all nodes of the cluster share.
    ///
    /// [`System::topic`](umbel_actors::System::topic) opens another topic, which belongs to one system. Messages do
    /// not pass between the two, even if they have the same name. The node logs a warning then.
    ///
    /// # Errors
    /// Returns a [`TopicError`] if the name is invalid, or used on this node with another message
    /// type.
    pub fn topic<T: RemoteMessage + Clone>(
        &self,
        name: &str,
    ) -> Result<ClusterTopic<T>, TopicError> {
        let context = self.context();
        let topic = TopicName::new(name)?;
        let sink = {
            let mut sinks = context.sinks.lock();
            sinks.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
                let sink: Arc<dyn Sink> = Arc::new(TypedSink::<T>::new(context.clone(), name));
                sinks.insert(topic.clone(), Arc::downgrade(&sink));
                sink
            })
        };
        let (carries, _) = sink.schema();
        let Ok(sink) = sink.as_any().downcast::<TypedSink<T>>() else {
            let (topic, wanted) = (name.to_owned(), T::NAME);
            return Err(TopicError::OtherMessages { topic, carries, wanted });
        };
        Ok(ClusterTopic { name: topic, sink })
    }

    /// Returns whether another node subscribes to a topic, without opening it.
    #[doc(hidden)]
    #[must_use]
    pub fn has_remote_subscribers<T: RemoteMessage>(&self, name: &str) -> bool {
        let interests = &self.context().interests;
        TopicName::new(name)
            .is_ok_and(|it| !interests.subscribed_nodes(&it, T::FINGERPRINT).is_empty())
    }
}

impl<T: RemoteMessage + Clone> ClusterTopic<T> {
    /// Returns the topic's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_str()
    }

    /// Publishes a message to all subscribers. Those with room get it at once, and a full one that
    /// has kept up so far gets a moment to read, as in [`Topic::publish_wait`](umbel_actors::Topic::publish_wait).
    ///
    /// Waits for a node without room for as long as it makes progress, so a slow node slows the
    /// publisher down and loses nothing. A node that takes nothing for 2 s is skipped, and counted in
    /// [`Published::nodes_lost`]. Later calls skip it without a wait, until it has room again. Its
    /// subscribers see the gap in [`ClusterSubscription::missed`].
    ///
    /// The limit is 10 s for a node that has a subscriber with [`Overflow::Wait`], for such a
    /// subscriber on this node, and behind large messages. Both limits grow with a `ping_interval`
    /// above one second.
    ///
    /// If the call is cancelled, the nodes and subscribers that had no room yet count the message as
    /// missed or lost. All others get it, once the call has been polled.
    ///
    /// # Errors
    /// Returns a [`PublishError`] if the message could not be encoded. No subscriber receives it.
    pub async fn publish(&self, message: T) -> Result<Published, PublishError> {
        self.publish_within(Duration::MAX, message).await
    }

    /// Does the same as [`Self::publish`], but waits for at most `deadline`. Nodes and subscribers
    /// that have no room by then do not get the message, and the result counts them.
    ///
    /// # Errors
    /// Returns a [`PublishError`] if the message could not be encoded. No subscriber receives it.
    pub async fn publish_within(
        &self,
        deadline: Duration,
        message: T,
    ) -> Result<Published, PublishError> {
        let (outgoing, nodes, published) = self.prepare(&message, deadline)?;
        let waits = try_send(&outgoing, nodes)
            .into_iter()
            .map(|(parcel, why)| Box::pin(timeout(deadline, parcel.send_later(why))));
        let patience = Patience::new(self.sink.context.config.peers.ping_interval);
        let here = self.sink.here.publish_to_readers(deadline, patience.long, message);
        let (here, sent) = join(here, join_all(waits)).await;
        let lost = sent.into_iter().filter(|sent| *sent != Ok(true)).count();
        Ok(self.conclude(published, here, lost))
    }

    /// Publishes a message to the nodes and subscribers that have room for it now. The others do not
    /// get it, and the result counts them. Never waits.
    ///
    /// A node has no room for a task's next message while its previous large one is in transfer.
    ///
    /// # Errors
    /// Returns a [`PublishError`] if the message could not be encoded. No subscriber receives it.
    pub fn try_publish(&self, message: T) -> Result<Published, PublishError> {
        let (outgoing, nodes, published) = self.prepare(&message, Duration::ZERO)?;
        let lost = try_send(&outgoing, nodes).len();
        Ok(self.conclude(published, self.sink.here.try_publish(message), lost))
    }

    /// Encodes and numbers a message. Returns it with the nodes that should get it, and the result if
    /// all of them do.
    fn prepare(
        &self,
        message: &T,
        deadline: Duration,
    ) -> Result<(Outgoing<'_>, Routes, Published), PublishError> {
        let TypedSink { context, here, wire, .. } = &*self.sink;
        let (topic, schema) = (&self.name, T::FINGERPRINT);
        let (mut payload, max) = (Vec::new(), context.config.message_bytes_max);
        let encode = || {
            wire::scope(wire, || umbel_actors::codec::encode_message(message, &mut payload, max))
        };
        let Receivers { compatible, incompatible } =
            context.interests.address(topic, schema, encode)?;
        let published = Published {
            subscribers_here: self.sink.call_listeners(None, message),
            nodes: compatible.len(),
            nodes_with_other_messages: incompatible.len(),
            nodes_not_linked: context.members_not_linked(),
            ..Published::default()
        };
        for node in incompatible {
            here.count_lost(1);
            context.losses.note(self.name(), node.as_str(), Loss::OtherMessages);
        }
        let (position, payload) = (self.sink.next_position(), Arc::new(payload));
        let is_hurried = deadline < Duration::from_secs(1);
        Ok((
            Outgoing { context, topic, schema, position, payload, is_hurried },
            compatible,
            published,
        ))
    }

    fn conclude(&self, planned: Published, here: Delivered, nodes_lost: usize) -> Published {
        let nodes = planned.nodes - nodes_lost;
        let subscribers_here = planned.subscribers_here + here.subscribers;
        if nodes_lost > 0 {
            self.sink.here.count_lost(nodes_lost as u64);
        } else if subscribers_here + nodes == 0 {
            self.sink.warn_of_system_topic();
        }
        Published {
            subscribers_here,
            subscribers_lost_here: here.subscribers_lost,
            nodes,
            nodes_lost,
            ..planned
        }
    }

    /// Waits until at least `nodes` other nodes subscribe to the topic with the same definition of
    /// its messages. Returns `false` if `deadline` expires first.
    pub async fn wait_for_subscribers(&self, nodes: usize, deadline: Duration) -> bool {
        let enough =
            self.sink.context.interests.until_subscribed(&self.name, T::FINGERPRINT, nodes);
        timeout(deadline, enough).await.is_ok()
    }

    /// Subscribes with a queue of [`SUBSCRIPTION_CAPACITY`] messages that drops the oldest when it
    /// is full.
    ///
    /// Other nodes learn of the subscription over their links, a moment after this method returns.
    /// Messages that they publish before that are not delivered. A later message of this node does not
    /// overtake the subscription, so its receiver can publish at once. For any other publisher, call
    /// [`ClusterSubscription::wait_until_known`].
    ///
    /// # Errors
    /// Returns [`TopicError::TooMany`] if this node subscribes to too many topics.
    pub fn subscribe(&self) -> Result<ClusterSubscription<T>, TopicError> {
        self.subscribe_with(SUBSCRIPTION_CAPACITY, Overflow::default())
    }

    /// Subscribes with a queue of `capacity` messages. `overflow` decides what happens when it is
    /// full.
    ///
    /// # Errors
    /// Returns [`TopicError::TooMany`] if this node subscribes to too many topics.
    pub fn subscribe_with(
        &self,
        capacity: usize,
        overflow: Overflow,
    ) -> Result<ClusterSubscription<T>, TopicError> {
        let queue = self.sink.here.subscribe_with(capacity, overflow);
        Ok(ClusterSubscription { queue, interest: self.interest(overflow)? })
    }

    /// Forwards every message to an actor's mailbox, as
    /// [`Topic::forward`](umbel_actors::Topic::forward) does.
    ///
    /// # Errors
    /// Returns [`TopicError::TooMany`] if this node subscribes to too many topics.
    pub fn forward<M: Message>(
        &self,
        to: &Address<M>,
        map: impl Fn(T) -> M + Send + 'static,
    ) -> Result<ClusterForwarding, TopicError> {
        let forwarding = self.sink.here.forward(to, map);
        Ok(ClusterForwarding { forwarding, interest: self.interest(Overflow::DropNewest)? })
    }

    fn interest(&self, overflow: Overflow) -> Result<InterestGuard, TopicError> {
        let (context, sink) = (self.sink.context.clone(), self.sink.clone());
        let waiting = (overflow == Overflow::Wait).then(|| sink.waiting.clone());
        Ok(InterestGuard::new(context, self.name.clone(), sink, waiting)?)
    }
}

/// Runs the one task that all topics of a node share. Never returns.
pub(crate) async fn run(context: Arc<NodeContext>) {
    join(context.interests.run(), context.backlogs.run()).await;
}

/// Sends a publication to each node that has room. Returns the rest, each with its obstacle.
fn try_send<'a>(outgoing: &'a Outgoing<'a>, nodes: Routes) -> Vec<(Parcel<'a>, RouteError)> {
    let parcels = nodes.into_iter().map(|(route, counts)| Parcel::new(outgoing, route, counts));
    parcels.filter_map(|mut parcel| parcel.try_send().err().map(|why| (parcel, why))).collect()
}

impl<T: RemoteMessage + Clone> Clone for ClusterTopic<T> {
    fn clone(&self) -> Self {
        Self { name: self.name.clone(), sink: self.sink.clone() }
    }
}

impl<T: RemoteMessage + Clone> fmt::Debug for ClusterTopic<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterTopic").field(&self.name).finish()
    }
}

#[cfg(test)]
mod tests;
