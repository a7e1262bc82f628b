//! Events between the nodes of a cluster.

use std::fmt;

use futures_util::future::BoxFuture;
use serde::de::Visitor;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::{Overflow, Subscription, System, Topic, codec};
use umbel_cluster::{ClusterSubscription, ClusterTopic, Node, TopicError};
use umbel_modules::{
    EventBus, EventError, EventOptions, EventSource, LocalEvents, Occurrence, Payload,
};

/// The prefix of the local topics that carry events to the handlers of the same process.
const LOCAL_PREFIX: &str = "umbel.events/";

/// Distributes events to all nodes that are linked with this one. Cheap to clone.
///
/// A subscriber receives the events of another node once that node has learned of the subscription.
/// Events that are published while two nodes are not linked do not reach the other node.
///
/// When the queue of a handler is full, publishers in the same process wait for it. Publishers on
/// other nodes do not wait: the handler's queue drops the oldest event from other nodes.
#[derive(Clone)]
pub struct ClusterEvents {
    node: Node,
    /// The events of this process for its own handlers, so that publishers can wait for them.
    local: LocalEvents,
}

impl ClusterEvents {
    /// Returns the event bus of a node.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        Self { node: node.clone(), local: LocalEvents::with_prefix(node.system(), LOCAL_PREFIX) }
    }

    fn topic(&self, topic: &str) -> Result<ClusterTopic<Occurrence>, EventError> {
        self.node.topic(topic).map_err(|why| topic_error(topic, &why))
    }
}

impl EventBus for ClusterEvents {
    fn publish<'a>(
        &'a self,
        topic: &'a str,
        event: Occurrence,
    ) -> BoxFuture<'a, Result<usize, EventError>> {
        Box::pin(async move {
            let marked = Occurrence(Payload::new(LocalEvent(event.0.clone())));
            let published = self.topic(topic)?.publish(marked).await;
            let published = published.map_err(|why| EventError::Unpublished {
                topic: topic.to_owned(),
                why: why.to_string(),
            })?;
            self.local.publish(topic, event).await?;
            Ok(published.subscribers_here + published.nodes)
        })
    }

    fn subscribe(&self, topic: &str, capacity: usize) -> Result<Box<dyn EventSource>, EventError> {
        let subscription = self.topic(topic)?.subscribe_with(capacity, Overflow::DropOldest);
        Ok(Box::new(ClusterSource(subscription.map_err(|why| topic_error(topic, &why))?)))
    }

    fn subscribe_with(
        &self,
        topic: &str,
        options: &EventOptions,
    ) -> Result<Box<dyn EventSource>, EventError> {
        let local = self.local.subscribe_with(topic, options)?;
        let cluster = self.topic(topic)?;
        let subscribed = subscribe_all(&cluster).map_err(|why| topic_error(topic, &why))?;
        let queue = Topic::new(topic);
        let remote = queue.subscribe_with(options.capacity, Overflow::DropOldest);
        let system = self.node.system().clone();
        let forwarding = tokio::spawn(forward_from_other_nodes(system, cluster, subscribed, queue));
        Ok(Box::new(HandlerSource {
            _forwarding: AbortOnDropHandle::new(forwarding),
            local,
            remote,
        }))
    }
}

/// An event that was published in this process. Its handlers also get it from
/// [`ClusterEvents::local`], so this mark keeps them from handling it twice. To other nodes, it is
/// encoded like the event itself.
#[derive(Clone)]
struct LocalEvent(Payload);

impl Serialize for LocalEvent {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A payload is sent between nodes as the bytes of its JSON.
        let mut encoded = Vec::new();
        codec::encode(&self.0, &mut encoded, usize::MAX).map_err(S::Error::custom)?;
        let json = codec::decode::<Json>(&encoded, codec::Limits::default());
        let Json(json) = json.map_err(S::Error::custom)?;
        RawValue::from_string(json).map_err(S::Error::custom)?.serialize(serializer)
    }
}

/// The JSON text in the bytes of a payload.
struct Json(String);

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Json;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the bytes of a UTF-8 text")
            }
            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Json, E> {
                String::from_utf8(bytes.to_vec()).map(Json).map_err(E::custom)
            }
        }
        deserializer.deserialize_bytes(Text)
    }
}

/// Subscribes to a topic for a reader that never blocks. Publishers wait when the queue is full, so
/// no event is lost.
fn subscribe_all(
    topic: &ClusterTopic<Occurrence>,
) -> Result<ClusterSubscription<Occurrence>, TopicError> {
    topic.subscribe_with(umbel_actors::SUBSCRIPTION_CAPACITY, Overflow::Wait)
}

/// Forwards the events that other nodes have published.
async fn forward_from_other_nodes(
    system: System,
    topic: ClusterTopic<Occurrence>,
    mut subscribed: ClusterSubscription<Occurrence>,
    to: Topic<Occurrence>,
) {
    loop {
        while let Some(event) = subscribed.recv().await {
            if event.0.peek::<LocalEvent>().is_none() {
                to.publish(event);
            }
        }
        // In a system that has stopped, each new subscription ends at once.
        if system.is_stopping() {
            return;
        }
        // The subscription was disconnected because the whole process was suspended for some
        // seconds. Subscribe again.
        match subscribe_all(&topic) {
            Ok(again) => subscribed = again,
            Err(why) => {
                let topic = topic.name();
                return tracing::error!(target: "umbel::module", topic, %why, "failed to subscribe again: events of other nodes are no longer received");
            }
        }
    }
}

fn topic_error(topic: &str, why: &TopicError) -> EventError {
    EventError::Topic { topic: topic.to_owned(), why: why.to_string() }
}

/// A subscription to the events of all nodes.
struct ClusterSource(ClusterSubscription<Occurrence>);

impl EventSource for ClusterSource {
    fn next(&mut self) -> BoxFuture<'_, Option<Occurrence>> {
        Box::pin(async {
            let event = self.0.recv().await?;
            let unmarked = event.0.peek().map(|LocalEvent(event)| Occurrence(event.clone()));
            Some(unmarked.unwrap_or(event))
        })
    }

    fn lost(&self) -> u64 {
        self.0.lost()
    }
}

/// The subscription of an event handler: events of this process, whose publishers wait for room,
/// and events of other nodes.
struct HandlerSource {
    _forwarding: AbortOnDropHandle<()>,
    local: Box<dyn EventSource>,
    remote: Subscription<Occurrence>,
}

impl EventSource for HandlerSource {
    fn next(&mut self) -> BoxFuture<'_, Option<Occurrence>> {
        Box::pin(async {
            tokio::select! {
                event = self.local.next() => event,
                Some(event) = self.remote.recv() => Some(event),
            }
        })
    }

    fn lost(&self) -> u64 {
        self.local.lost() + self.remote.lost()
    }
}

impl fmt::Debug for ClusterEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterEvents").field(&self.node.id()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marked_and_unmarked_events_have_the_same_encoding() {
        #[derive(Clone, Serialize)]
        struct Event {
            zebra: u128,
            ape: f64,
            text: &'static str,
        }
        let event =
            Payload::new(Event { zebra: u128::MAX, ape: 936.2395387648645, text: "tea \"é\"" });
        let encoded = |event: Payload| {
            let mut bytes = Vec::new();
            codec::encode(&Occurrence(event), &mut bytes, 1 << 20).unwrap();
            bytes
        };
        assert_eq!(encoded(Payload::new(LocalEvent(event.clone()))), encoded(event));
    }
}
