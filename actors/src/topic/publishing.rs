//! The ways to publish to a topic, which differ in how long they wait for a full queue.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout};

use super::Topic;
use super::fanout::{Fanout, Mode, Post};
use crate::mailbox::envelope::Charge;

/// The delivery of a message to the subscribers of a [`Topic`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivered {
    /// Number of subscribers that have the message in their queue.
    pub subscribers: usize,
    /// Number of subscribers that did not get the message, because they had no room or have ended.
    pub subscribers_lost: usize,
}

impl<T: Clone + Send + 'static> Topic<T> {
    /// Sends `message` to all subscribers, and returns the number of subscribers that got it.
    ///
    /// Never waits: a subscriber with [`Overflow::Wait`] whose queue is full loses the message. For a
    /// burst that exceeds the queues, or for thousands of subscribers, use [`Topic::publish_wait`].
    ///
    /// [`Overflow::Wait`]: super::Overflow::Wait
    pub fn publish(&self, message: T) -> usize {
        self.try_publish(message).subscribers
    }

    /// Does the same as [`Topic::publish`], and also reports the subscribers that did not get the
    /// message.
    pub fn try_publish(&self, message: T) -> Delivered {
        Delivery::begin(self, self.post(message), Mode::Whole).finish()
    }

    /// Sends `message` to all subscribers, and returns the number of subscribers that got it. Waits
    /// for room in the full queues of subscribers with [`Overflow::Wait`].
    ///
    /// Any other subscriber that has kept up so far gets a moment to read before it loses a message.
    /// These waits take at most one tick of the timer for ten publications, and 250 ticks in a row.
    /// Other tasks run while the message is delivered to many subscribers.
    ///
    /// Each subscriber gets the messages of a publisher in order if the publisher awaits each call
    /// before the next.
    ///
    /// If the call is cancelled, subscribers that had no room yet do not get the message and count
    /// it as lost. All others get it, once the call has been polled. Within a tokio runtime, this
    /// method needs the timers. Do not await this call in the task that reads such a subscription: it can wait
    /// for ever.
    ///
    /// [`Overflow::Wait`]: super::Overflow::Wait
    pub async fn publish_wait(&self, message: T) -> usize {
        let mut delivery = Delivery::begin(self, self.post(message), Mode::Patient);
        delivery.complete(Duration::MAX).await;
        let reached = delivery.wait_for_room().await;
        delivery.cooperate().await;
        reached
    }

    /// Does the same as [`Topic::publish_wait`], but is pending only while a subscriber with
    /// `Overflow::Wait` has no room. For the detection of cycles among modules.
    #[doc(hidden)]
    pub async fn publish_unpaced(&self, message: T) -> usize {
        Delivery::begin(self, self.post(message), Mode::Whole).wait_for_room().await
    }

    /// Does the same as [`Topic::publish_wait`], but waits for at most `deadline`. Subscribers that
    /// have no room by then do not get the message, and count it as lost.
    pub async fn publish_within(&self, deadline: Duration, message: T) -> Delivered {
        self.publish_to_readers(deadline, Duration::MAX, message).await
    }

    /// Does the same as [`Topic::publish_within`], but does not wait for a subscriber that has read
    /// nothing from its full queue for `idle_max`. For cluster crates.
    #[doc(hidden)]
    pub async fn publish_to_readers(
        &self,
        deadline: Duration,
        idle_max: Duration,
        message: T,
    ) -> Delivered {
        let mut delivery = Delivery::begin(self, self.post(message), Mode::Patient);
        let deadline = delivery.complete(deadline).await;
        let mut delivered = delivery.fanout.delivered;
        let waits = std::mem::take(&mut delivery.fanout.full)
            .into_iter()
            .map(|(queue, message)| timeout(deadline, queue.push_while_read(message, idle_max)));
        for pushed in join_all(waits).await {
            if pushed == Ok(true) {
                delivered.subscribers += 1;
            } else {
                delivered.subscribers_lost += 1;
                self.count_lost(1);
            }
        }
        delivery.cooperate().await;
        delivered
    }

    /// Does the same as [`Topic::publish`] for a message that came over a link. `charge` holds the
    /// link's credit for it. A subscriber with [`Overflow::Wait`] whose queue is full holds the
    /// credit until it has read the message. For cluster crates.
    ///
    /// [`Overflow::Wait`]: super::Overflow::Wait
    pub fn publish_charged(&self, message: T, charge: Charge) -> usize {
        let post = Post { charge: Some(Arc::new(charge)), ..self.post(message) };
        Delivery::begin(self, post, Mode::Whole).finish().subscribers
    }

    pub(super) fn post(&self, message: T) -> Post<T> {
        Post { message, end: self.shared.next.load(Ordering::Relaxed), charge: None, trace: None }
    }
}

/// The delivery of one message by its publisher. If the publisher is cancelled, the remaining
/// subscribers get the message at once, or count it as lost.
struct Delivery<'a, T: Clone + Send + 'static> {
    topic: &'a Topic<T>,
    posts: [Post<T>; 1],
    fanout: Fanout<T>,
}

impl<'a, T: Clone + Send + 'static> Delivery<'a, T> {
    fn begin(topic: &'a Topic<T>, post: Post<T>, mode: Mode) -> Self {
        let mut delivery = Self { topic, posts: [post], fanout: Fanout::new() };
        delivery.fanout.step(&topic.shared, &delivery.posts, mode);
        delivery
    }

    /// Serves all subscribers, except for full ones with `Overflow::Wait`. Returns the rest of `deadline`.
    async fn complete(&mut self, deadline: Duration) -> Duration {
        if self.fanout.is_complete() {
            return deadline;
        }
        let began = Instant::now();
        Box::pin(self.fanout.run(&self.topic.shared, &mut self.posts, deadline)).await;
        deadline.saturating_sub(began.elapsed())
    }

    /// Waits for the full subscribers. Returns the number of all subscribers that have the message.
    async fn wait_for_room(&mut self) -> usize {
        let full = std::mem::take(&mut self.fanout.full);
        let waited = join_all(full.into_iter().map(|(queue, message)| queue.push_waiting(message)));
        self.fanout.delivered.subscribers + waited.await.into_iter().filter(|it| *it).count()
    }

    /// Lets the subscribers of a task that publishes in a loop run, long before their queues are full.
    /// The task yields after 128 publications, or about 1,000 deliveries.
    async fn cooperate(&mut self) {
        let Delivered { subscribers, subscribers_lost } = self.fanout.delivered;
        for _ in 0..(1 + (subscribers + subscribers_lost) / 8).min(128) {
            consume_budget().await;
        }
    }

    fn finish(&mut self) -> Delivered {
        if !self.fanout.is_complete() && !std::thread::panicking() {
            self.fanout.step(&self.topic.shared, &self.posts, Mode::Whole);
        }
        while let Some((queue, _)) = self.fanout.full.pop() {
            queue.lost.add(1);
            self.topic.count_lost(1);
            self.fanout.delivered.subscribers_lost += 1;
        }
        self.fanout.delivered
    }
}

impl<T: Clone + Send + 'static> Drop for Delivery<'_, T> {
    fn drop(&mut self) {
        self.finish();
    }
}
