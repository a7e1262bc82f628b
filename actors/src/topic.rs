//! Publish and subscribe on one node.

mod backlog;
mod fanout;
mod patience;
mod publishing;
mod queue;
mod subscribers;
mod table;

use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures_util::Stream;
use parking_lot::Mutex;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;
use umbel_supervision::__private::contained;

use self::backlog::Backlog;
use self::patience::Patience;
pub use self::publishing::Delivered;
use self::queue::Queue;
pub use self::subscribers::LossCount;
use self::subscribers::{Forward, Forwarded, Receiver, SubscriberList};
use self::table::Listing;
pub(crate) use self::table::TopicTable;
use crate::address::Address;
use crate::error::TellError;
use crate::message::Message;
use crate::system::inspect::{AnyTopic, TopicReading};

/// The default capacity of a subscription, in messages.
pub const SUBSCRIPTION_CAPACITY: usize = 1024;

/// A topic. A published message reaches every current subscriber, in the order of each publisher.
///
/// Get a topic by name from a [`System`](crate::System::topic), or create one without a system.
pub struct Topic<T> {
    shared: Arc<Shared<T>>,
    listing: Option<Arc<Listing>>,
}

struct Shared<T> {
    name: Arc<str>,
    /// Code of users runs under this lock, so the counters are outside it.
    state: Mutex<State<T>>,
    backlog: Mutex<Backlog<T>>,
    /// The id of the next subscriber. Written under the lock, like `count` and `published`.
    next: AtomicU64,
    count: AtomicUsize,
    published: AtomicU64,
    lost: AtomicU64,
}

struct State<T> {
    subscribers: SubscriberList<T>,
    patience: Patience,
    /// True when the system has stopped.
    is_closed: bool,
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
///
/// Before a policy drops a message, an `async` publisher gives a subscriber that has kept up so far
/// a moment to read: see [`Topic::publish_wait`].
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
    /// publisher's node sends here. After ten seconds, one warning in the log names the topic.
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
                state: Mutex::new(State {
                    subscribers: SubscriberList::new(),
                    patience: Patience::default(),
                    is_closed: false,
                }),
                backlog: Mutex::new(None),
                count: AtomicUsize::new(0),
                next: AtomicU64::new(0),
                published: AtomicU64::new(0),
                lost: AtomicU64::new(0),
            }),
            listing: None,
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
        let queue = Queue::new(self.shared.name.clone(), capacity, overflow);
        let guard = self.add_subscriber(Receiver::Queue(queue.clone()));
        Subscription { queue, _guard: guard }
    }

    /// Sends every message to an actor, converted by `map`.
    ///
    /// The actor's mailbox is the queue. If it stays full, or if `map` panics, the new message is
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
        let (to, lost) = (to.uncounted(), Arc::<LossCount>::default());
        let push = move |message| {
            // The subscriber's closure runs in the publisher's task, so its panic must not reach
            // the publisher.
            let sent = contained::run(|| {
                let message = match message {
                    Forward::New(message) => map(message),
                    Forward::Again(mapped) => {
                        *mapped.downcast().expect("this closure has boxed it")
                    }
                };
                match to.try_tell(message) {
                    Ok(()) => Forwarded::Taken,
                    Err(TellError::Full(message)) => Forwarded::Full(Box::new(message)),
                    Err(_) => Forwarded::Lost,
                }
            });
            if let Err(panic) = &sent {
                tracing::warn!(target: "umbel", %to, "forwarding a message panicked: {panic}");
            }
            match sent.unwrap_or(Forwarded::Lost) {
                Forwarded::Lost if to.is_gone() => Forwarded::Gone,
                sent => sent,
            }
        };
        let guard = self.add_subscriber(Receiver::Actor(Box::new(push), lost.clone()));
        Forwarding { lost, _guard: guard }
    }

    /// Returns the number of subscribers.
    #[must_use]
    pub fn subscribers(&self) -> usize {
        self.shared.count.load(Ordering::Relaxed)
    }

    fn add_subscriber(&self, receiver: Receiver<T>) -> SubscriberGuard {
        let mut state = self.shared.state.lock();
        let id = self.shared.next.fetch_add(1, Ordering::Relaxed);
        if !state.is_closed {
            state.subscribers.push(id, receiver);
            self.shared.count.store(state.subscribers.len(), Ordering::Relaxed);
        }
        drop(state);
        SubscriberGuard {
            shared: Arc::downgrade(&self.shared) as _,
            id,
            _listing: self.listing.clone(),
        }
    }

    /// Adds to the number of lost messages that operators see.
    #[doc(hidden)]
    pub fn count_lost(&self, messages: u64) {
        self.shared.lost.fetch_add(messages, Ordering::Relaxed);
    }
}

impl<T: Clone + Send + 'static> AnyTopic for Topic<T> {
    fn read(&self) -> TopicReading {
        self.shared.read()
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
        self.queue.lost.get()
    }

    /// Returns the counter behind [`Self::lost`]. For cluster crates.
    #[doc(hidden)]
    #[must_use]
    pub fn loss_count(&self) -> Arc<LossCount> {
        self.queue.lost.clone()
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
    lost: Arc<LossCount>,
    _guard: SubscriberGuard,
}

impl Forwarding {
    /// Returns the number of messages that were dropped because the mailbox was full.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.lost.get()
    }

    /// Returns the counter behind [`Self::lost`]. For cluster crates.
    #[doc(hidden)]
    #[must_use]
    pub fn loss_count(&self) -> Arc<LossCount> {
        self.lost.clone()
    }
}

/// The subscribers of a topic with messages of any type.
trait Subscribers: Any + Send + Sync {
    fn read(&self) -> TopicReading;

    fn unsubscribe(&self, id: u64);

    /// Ends all subscriptions, also later ones, because the system has stopped.
    fn close(&self);
}

impl<T: Send + 'static> Subscribers for Shared<T> {
    fn read(&self) -> TopicReading {
        TopicReading {
            name: self.name.clone(),
            subscribers: self.count.load(Ordering::Relaxed) as u64,
            published: self.published.load(Ordering::Relaxed),
            lost: self.lost.load(Ordering::Relaxed),
        }
    }

    fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        let ended = std::mem::replace(&mut state.subscribers, SubscriberList::new());
        self.count.store(0, Ordering::Relaxed);
        drop(state);
        drop(ended);
    }

    fn unsubscribe(&self, id: u64) {
        let mut state = self.state.lock();
        let removed = state.subscribers.remove(id);
        self.count.store(state.subscribers.len(), Ordering::Relaxed);
        drop(state);
        drop(removed);
    }
}

struct SubscriberGuard {
    shared: Weak<dyn Subscribers>,
    id: u64,
    _listing: Option<Arc<Listing>>,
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
        Self { shared: self.shared.clone(), listing: self.listing.clone() }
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
