//! A stream that reports an early end.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;

use super::error::FeedError;

/// A stream of items from an actor on any node. Dropping it frees its resources on all nodes.
///
/// A feed that is cut off yields a [`FeedError`] as its last item. So one that ends without an error is complete.
#[must_use = "a feed does nothing until you read it"]
pub struct Feed<T>(Mutex<Option<BoxStream<'static, Result<T, FeedError>>>>);

impl<T> Feed<T> {
    /// Creates a feed that ends after the first error of a stream.
    #[doc(hidden)]
    pub fn of_results(items: impl Stream<Item = Result<T, FeedError>> + Send + 'static) -> Self {
        Self(Mutex::new(Some(items.boxed())))
    }

    /// Waits for the next item. Returns `None` at the end. This method is cancel safe: no item is lost.
    ///
    /// # Errors
    /// Returns a [`FeedError`] if the feed has ended early.
    pub async fn recv(&mut self) -> Result<Option<T>, FeedError> {
        self.next().await.transpose()
    }
}

impl<T> Stream for Feed<T> {
    type Item = Result<T, FeedError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let source = self.get_mut().0.get_mut();
        let Some(items) = source else { return Poll::Ready(None) };
        let item = ready!(items.poll_next_unpin(cx));
        if !matches!(item, Some(Ok(_))) {
            *source = None;
        }
        Poll::Ready(item)
    }
}

impl<T> fmt::Debug for Feed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed").finish_non_exhaustive()
    }
}
