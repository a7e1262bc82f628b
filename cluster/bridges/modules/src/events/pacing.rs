//! The wait of a publisher for handlers on other nodes.
//!
//! An event is sent first, so that a slow handler does not keep it from the others. If it exceeds
//! the room that the nodes last reported, its publisher then waits until it fits everywhere.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::codec;
use umbel_cluster::{ClusterTopic, Node, TopicError};
use umbel_modules::{EventError, LocalEvents, Occurrence, PUBLISH_WITHIN};

use super::exchange::{Exchange, Room, signals};
use super::queue::RESERVE;

/// Maximum number of events between two questions. With [`PUBLISHERS_MAX`], it fits into the reserve
/// of a handler that subscribes in between.
const WINDOW_MAX: u64 = RESERVE as u64 / 2;

/// The number of events before the first question.
const FIRST_WINDOW: u64 = 32;

/// Maximum number of a topic's publishers that have sent their event and wait.
const PUBLISHERS_MAX: usize = RESERVE / 4;

/// The number of topics from which on the windows that are not in use are forgotten.
const WINDOWS_MAX: usize = 4096;

/// The time that a publisher has at least to learn whether an event was lost.
const WAIT_MIN: Duration = Duration::from_secs(1);

/// The flow control of a node, which all its event buses share.
pub(super) struct Pacing {
    pub(super) exchange: Arc<Exchange>,
    windows: Mutex<BTreeMap<String, Arc<Window>>>,
    message_bytes_max: usize,
    _listening: AbortOnDropHandle<()>,
}

/// The events of one topic, by their numbers.
struct Window {
    sent: AtomicU64,
    /// The last event for which all nodes have room.
    allowed: AtomicU64,
    publishers: Semaphore,
}

impl Pacing {
    /// Returns the flow control of a node, and starts it if necessary.
    pub(super) fn of(node: &Node, local: &LocalEvents) -> Result<Arc<Self>, TopicError> {
        let own = signals(node, node.id().name.as_str())?;
        let exchange = Arc::new(Exchange::new(node.clone(), local.clone()));
        let listening = exchange.clone().listen(&own)?;
        Ok(own.shared(|| {
            Arc::new(Self {
                exchange,
                windows: Mutex::default(),
                message_bytes_max: node.config().message_bytes_max,
                _listening: AbortOnDropHandle::new(tokio::spawn(listening)),
            })
        }))
    }

    /// Publishes an event, and waits for the handlers on other nodes. An event that cannot be
    /// encoded is refused in the first poll.
    pub(super) async fn publish(
        &self,
        to: &ClusterTopic<Occurrence>,
        event: Occurrence,
    ) -> Result<usize, EventError> {
        let topic = to.name();
        let unpublished = |why| EventError::Unpublished { topic: topic.to_owned(), why };
        let until = Instant::now() + PUBLISH_WITHIN;
        let window = self.window(topic);
        let mut permit = window.publishers.try_acquire().ok();
        // Handlers are few, and the search for a deadlock would not see them wait here.
        if permit.is_none()
            && LocalEvents::handled_topic().is_none()
            && !to.subscribed_nodes().is_empty()
        {
            codec::encode_message(&event, &mut Vec::new(), self.message_bytes_max)
                .map_err(|why| unpublished(why.to_string()))?;
            let mut unsent = SendOnDrop { to, event: Some(&event) };
            permit = timeout_at(until, window.publishers.acquire()).await.ok().and_then(Result::ok);
            unsent.event = None;
        }
        let published = to.publish(event).await.map_err(|why| unpublished(why.to_string()))?;
        if published.nodes > 0 {
            self.wait_for_all(to, &window, until).await?;
        }
        drop(permit);
        Ok(published.subscribers_here + published.nodes)
    }

    async fn wait_for_all(
        &self,
        to: &ClusterTopic<Occurrence>,
        window: &Window,
        until: Instant,
    ) -> Result<(), EventError> {
        let number = window.sent.fetch_add(1, Ordering::AcqRel) + 1;
        if number <= window.allowed.load(Ordering::Acquire) {
            return Ok(());
        }
        let until = until.max(Instant::now() + WAIT_MIN);
        let nodes = to.subscribed_nodes();
        let waits = nodes.iter().map(|node| self.wait_for(node.as_str(), to.name(), until));
        let mut least = WINDOW_MAX;
        for room in join_all(waits).await {
            least = least.min(room?);
        }
        window.allowed.fetch_max(number + least, Ordering::AcqRel);
        Ok(())
    }

    /// Waits for one node. Returns the number of events that may follow without a question.
    async fn wait_for(&self, node: &str, topic: &str, until: Instant) -> Result<u64, EventError> {
        let Ok(Some(first)) = timeout_at(until, self.exchange.ask(node, topic, None)).await else {
            // A node that does not answer delays one publisher in each window, and not all.
            return Ok(WINDOW_MAX);
        };
        let room = match first.room {
            Room::Full => {
                timeout_at(until, self.until_room(node, topic)).await.unwrap_or(Room::Full)
            }
            room => room,
        };
        match (room, LocalEvents::handled_topic()) {
            (Room::Circle, Some(handled)) if first.is_dropping => {
                Err(EventError::Circle { topic: topic.to_owned(), handled: handled.to_owned() })
            }
            _ if first.is_dropping => {
                Err(EventError::NoRoom { topic: topic.to_owned(), waited: PUBLISH_WITHIN })
            }
            (Room::For(events), _) => Ok(events),
            (Room::Circle, _) => Ok(0),
            (Room::Full, _) => {
                tracing::warn!(target: "umbel::module", node, topic, "a handler on another node had no room for {PUBLISH_WITHIN:?}: it is too slow, hangs, or has not started yet");
                Ok(0)
            }
        }
    }

    /// Waits until a node has room, or the wait would be a deadlock.
    async fn until_room(&self, node: &str, topic: &str) -> Room {
        let local = &self.exchange.local;
        let handled = LocalEvents::handled_topic();
        let _waiting = match handled.map(|handled| local.record_wait(handled, topic)) {
            Some(None) => return Room::Circle,
            waiting => waiting,
        };
        loop {
            let blocked = handled.map(|handled| local.blocked_by(handled)).unwrap_or_default();
            match self.exchange.ask(node, topic, Some(blocked)).await.map(|it| it.room) {
                Some(Room::Full) => {}
                room => return room.unwrap_or(Room::For(0)),
            }
        }
    }

    fn window(&self, topic: &str) -> Arc<Window> {
        let mut windows = self.windows.lock();
        if let Some(window) = windows.get(topic) {
            return window.clone();
        }
        if windows.len() >= WINDOWS_MAX {
            windows.retain(|_, it| Arc::strong_count(it) > 1);
        }
        let window = Arc::new(Window {
            sent: AtomicU64::new(0),
            allowed: AtomicU64::new(FIRST_WINDOW),
            publishers: Semaphore::new(PUBLISHERS_MAX),
        });
        windows.insert(topic.to_owned(), window.clone());
        window
    }
}

/// Sends the event of a cancelled publisher, so that each subscriber gets it or counts it as lost.
struct SendOnDrop<'a> {
    to: &'a ClusterTopic<Occurrence>,
    event: Option<&'a Occurrence>,
}

impl Drop for SendOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(event) = self.event {
            let _ = self.to.try_publish(event.clone());
        }
    }
}
