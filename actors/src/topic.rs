//! Publish and subscribe on one node.

mod queue;

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures_util::Stream;
use futures_util::future::join_all;
use parking_lot::Mutex;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;
use umbel_supervision::__private::contained;

use self::queue::{Pushed, Queue};
use crate::address::Address;
use crate::inspect::{AnyTopic, TopicReading};
use crate::mailbox::envelope::Charge;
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

/// A subscriber whose queue is full, and the message for it.
type NoRoom<T> = (Arc<Queue<T>>, T);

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
    /// Makes the publisher wait for room, if it uses [`Topic::publish_wait`]. Messages that are
    /// published without waiting are dropped and counted as lost.
    ///
    /// Messages from another node are not dropped. Those that exceed the queue's capacity hold
    /// credit of their link until they are read. This slows down everything that the publisher's
    /// node sends here.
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

    /// Sends `message` to all subscribers, and returns the number of subscribers that got it.
    ///
    /// Never waits: a subscriber with [`Overflow::Wait`] whose queue is full loses the message.
    pub fn publish(&self, message: T) -> usize {
        let (reached, full) = self.deliver(&message, |queue, message| queue.push(message));
        for (queue, _) in full {
            queue.count_lost();
            self.count_lost(1);
        }
        reached
    }

    /// Sends `message` to all subscribers, and returns the number of subscribers that got it. Waits
    /// for room in the full queues of subscribers with [`Overflow::Wait`].
    ///
    /// Each subscriber gets the messages of a publisher in order if the publisher awaits each call
    /// before the next.
    ///
    /// If the call is cancelled, subscribers that had no room yet do not get the message and count
    /// it as lost. Do not await this call in the task that reads such a subscription: it can wait
    /// for ever.
    pub async fn publish_wait(&self, message: T) -> usize {
        let (reached, full) = self.deliver(&message, |queue, message| queue.push(message));
        let waited = join_all(full.into_iter().map(|(queue, message)| queue.push_waiting(message)));
        reached + waited.await.into_iter().filter(|reached| *reached).count()
    }

    /// Does the same as [`Topic::publish`] for a message that came over a link. `charge` holds the
    /// link's credit for it. A subscriber with [`Overflow::Wait`] whose queue is full holds the
    /// credit until it has read the message. For cluster crates.
    pub fn publish_charged(&self, message: T, charge: Charge) -> usize {
        let (mut charge, mut shared) = (Some(charge), None);
        let (reached, _) = self.deliver(&message, |queue, message| {
            let pushed = queue.push_from_link(message, || {
                let charge = charge.take().map(Arc::new);
                shared.get_or_insert_with(|| charge.expect("it is shared once")).clone()
            });
            queue.watch();
            pushed
        });
        reached
    }

    /// Pushes a message to all subscribers. Returns how many have it, and which ones have no room
    /// yet.
    fn deliver(
        &self,
        message: &T,
        mut push: impl FnMut(&Arc<Queue<T>>, T) -> Pushed<T>,
    ) -> (usize, Vec<NoRoom<T>>) {
        // Messages are sent to actors under the lock, which keeps the order of each publisher.
        // Dropped messages may have a `Drop` of the user's, so they are dropped after the lock is
        // released.
        let (mut dropped, mut full, mut reached) = (Vec::new(), Vec::new(), 0);
        let mut subscribers = self.shared.subscribers.lock();
        // The lock makes this the only writer.
        let published = &self.shared.published;
        published.store(published.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        let mut missed = 0;
        let gone: Vec<_> = subscribers
            .extract_if(.., |(_, subscriber)| match subscriber {
                Subscriber::Actor(push, lost) => {
                    let before = lost.load(Ordering::Relaxed);
                    let stays = push(message.clone());
                    let has_arrived = lost.load(Ordering::Relaxed) == before;
                    reached += usize::from(has_arrived);
                    missed += u64::from(stays && !has_arrived);
                    !stays
                }
                Subscriber::Queue(queue) => {
                    let pushed = push(queue, message.clone());
                    reached += usize::from(matches!(pushed, Pushed::Taken | Pushed::Replaced(_)));
                    missed += u64::from(matches!(pushed, Pushed::Replaced(_) | Pushed::Lost(_)));
                    let gone = matches!(pushed, Pushed::Closed(_));
                    match pushed {
                        Pushed::Taken => {}
                        Pushed::Full(message) => full.push((queue.clone(), message)),
                        Pushed::Replaced(message)
                        | Pushed::Lost(message)
                        | Pushed::Closed(message) => dropped.push(message),
                    }
                    gone
                }
            })
            .collect();
        drop(subscribers);
        drop(gone);
        if missed > 0 {
            self.count_lost(missed);
        }
        dropped.into_iter().for_each(contained::discard);
        (reached, full)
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
