//! A channel as the source of a feed.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::stream;
use tokio::sync::mpsc::error::{SendError, TrySendError};
use tokio::sync::{Semaphore, mpsc};

use super::error::FeedError;
use super::feed::Feed;
use super::origin::{OpenFeed, Origin};

/// The sending end of a [`Feed::channel`].
///
/// If it is dropped without [`finish`](Self::finish), the reader gets the items that were sent, and then
/// [`FeedError::Interrupted`].
#[must_use = "dropping the sender interrupts its feed"]
pub struct FeedSender<T> {
    items: mpsc::Sender<T>,
    is_finished: Arc<AtomicBool>,
}

impl<T: Send + 'static> Feed<T> {
    /// Creates a feed and its sender, with room for `capacity` unread items, and at least one.
    ///
    /// The feed ends with its sender, in whichever actor or task that is.
    pub fn channel(capacity: usize) -> (FeedSender<T>, Self) {
        let (items, mut receiver) = mpsc::channel(capacity.clamp(1, Semaphore::MAX_PERMITS));
        let sender = FeedSender { items, is_finished: Arc::default() };
        let is_finished = sender.is_finished.clone();
        let open = Origin::current().map(OpenFeed::new);
        let items = stream::poll_fn(move |cx| {
            let _open = &open;
            receiver.poll_recv(cx).map(|item| match item {
                None if !is_finished.load(Ordering::Acquire) => {
                    Some(Err(FeedError::interrupted("its sender was dropped without `finish`")))
                }
                item => item.map(Ok),
            })
        });
        (sender, Self::of_results(items))
    }
}

impl<T> FeedSender<T> {
    /// Waits for room, and sends an item.
    ///
    /// # Errors
    /// Returns the item if the reader has left.
    pub async fn send(&self, item: T) -> Result<(), SendError<T>> {
        self.items.send(item).await
    }

    /// Sends an item without waiting.
    ///
    /// # Errors
    /// Returns the item if the channel is full, or the reader has left.
    pub fn try_send(&self, item: T) -> Result<(), TrySendError<T>> {
        self.items.try_send(item)
    }

    /// Returns whether the reader has left.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.items.is_closed()
    }

    /// Waits until the reader has left.
    pub async fn closed(&self) {
        self.items.closed().await;
    }

    /// Completes the feed after the items that were sent.
    pub fn finish(self) {
        self.is_finished.store(true, Ordering::Release);
    }
}

impl<T> fmt::Debug for FeedSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FeedSender").finish_non_exhaustive()
    }
}
