//! The ways to publish to a topic, which differ in how long they wait for a full queue.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use umbel_supervision::__private::contained;

use super::queue::{Pushed, Queue};
use super::{Subscriber, Topic};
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

/// A subscriber whose queue is full, and the message for it.
type NoRoom<T> = (Arc<Queue<T>>, T);

impl<T: Clone + Send + 'static> Topic<T> {
    /// Sends `message` to all subscribers, and returns the number of subscribers that got it.
    ///
    /// Never waits: a subscriber with [`Overflow::Wait`] whose queue is full loses the message.
    ///
    /// [`Overflow::Wait`]: super::Overflow::Wait
    pub fn publish(&self, message: T) -> usize {
        self.try_publish(message).subscribers
    }

    /// Does the same as [`Topic::publish`], and also reports the subscribers that did not get the
    /// message.
    pub fn try_publish(&self, message: T) -> Delivered {
        let (mut delivered, full) = self.deliver(&message, |queue, message| queue.push(message));
        for (queue, _) in full {
            queue.count_lost();
            self.count_lost(1);
            delivered.subscribers_lost += 1;
        }
        delivered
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
    ///
    /// [`Overflow::Wait`]: super::Overflow::Wait
    pub async fn publish_wait(&self, message: T) -> usize {
        let (delivered, full) = self.deliver(&message, |queue, message| queue.push(message));
        let waited = join_all(full.into_iter().map(|(queue, message)| queue.push_waiting(message)));
        delivered.subscribers + waited.await.into_iter().filter(|reached| *reached).count()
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
        let (mut delivered, full) = self.deliver(&message, |queue, message| queue.push(message));
        let waits = full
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
        delivered
    }

    /// Does the same as [`Topic::publish`] for a message that came over a link. `charge` holds the
    /// link's credit for it. A subscriber with [`Overflow::Wait`] whose queue is full holds the
    /// credit until it has read the message. For cluster crates.
    ///
    /// [`Overflow::Wait`]: super::Overflow::Wait
    pub fn publish_charged(&self, message: T, charge: Charge) -> usize {
        let (mut charge, mut shared) = (Some(charge), None);
        let (delivered, _) = self.deliver(&message, |queue, message| {
            let pushed = queue.push_from_link(message, || {
                let charge = charge.take().map(Arc::new);
                shared.get_or_insert_with(|| charge.expect("it is shared once")).clone()
            });
            queue.watch();
            pushed
        });
        delivered.subscribers
    }

    /// Pushes a message to all subscribers. Returns the outcome, and separately the subscribers
    /// that have no room yet.
    fn deliver(
        &self,
        message: &T,
        mut push: impl FnMut(&Arc<Queue<T>>, T) -> Pushed<T>,
    ) -> (Delivered, Vec<NoRoom<T>>) {
        // Messages are sent to actors under the lock, which keeps the order of each publisher.
        // Dropped messages may have a `Drop` of the user's, so they are dropped after the lock is
        // released.
        let (mut dropped, mut full, mut reached) = (Vec::new(), Vec::new(), 0);
        let mut subscribers = self.shared.subscribers.lock();
        // The lock makes this the only writer.
        let published = &self.shared.published;
        published.store(published.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        let (all, mut missed) = (subscribers.len(), 0);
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
        (Delivered { subscribers: reached, subscribers_lost: all - reached - full.len() }, full)
    }
}
