//! Questions and answers between nodes about the room in the queues of their handlers.
//!
//! Each node reads them from a topic with its own name. A question follows the events on the same
//! link, so its answer accounts for them. No state outlasts a question, and a lost one is repeated.
//! A node without such a topic is not waited for.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;
use umbel_actors::{Message, Overflow};
use umbel_cluster::{ClusterSubscription, ClusterTopic, Node, TopicError};

use super::queue::Queue;
use crate::modules::events::LocalEvents;

/// Maximum time for which a node delays its answer while it has no room.
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// The time after which a question without an answer is repeated.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// Maximum number of unread signals, and of questions that are being answered.
const SIGNALS_MAX: usize = 16_384;

/// Maximum number of topics in a question that the search for a deadlock considers.
const BLOCKED_MAX: usize = 64;

/// One node's side of the questions and answers.
pub(super) struct Exchange {
    node: Node,
    pub(super) local: LocalEvents,
    /// The queues that make publishers wait, with their topics.
    queues: Mutex<Vec<(String, Weak<Queue>)>>,
    open: Mutex<BTreeMap<u64, watch::Sender<Option<Answer>>>>,
    next_id: AtomicU64,
}

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.EventRoom.1")]
pub(super) enum Signal {
    Question(u64, Question),
    Answer(u64, Answer),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Question {
    from: String,
    topic: String,
    /// The topics whose handlers wait for the answer. `None` asks for an answer at once.
    blocked: Option<Vec<String>>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Answer {
    pub(super) room: Room,
    /// True if the latest event of the asking node has replaced another one.
    pub(super) is_dropping: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Room {
    /// All events so far fit, and this number of further ones.
    For(u64),
    Full,
    /// A queue is full, and its handler waits for the publisher.
    Circle,
}

/// Opens the topic from which the node with the name `reader` reads its signals.
pub(super) fn signals(node: &Node, reader: &str) -> Result<ClusterTopic<Signal>, TopicError> {
    node.topic(&format!("umbel.event-room/{reader}"))
}

impl Exchange {
    pub(super) fn new(node: Node, local: LocalEvents) -> Self {
        // A late answer to an earlier incarnation must not match a question of this one.
        let next_id = AtomicU64::new(node.system().random());
        Self { node, local, queues: Mutex::default(), open: Mutex::default(), next_id }
    }

    /// Includes a queue in the answers until it is dropped.
    pub(super) fn add(&self, topic: &str, queue: &Arc<Queue>) {
        let mut queues = self.queues.lock();
        queues.retain(|(_, it)| it.strong_count() > 0);
        if queue.makes_wait() {
            queues.push((topic.to_owned(), Arc::downgrade(queue)));
        }
    }

    /// Asks a node until it answers. Returns `None` if it is not linked or takes no questions.
    pub(super) async fn ask(
        &self,
        node: &str,
        topic: &str,
        blocked: Option<Vec<String>>,
    ) -> Option<Answer> {
        let to = signals(&self.node, node).ok()?;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, mut answer) = watch::channel(None);
        self.open.lock().insert(id, sender);
        let _open = OpenQuestion { exchange: self, id };
        let from = self.node.id().name.to_string();
        let question = Question { from, topic: topic.to_owned(), blocked };
        loop {
            let sent = to.publish(Signal::Question(id, question.clone())).await.ok()?;
            if sent.nodes == 0 {
                return None;
            }
            if timeout(REPEAT_AFTER, answer.changed()).await.is_ok() {
                return *answer.borrow();
            }
        }
    }

    /// Subscribes to this node's signals. The future handles them until the system has stopped.
    pub(super) fn listen(
        self: Arc<Self>,
        own: &ClusterTopic<Signal>,
    ) -> Result<impl Future<Output = ()> + use<>, TopicError> {
        Ok(self.run(own.subscribe_with(SIGNALS_MAX, Overflow::DropOldest)?))
    }

    async fn run(self: Arc<Self>, mut signals: ClusterSubscription<Signal>) {
        let mut answering = FuturesUnordered::new();
        loop {
            let signal = tokio::select! {
                biased;
                Some(()) = answering.next() => continue,
                signal = signals.recv() => signal,
            };
            match signal {
                Some(Signal::Question(id, question)) if answering.len() < SIGNALS_MAX => {
                    answering.push(self.answer(id, question));
                }
                Some(Signal::Question(..)) => {}
                Some(Signal::Answer(id, answer)) => {
                    if let Some(sender) = self.open.lock().get(&id) {
                        sender.send_replace(Some(answer));
                    }
                }
                None => return,
            }
        }
    }

    async fn answer(&self, id: u64, Question { from, topic, blocked }: Question) {
        let now = self.look(&from, &topic);
        let (Room::Full, Some(blocked)) = (now.room, blocked) else {
            return self.send(&from, id, now).await;
        };
        let waits = blocked.iter().take(BLOCKED_MAX).map(|it| self.local.record_wait(it, &topic));
        let Some(_waits) = waits.collect::<Option<Vec<_>>>() else {
            return self.send(&from, id, Answer { room: Room::Circle, ..now }).await;
        };
        let has_room = timeout(ANSWER_WITHIN, self.until_room(&from, &topic)).await.is_ok();
        self.send(&from, id, self.look(&from, &topic)).await;
        if !has_room && !blocked.is_empty() {
            // Keep the waits on record until the next question has arrived.
            let _ = timeout(REPEAT_AFTER, self.until_room(&from, &topic)).await;
        }
    }

    fn look(&self, from: &str, topic: &str) -> Answer {
        let queues = self.queues_of(topic);
        let least = queues.iter().map(|it| it.room(from)).min().unwrap_or(Some(usize::MAX));
        Answer {
            room: least.map_or(Room::Full, |events| Room::For(events as u64)),
            is_dropping: queues.iter().any(|it| it.is_dropping(from)),
        }
    }

    async fn until_room(&self, from: &str, topic: &str) {
        let queues = self.queues_of(topic);
        join_all(queues.iter().map(|it| it.until_room(from))).await;
    }

    fn queues_of(&self, topic: &str) -> Vec<Arc<Queue>> {
        let queues = self.queues.lock();
        queues.iter().filter(|(it, _)| it == topic).filter_map(|(_, it)| it.upgrade()).collect()
    }

    /// Sends an answer. If that fails, the other node asks again.
    async fn send(&self, node: &str, id: u64, answer: Answer) {
        if let Ok(to) = signals(&self.node, node) {
            let _ = to.publish_within(REPEAT_AFTER, Signal::Answer(id, answer)).await;
        }
    }
}

/// Forgets a question when it is dropped.
struct OpenQuestion<'a> {
    exchange: &'a Exchange,
    id: u64,
}

impl Drop for OpenQuestion<'_> {
    fn drop(&mut self) {
        self.exchange.open.lock().remove(&self.id);
    }
}
