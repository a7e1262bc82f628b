//! Events between the nodes of a cluster.

mod exchange;
mod pacing;
mod queue;

use std::fmt;
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use futures_util::future::{BoxFuture, join, poll_immediate};
use serde::de::Visitor;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use umbel_actors::{Overflow, TraceContext, codec, wire};
use umbel_cluster::__private::Tap;
use umbel_cluster::{ClusterSubscription, ClusterTopic, Node, TopicError};
use umbel_services::Payload;

use self::pacing::Pacing;
use self::queue::{Arrival, Queue};
use crate::modules::events::{
    EventBus, EventError, EventOptions, EventSource, LocalEvents, Occurrence,
};

/// The prefix of the local topics that carry events to the handlers of the same process.
const LOCAL_PREFIX: &str = "umbel.events/";

/// Distributes events to all nodes that are linked with this one. Cheap to clone.
///
/// A subscriber receives the events of another node once that node has learned of the subscription.
/// Events that are published while two nodes are not linked do not reach the other node.
///
/// When the queue of a handler is full, publishers on all nodes wait for it. Other messages between
/// the nodes are not delayed by that.
#[derive(Clone)]
pub struct ClusterEvents {
    node: Node,
    /// The events of this process for its own handlers, so that publishers can wait for them.
    local: LocalEvents,
    /// Started at the first use.
    pacing: Arc<OnceLock<Arc<Pacing>>>,
}

impl ClusterEvents {
    /// Returns the event bus of a node.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        let local = LocalEvents::with_prefix(node.system(), LOCAL_PREFIX);
        Self { node: node.clone(), local, pacing: Arc::default() }
    }

    fn pacing(&self, topic: &str) -> Result<&Arc<Pacing>, EventError> {
        if let Some(pacing) = self.pacing.get() {
            return Ok(pacing);
        }
        let pacing = Pacing::of(&self.node, &self.local).map_err(|why| topic_error(topic, &why))?;
        Ok(self.pacing.get_or_init(|| pacing))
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
            let to = self.topic(topic)?;
            let pacing = self.pacing(topic)?;
            let mut remote = pin!(pacing.publish(&to, marked));
            let local = pacing.exchange.local.publish(topic, event);
            let (local, reached) = match poll_immediate(&mut remote).await {
                Some(Err(why @ EventError::Unpublished { .. })) => return Err(why),
                Some(reached) => (local.await, reached),
                None => join(local, remote).await,
            };
            local.and(reached)
        })
    }

    fn delivers_in_first_poll(&self) -> bool {
        true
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
        let pacing = self.pacing(topic)?.clone();
        let remote = Arc::new(Queue::new(options));
        pacing.exchange.add(topic, &remote);
        let queue = remote.clone();
        let traces = self.node.system().traces().cloned();
        let tap = self.topic(topic)?.tap(move |from, event| {
            if event.0.peek::<LocalEvent>().is_none() {
                let trace = traces.as_deref().and_then(wire::current_trace);
                let from = from.cloned().unwrap_or_default();
                queue.push(Arrival { from, event: event.clone(), trace });
            }
        });
        Ok(Box::new(HandlerSource {
            tap: tap.map_err(|why| topic_error(topic, &why))?,
            local,
            remote,
            prefers_remote: false,
            trace: None,
            _pacing: pacing,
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

/// The subscription of an event handler. It takes turns between the events of this process and
/// those of other nodes.
struct HandlerSource {
    tap: Tap<Occurrence>,
    local: Box<dyn EventSource>,
    remote: Arc<Queue>,
    prefers_remote: bool,
    /// The trace of the latest event.
    trace: Option<TraceContext>,
    /// Answers the publishers, even if the bus is dropped.
    _pacing: Arc<Pacing>,
}

impl EventSource for HandlerSource {
    fn next(&mut self) -> BoxFuture<'_, Option<Occurrence>> {
        Box::pin(async {
            let preferred = self.prefers_remote.then(|| self.remote.try_pop()).flatten();
            let arrival = match preferred {
                Some(arrival) => arrival,
                None => tokio::select! {
                    biased;
                    event = self.local.next() => {
                        if event.is_some() {
                            self.prefers_remote = true;
                            self.trace = self.local.take_trace();
                            return event;
                        }
                        self.remote.try_pop()?
                    }
                    arrival = self.remote.pop() => arrival,
                },
            };
            self.prefers_remote = false;
            self.trace = arrival.trace;
            Some(arrival.event)
        })
    }

    fn lost(&self) -> u64 {
        (self.local.lost() + self.remote.lost()).saturating_add(self.tap.missed())
    }

    fn take_trace(&mut self) -> Option<TraceContext> {
        self.trace.take()
    }

    fn stop_receiving(&mut self) {
        self.tap.withdraw();
    }
}

impl Drop for HandlerSource {
    /// Releases the publishers that wait.
    fn drop(&mut self) {
        self.remote.clear();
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
