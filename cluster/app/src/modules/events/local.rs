//! Events within one system.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use tokio::time::timeout;
use umbel_actors::{Overflow, Subscription, System, Topic, TopicTypeError, TraceContext};
use umbel_services::Payload;

use super::reader::Traced;
use super::wait_graph::WaitGraph;
use super::{EventBus, EventError, EventOptions, EventSource, Occurrence, WhenFull};
use crate::modules::activity::Activity;

/// Maximum time for which [`Events::publish`](crate::modules::Events::publish) waits for room in the queues
/// of handlers.
pub const PUBLISH_WITHIN: Duration = Duration::from_secs(10);

/// Distributes events within one system.
#[derive(Clone, Debug)]
pub(crate) struct LocalEvents {
    system: System,
    prefix: &'static str,
    waits: WaitGraph,
}

impl LocalEvents {
    /// Returns the event bus of a system.
    #[must_use]
    pub(crate) fn new(system: &System) -> Self {
        Self::with_prefix(system, "")
    }

    /// Returns an event bus that uses topics of the system whose names begin with `prefix`. A bus
    /// between several processes needs such separate topics for the events of its own process.
    #[must_use]
    pub(crate) fn with_prefix(system: &System, prefix: &'static str) -> Self {
        Self { system: system.clone(), prefix, waits: WaitGraph::default() }
    }

    /// Records that a handler of `handled` waits for one of `topic`, until the result is dropped.
    /// Returns `None` if that would be a deadlock.
    #[cfg(feature = "ownership")]
    #[must_use]
    pub(crate) fn record_wait(&self, handled: &str, topic: &str) -> Option<impl Send + use<>> {
        self.waits.wait(handled, topic)
    }

    /// Returns `topic`, and the topics whose handlers wait for it.
    #[cfg(feature = "ownership")]
    #[must_use]
    pub(crate) fn blocked_by(&self, topic: &str) -> Vec<String> {
        self.waits.blocked_by(topic)
    }

    fn topic(&self, topic: &str) -> Result<Topic<Occurrence>, EventError> {
        let wrong = |why: TopicTypeError| EventError::Topic {
            topic: topic.to_owned(),
            why: why.to_string(),
        };
        self.system.topic(&format!("{}{topic}", self.prefix)).map_err(wrong)
    }

    async fn publish(&self, topic: &str, event: Occurrence) -> Result<usize, EventError> {
        let to = self.topic(topic)?;
        let event = match self.system.traces().and_then(|traces| traces.current()) {
            None => event,
            trace => Occurrence(Payload::new(Traced { event, trace })),
        };
        let mut publishing = pin!(to.publish_unpaced(event));
        if let Some(reached) = publishing.as_mut().now_or_never() {
            return Ok(reached);
        }
        // A subscriber's queue is full. If this future gives up, that subscriber counts the event
        // as lost.
        let _waiting = match Activity::handled_topic() {
            None => None,
            Some(handled) => Some(self.waits.wait(handled, topic).ok_or_else(|| {
                EventError::Circle { topic: topic.to_owned(), handled: handled.to_owned() }
            })?),
        };
        timeout(PUBLISH_WITHIN, publishing)
            .await
            .map_err(|_| EventError::NoRoom { topic: topic.to_owned(), waited: PUBLISH_WITHIN })
    }
}

impl EventBus for LocalEvents {
    fn publish<'a>(
        &'a self,
        topic: &'a str,
        event: Occurrence,
    ) -> BoxFuture<'a, Result<usize, EventError>> {
        Box::pin(self.publish(topic, event))
    }

    fn delivers_in_first_poll(&self) -> bool {
        true
    }

    fn subscribe(&self, topic: &str, capacity: usize) -> Result<Box<dyn EventSource>, EventError> {
        let options = EventOptions::new().capacity(capacity).when_full(WhenFull::DropOldest);
        self.subscribe_with(topic, &options)
    }

    fn subscribe_with(
        &self,
        topic: &str,
        options: &EventOptions,
    ) -> Result<Box<dyn EventSource>, EventError> {
        let overflow = match options.when_full {
            WhenFull::Wait => Overflow::Wait,
            WhenFull::DropOldest => Overflow::DropOldest,
        };
        let subscription = self.topic(topic)?.subscribe_with(options.capacity, overflow);
        Ok(Box::new(Local { subscription, trace: None }))
    }
}

/// A direct subscriber of the system's topic reads the event without its trace.
impl Serialize for Traced {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.event.0.to_json().map_err(S::Error::custom)?.serialize(serializer)
    }
}

struct Local {
    subscription: Subscription<Occurrence>,
    /// The trace of the latest event.
    trace: Option<TraceContext>,
}

impl EventSource for Local {
    fn next(&mut self) -> BoxFuture<'_, Option<Occurrence>> {
        Box::pin(async {
            let event = self.subscription.recv().await?;
            let traced = event.0.peek::<Traced>().cloned();
            let Traced { event, trace } = traced.unwrap_or(Traced { event, trace: None });
            self.trace = trace;
            Some(event)
        })
    }

    fn lost(&self) -> u64 {
        self.subscription.lost()
    }

    fn take_trace(&mut self) -> Option<TraceContext> {
        self.trace.take()
    }
}
