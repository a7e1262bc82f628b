//! The wait of a publisher for handlers on other nodes.
//!
//! An event is sent first, so that a slow handler does not keep it from the others. If it exceeds
//! the room that the nodes last reported, its publisher then waits until it fits everywhere.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::task;
use umbel_actors::codec;
use umbel_cluster::{ClusterTopic, Node, TopicError};

use super::exchange::{Answer, Exchange, Room, signals};
use super::queue::RESERVE;
use crate::modules::activity::Activity;
use crate::modules::events::{EventError, LocalEvents, Occurrence, PUBLISH_WITHIN};

/// Maximum number of events between two questions. With [`PUBLISHERS_MAX`], it fits into the reserve
/// of a handler that subscribes in between.
const WINDOW_MAX: u64 = RESERVE as u64 / 2;

/// The number of events before the first question, and after one without an answer.
const FIRST_WINDOW: u64 = 32;

/// Maximum number of a topic's publishers that have sent their event and wait.
const PUBLISHERS_MAX: usize = RESERVE / 4;

/// The number of topics from which on the windows that are not in use are forgotten.
const WINDOWS_MAX: usize = 4096;

/// The time that a publisher has at least to learn whether an event was lost.
const WAIT_MIN: Duration = Duration::from_secs(1);

/// The time without an answer after which a node counts as silent.
const SILENT_AFTER: Duration = Duration::from_millis(250);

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
    peers: Mutex<BTreeMap<String, Arc<Peer>>>,
}

/// The state of one node, as the publishers of a topic know it.
#[derive(Default)]
struct Peer {
    /// The last event for which it has reported room.
    fits: AtomicU64,
    /// The time since which it is silent, and the task that asks it until it answers.
    silence: Mutex<Option<(Instant, AbortOnDropHandle<()>)>>,
}

impl Peer {
    /// Records the answer to a question that followed the event `number`.
    fn record(&self, number: u64, room: Room) {
        match room {
            Room::For(events) => self.fits.store(number.saturating_add(events), Ordering::Release),
            Room::Full | Room::Circle => self.fits.store(0, Ordering::Release),
        }
        *self.silence.lock() = None;
    }

    /// Returns whether it is silent and not waited for: the event fits into its reserve, or
    /// publishers have waited long enough.
    fn is_skipped(&self, number: u64) -> bool {
        let fits = number <= self.fits.load(Ordering::Acquire).saturating_add(WINDOW_MAX);
        let silence = self.silence.lock();
        silence.as_ref().is_some_and(|(since, _)| fits || since.elapsed() >= PUBLISH_WITHIN)
    }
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
                _listening: AbortOnDropHandle::new(task::spawn(Box::pin(listening))),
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
            && Activity::handled_topic().is_none()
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
        window.peers.lock().retain(|name, _| nodes.iter().any(|it| it.as_str() == name));
        let waits = nodes.iter().map(|node| async move {
            let (node, topic) = (node.as_str(), to.name());
            let peer = window.peers.lock().entry(node.to_owned()).or_default().clone();
            match timeout_at(until, self.first_answer(&peer, node, topic, number)).await {
                Ok(Some(first)) => self.wait_for(node, topic, first, until).await,
                _ => Ok(FIRST_WINDOW),
            }
        });
        let mut least = WINDOW_MAX;
        for room in join_all(waits).await {
            least = least.min(room?);
        }
        window.allowed.fetch_max(number + least, Ordering::AcqRel);
        Ok(())
    }

    /// Asks a node after the event `number`. Returns `None` if it is not waited for.
    async fn first_answer(
        &self,
        peer: &Arc<Peer>,
        node: &str,
        topic: &str,
        number: u64,
    ) -> Option<Answer> {
        if peer.is_skipped(number) {
            return None;
        }
        let asked = Instant::now();
        let mut asking = pin!(self.exchange.ask(node, topic, None));
        loop {
            if let Ok(answer) = timeout(SILENT_AFTER, &mut asking).await {
                return answer.inspect(|it| peer.record(number, it.room));
            }
            peer.silence.lock().get_or_insert_with(|| {
                let (exchange, peer) = (self.exchange.clone(), Arc::downgrade(peer));
                let (node, topic) = (node.to_owned(), topic.to_owned());
                let task = task::spawn(Box::pin(async move {
                    let answer = exchange.ask(&node, &topic, None).await;
                    if let Some(peer) = peer.upgrade() {
                        peer.record(number, answer.map_or(Room::Full, |it| it.room));
                    }
                }));
                (asked, AbortOnDropHandle::new(task))
            });
            if peer.is_skipped(number) {
                return None;
            }
        }
    }

    /// Waits for one node. Returns the number of events that may follow without a question.
    async fn wait_for(
        &self,
        node: &str,
        topic: &str,
        first: Answer,
        until: Instant,
    ) -> Result<u64, EventError> {
        let room = match first.room {
            Room::Full => {
                timeout_at(until, self.until_room(node, topic)).await.unwrap_or(Room::Full)
            }
            room => room,
        };
        match (room, Activity::handled_topic()) {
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
        let handled = Activity::handled_topic();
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
            peers: Mutex::default(),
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
