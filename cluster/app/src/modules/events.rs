//! Events between modules that do not know each other.

mod inbox;
mod local;
mod options;
mod reader;
mod runtime_bus;
mod wait_graph;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_actors::{Message, SUBSCRIPTION_CAPACITY, TraceContext};
use umbel_derive::DebugAsDisplay;
use umbel_services::Payload;

pub(crate) use self::inbox::{Attendance, Inbox, Running};
pub(crate) use self::local::LocalEvents;
pub use self::local::PUBLISH_WITHIN;
pub use self::options::{EventOptions, WhenFull};
pub(crate) use self::reader::Traced;
pub(crate) use self::runtime_bus::{HandlerSubscription, RuntimeBus};

/// Something that happened and that modules may want to know about, wherever they run.
///
/// An event reaches the current subscribers at most once, in the order of its publisher. In one
/// process they get a clone of the value itself. Between nodes it is sent as JSON, so a field that
/// is missing in another version causes an error and is never misread.
pub trait Event: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// The topic to which events of this type are published, such as `orders.placed`. Each type
    /// needs a topic of its own.
    const TOPIC: &'static str;
}

/// An event of any type, as event buses carry it.
#[derive(Clone, Debug, Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Occurrence")]
pub struct Occurrence(
    /// The event.
    pub Payload,
);

/// Distributes events to subscribers: `LocalEvents` within one system, and `ClusterEvents` between nodes.
pub trait EventBus: Send + Sync + 'static {
    /// Publishes an event. Returns the number of local subscribers and other nodes that it was sent
    /// to.
    fn publish<'a>(
        &'a self,
        topic: &'a str,
        event: Occurrence,
    ) -> BoxFuture<'a, Result<usize, EventError>>;

    /// Subscribes with a queue of `capacity` events that drops the oldest event when it is full.
    ///
    /// # Errors
    /// Returns an [`EventError`] if the topic cannot be used.
    fn subscribe(&self, topic: &str, capacity: usize) -> Result<Box<dyn EventSource>, EventError>;

    /// Subscribes with a queue that `options` describe. Event handlers subscribe with this method.
    ///
    /// The default implementation calls [`subscribe`](EventBus::subscribe), so the queue drops its
    /// oldest event instead of making publishers wait.
    ///
    /// # Errors
    /// Returns an [`EventError`] if the topic cannot be used.
    fn subscribe_with(
        &self,
        topic: &str,
        options: &EventOptions,
    ) -> Result<Box<dyn EventSource>, EventError> {
        self.subscribe(topic, options.capacity)
    }

    /// Returns whether the first poll of `publish` decides which local handlers get the event.
    fn delivers_in_first_poll(&self) -> bool {
        false
    }
}

/// A subscription to a topic. Dropping it unsubscribes.
pub trait EventSource: Send {
    /// Waits for the next event. Returns `None` when there will be no more. This method is cancel
    /// safe: no event is lost.
    fn next(&mut self) -> BoxFuture<'_, Option<Occurrence>>;

    /// Returns how many events were lost because the queue was full, or a link failed.
    fn lost(&self) -> u64;

    /// Returns the trace in which the event was published that `next` has just returned.
    fn take_trace(&mut self) -> Option<TraceContext> {
        None
    }

    /// Takes no new events of other processes. Those that have arrived stay in the queue.
    fn stop_receiving(&mut self) {}
}

/// The error of publishing an event or subscribing to a topic.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum EventError {
    /// The topic cannot be used.
    #[error("topic '{topic}': {why}")]
    Topic {
        /// The topic.
        topic: String,
        /// The reason.
        why: String,
    },
    /// The event cannot be published. No subscriber has it.
    #[error("failed to publish an event of topic '{topic}', no subscriber has it: {why}")]
    Unpublished {
        /// The topic.
        topic: String,
        /// The reason.
        why: String,
    },
    /// A subscriber's queue stayed full. That subscriber lost the event; all others have it, so
    /// they would get it twice if it were published again.
    #[error(
        "a subscriber lost an event of topic '{topic}' because its queue stayed full for {waited:?}: its \
         handler is too slow, hangs, or has not started yet"
    )]
    NoRoom {
        /// The topic.
        topic: String,
        /// The time that the publisher waited.
        waited: Duration,
    },
    /// An event handler published the event, and a subscriber's queue was full. Waiting for room
    /// could be a deadlock, because the handlers of that topic wait for this one. That subscriber
    /// lost the event; all others have it.
    #[error(
        "a subscriber lost an event of topic '{topic}' because its queue was full, and the handler of \
         '{handled}', which published the event, could not wait without a deadlock: publish from a \
         separate task, or give the handler a larger queue"
    )]
    Circle {
        /// The topic.
        topic: String,
        /// The topic whose handler published the event.
        handled: String,
    },
}

/// Publishes events and subscribes to them. Cheap to clone.
#[derive(Clone)]
pub struct Events {
    bus: Arc<RuntimeBus>,
}

impl Events {
    pub(crate) fn new(bus: Arc<RuntimeBus>) -> Self {
        Self { bus }
    }

    /// Publishes an event. Returns the number of local subscribers and other nodes that it was sent
    /// to.
    ///
    /// This method waits while the queue of a
    /// [handler](crate::modules::Registration::on_event) is full. Every event of a burst is therefore
    /// handled, and a slow handler slows down its publishers. If there is no room within
    /// [`PUBLISH_WITHIN`], this method returns [`EventError::NoRoom`]. A handler that would wait
    /// for itself, directly or through other handlers, gets [`EventError::Circle`] immediately.
    ///
    /// A handler on another node keeps 1,024 events of this node beyond its capacity. It loses an
    /// event, and this method returns one of these errors, only when that reserve is used up. The
    /// lost event is then the oldest one.
    ///
    /// Between nodes, an event is sent once. It can be lost even if this method returns `Ok`:
    /// * if this node does not know of the subscription yet;
    /// * if the other node crashes;
    /// * if the link breaks. [`ModuleView::events_lost`](crate::modules::ModuleView::events_lost) counts
    ///   that when the link works again.
    ///
    /// Use a service call for work that must be done.
    ///
    /// # Errors
    /// Returns an [`EventError`]. Each variant documents which subscribers have the event.
    pub async fn publish<E: Event>(&self, event: E) -> Result<usize, EventError> {
        self.bus.publish(E::TOPIC, Occurrence(Payload::checked(event))).await
    }

    /// Subscribes to the events of type `E` that are published from now on. The queue holds
    /// [`SUBSCRIPTION_CAPACITY`] events and drops the oldest when it is full, so a stream that is
    /// not read does not block publishers. [`EventStream::lost`] counts the dropped events.
    ///
    /// # Errors
    /// Returns an [`EventError`] if the topic cannot be used.
    pub fn subscribe<E: Event>(&self) -> Result<EventStream<E>, EventError> {
        let source = self.bus.subscribe(E::TOPIC, SUBSCRIPTION_CAPACITY)?;
        Ok(EventStream { source, refused: 0, event: PhantomData })
    }

    /// Subscribes an event handler.
    pub(crate) fn source(
        &self,
        topic: &str,
        options: &EventOptions,
    ) -> Result<HandlerSubscription, EventError> {
        self.bus.subscribe_handler(topic, options)
    }
}

/// A stream of the events of one topic. Dropping it unsubscribes.
pub struct EventStream<E> {
    source: Box<dyn EventSource>,
    refused: u64,
    event: PhantomData<fn() -> E>,
}

impl<E: Event> EventStream<E> {
    /// Waits for the next event. Returns `None` when there will be no more. An event that cannot be
    /// read as `E`, for example because a node runs another version, is skipped, counted and
    /// logged.
    ///
    /// This method is cancel safe: no event is lost.
    pub async fn next(&mut self) -> Option<E> {
        loop {
            match read(self.source.next().await?) {
                Ok(event) => return Some(event),
                Err(_) => self.refused += 1,
            }
        }
    }

    /// Returns how many events were lost because the queue was full.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.source.lost()
    }

    /// Returns how many events were skipped because they could not be read as `E`.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.refused
    }
}

/// Reads an event as type `E`. A failure is logged.
pub(crate) fn read<E: Event>(
    Occurrence(event): Occurrence,
) -> Result<E, umbel_services::PayloadError> {
    event.take().inspect_err(|why| {
        tracing::warn!(target: "umbel::module", topic = E::TOPIC, %why, "skipped an event that cannot be read as the type of its topic");
    })
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

impl<E: Event> fmt::Debug for EventStream<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventStream")
            .field("topic", &E::TOPIC)
            .field("lost", &self.lost())
            .field("refused", &self.refused)
            .finish()
    }
}
