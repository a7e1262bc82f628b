//! Publish and subscribe on one node.

mod publishing;
mod queue;

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures_util::Stream;
use parking_lot::Mutex;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;
use umbel_supervision::__private::contained;

pub use self::publishing::Delivered;
use self::queue::Queue;
use crate::address::Address;
use crate::inspect::{AnyTopic, TopicReading};
use crate::message::Message;

/// The default capacity of a subscription, in messages.
pub const SUBSCRIPTION_CAPACITY: usize = 1024;

/// A topic. A published message reaches every current subscriber, in the order of each publisher.
///
/// Get a topic by name from a [`System`](crate::System::topic), or create one without a system.
pub struct Topic<T> {
    shared: Arc<Shared<T>>,
}

struct Shared<T> {
    name: Arc<str>,
    subscribers: Mutex<Vec<(u64, Subscriber<T>)>>,
    next: AtomicU64,
    published: AtomicU64,
    lost: AtomicU64,
    /// Set under the lock of the subscribers when the system has stopped.
    is_closed: AtomicBool,
}

enum Subscriber<T> {
    Queue(Arc<Queue<T>>),
    /// Sends one message to an actor. The function returns false when the actor has ended for good.
    Actor(Box<dyn Fn(T) -> bool + Send>, Arc<AtomicU64>),
}

impl<T> Drop for Subscriber<T> {
    /// Ends the subscription, so that its reader does not wait for a topic that no longer exists.
    fn drop(&mut self) {
        if let Self::Queue(queue) = self {
            queue.close();
        }
    }
}

/// The topic carries messages of another type.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[error("topic {topic:?} carries messages of another type than {wanted}")]
pub struct TopicTypeError {
    /// The name of the topic.
    pub topic: String,
    /// The type that was requested.
    pub wanted: &'static str,
}

/// The treatment of a message for a subscriber whose queue is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Overflow {
    /// Drops the oldest message in the queue and counts it as lost.
    #[default]
    DropOldest,
    /// Drops the new message and counts it as lost.
    DropNewest,
    /// Disconnects the subscriber: it gets the messages in its queue and then the end of the
    /// stream. The new message is counted as lost.
    Disconnect,
    /// Makes the publisher wait for room, if it uses [`Topic::publish_wait`] or
    /// [`Topic::publish_within`]. Messages that are published without waiting are dropped and
    /// counted as lost.
    ///
    /// Messages that arrive from another node are not dropped. Those that exceed the queue's capacity
    /// hold credit of their link until they are read. This slows down everything that the
    /// publisher's node sends here.
    ///
    /// To keep a stalled subscriber from blocking a link for ever, it is disconnected if it reads
    /// nothing for two seconds while it holds credit. It gets the messages in its queue and then
    /// the end of the stream. Choose another variant for subscribers that may fall behind for
    /// longer.
    Wait,
}

impl<T: Clone + Send + 'static> Topic<T> {
    /// Creates a topic that is not registered in any system. Only code that has the handle can use
    /// it.
    #[must_use]
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self {
            shared: Arc::new(Shared {
                name: name.into(),
                subscribers: Mutex::default(),
                next: AtomicU64::new(0),
                published: AtomicU64::new(0),
                lost: AtomicU64::new(0),
                is_closed: AtomicBool::new(false),
            }),
        }
    }

    /// Returns the name of the topic.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Subscribes with a queue of [`SUBSCRIPTION_CAPACITY`] messages. When it is full, the oldest
    /// is dropped.
    #[must_use]
    pub fn subscribe(&self) -> Subscription<T> {
        self.subscribe_with(SUBSCRIPTION_CAPACITY, Overflow::default())
    }

    /// Subscribes with a queue of `capacity` messages, at least one.
    #[must_use]
    pub fn subscribe_with(&self, capacity: usize, overflow: Overflow) -> Subscription<T> {
        let queue = Queue::new(capacity, overflow);
        let guard = self.shared.add_subscriber(Subscriber::Queue(queue.clone()));
        Subscription { queue, _guard: guard }
    }

    /// Sends every message to an actor, converted by `map`.
    ///
    /// The actor's mailbox is the queue. If it is full, or if `map` panics, the new message is
    /// dropped and counted as lost. `map` runs while the topic is locked, and must not publish to
    /// it. To lose nothing, [attach](crate::simple::Context::attach) a subscription with
    /// [`Overflow::Wait`] instead.
    ///
    /// The subscription ends when the handle is dropped, or when the actor has ended for good. It
    /// continues when the actor restarts. An actor that subscribes itself in `pre_start` keeps the
    /// handle in its state, so that each incarnation has one subscription.
    #[must_use = "dropping the handle ends the subscription"]
    pub fn forward<M: Message>(
        &self,
        to: &Address<M>,
        map: impl Fn(T) -> M + Send + 'static,
    ) -> Forwarding {
        let lost = Arc::new(AtomicU64::new(0));
        let (to, missed) = (to.uncounted(), lost.clone());
        let push = move |message| {
            // The subscriber's closure runs in the publisher's task, so its panic must not reach
            // the publisher.
            let sent = contained::run(|| to.try_tell(map(message)).is_ok());
            if let Err(panic) = &sent {
                tracing::warn!(target: "umbel", %to, "forwarding a message panicked: {panic}");
            }
            if sent == Ok(true) {
                return true;
            }
            missed.fetch_add(1, Ordering::Relaxed);
            !to.is_gone()
        };
        let guard = self.shared.add_subscriber(Subscriber::Actor(Box::new(push), lost.clone()));
        Forwarding { lost, _guard: guard }
    }

    /// Returns the number of subscribers.
    #[must_use]
    pub fn subscribers(&self) -> usize {
        self.shared.subscribers.lock().len()
    }

    /// Returns the subscribers, without keeping the topic.
    pub(crate) fn downgrade(&self) -> Weak<dyn Subscribers> {
        Arc::downgrade(&self.shared) as _
    }

    /// Adds to the number of lost messages that operators see.
    #[doc(hidden)]
    pub fn count_lost(&self, messages: u64) {
        self.shared.lost.fetch_add(messages, Ordering::Relaxed);
    }
}

impl<T: Clone + Send + 'static> AnyTopic for Topic<T> {
    fn read(&self) -> TopicReading {
        TopicReading {
            name: self.shared.name.clone(),
            subscribers: self.subscribers() as u64,
            published: self.shared.published.load(Ordering::Relaxed),
            lost: self.shared.lost.load(Ordering::Relaxed),
        }
    }
}

impl<T: Clone + Send + 'static> Shared<T> {
    fn add_subscriber(self: &Arc<Self>, subscriber: Subscriber<T>) -> SubscriberGuard {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let mut subscribers = self.subscribers.lock();
        if !self.is_closed.load(Ordering::Relaxed) {
            subscribers.push((id, subscriber));
        }
        drop(subscribers);
        let shared: Weak<dyn Subscribers> = Arc::downgrade(&(self.clone() as Arc<dyn Subscribers>));
        SubscriberGuard { shared, id }
    }
}

/// A subscription to a topic, with a queue of unread messages. Dropping it unsubscribes.
///
/// It is also a [`Stream`], which an actor can [attach](crate::simple::Context::attach).
pub struct Subscription<T> {
    queue: Arc<Queue<T>>,
    _guard: SubscriberGuard,
}

impl<T> Subscription<T> {
    /// Waits for the next message. Returns `None` when it has read all messages and there will be no
    /// more: the subscriber was disconnected, the topic was dropped, or its system has shut down.
    ///
    /// This method is cancel safe: no message is lost.
    pub async fn recv(&mut self) -> Option<T> {
        poll_fn(|cx| self.queue.poll_recv(cx)).await
    }

    /// Returns the next message if there is one.
    pub fn try_recv(&mut self) -> Option<T> {
        self.queue.pop().ok()
    }

    /// Returns the number of messages that this subscriber has lost because its queue was full.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.queue.lost.load(Ordering::Relaxed)
    }
}

impl<T> Stream for Subscription<T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.queue.poll_recv(cx)
    }
}

impl<T> Drop for Subscription<T> {
    fn drop(&mut self) {
        self.queue.close();
    }
}

/// A subscription that sends a topic's messages to an actor. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Forwarding {
    lost: Arc<AtomicU64>,
    _guard: SubscriberGuard,
}

impl Forwarding {
    /// Returns the number of messages that were dropped because the mailbox was full.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }
}

/// The subscribers of a topic with messages of any type.
pub(crate) trait Subscribers: Send + Sync {
    fn unsubscribe(&self, id: u64);

    /// Ends all subscriptions, also later ones, because the system has stopped.
    fn close(&self);
}

impl<T: Send> Subscribers for Shared<T> {
    fn close(&self) {
        let mut subscribers = self.subscribers.lock();
        self.is_closed.store(true, Ordering::Relaxed);
        let ended = std::mem::take(&mut *subscribers);
        drop(subscribers);
        drop(ended);
    }

    fn unsubscribe(&self, id: u64) {
        let mut subscribers = self.subscribers.lock();
        let removed = subscribers
            .iter()
            .position(|(subscriber, _)| *subscriber == id)
            .map(|index| subscribers.remove(index));
        drop(subscribers);
        drop(removed);
    }
}

struct SubscriberGuard {
    shared: Weak<dyn Subscribers>,
    id: u64,
}

impl Drop for SubscriberGuard {
    fn drop(&mut self) {
        if let Some(shared) = self.shared.upgrade() {
            shared.unsubscribe(self.id);
        }
    }
}

impl fmt::Debug for SubscriberGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SubscriberGuard({})", self.id)
    }
}

impl<T> Clone for Topic<T> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone() }
    }
}

impl<T> fmt::Debug for Topic<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Topic").field(&self.shared.name).finish()
    }
}

impl<T> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("lost", &self.lost()).finish_non_exhaustive()
    }
}
