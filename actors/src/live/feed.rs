//! A stream that reports an early end.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::{self, BoxFuture};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;

use super::error::FeedError;
use super::origin::Origin;
use super::position::Position;
use super::progress::Progress;
use super::source::Source;
use crate::wire::ActorPath;

/// A stream of items from an actor on any node. Dropping it frees its resources on all nodes.
///
/// A feed that is cut off yields a [`FeedError`] as its last item. So one that ends without an error is complete.
///
/// The caller of a method that returns `impl Stream<Item = T>` gets a `Feed<T>`. If `T` has serde's traits, a feed
/// can cross nodes in an answer or a message. Its stream stays where it is, and runs as fast as the reader reads.
#[must_use = "a feed does nothing until you read it"]
pub struct Feed<T> {
    pub(super) state: Mutex<State<T>>,
    start: Option<Box<WaitForStart>>,
}

type WaitForStart = dyn Fn() -> BoxFuture<'static, Option<Position>> + Send + Sync;

pub(super) type Items<T> = BoxStream<'static, Result<T, FeedError>>;

pub(super) enum State<T> {
    Open(Items<T>),
    /// The feed was encoded, and the pump with this path has its items.
    Sent(Box<ActorPath>),
    Ended,
}

impl<T: Send + 'static> Feed<T> {
    /// Creates a feed of a stream's items. A panic of the stream ends it with [`FeedError::Failed`].
    ///
    /// A feed that an actor or an entity creates belongs to that incarnation. If it stops, fails or moves first, the
    /// reader gets the items that are ready, and then [`FeedError::Interrupted`]. This includes the feeds of its start
    /// hook and of its piped work. A watched method that panics interrupts only the feeds of that call.
    ///
    /// A reader on another thread sees the end only after the running handler returns or awaits, because that handler
    /// may still fail. If a handler blocks its thread on such a reader, use [`Feed::channel`].
    ///
    /// Use a channel also for items from another task or actor. It notices the failure of its sender.
    pub fn new(items: impl Stream<Item = T> + Send + 'static) -> Self {
        Self::of_results(Source::new(items.boxed(), Origin::current()))
    }

    pub(super) fn of_error(why: FeedError) -> Self {
        Self::of_results(stream::iter([Err(why)]))
    }
}

impl<T: Send + 'static> State<T> {
    pub(super) fn take(&mut self) -> Feed<T> {
        Feed { state: Mutex::new(std::mem::replace(self, Self::Ended)), start: None }
    }
}

impl<T> Feed<T> {
    /// Creates a feed that ends after the first error of a stream.
    #[doc(hidden)]
    pub fn of_results(items: impl Stream<Item = Result<T, FeedError>> + Send + 'static) -> Self {
        Self { state: Mutex::new(State::Open(items.boxed())), start: None }
    }

    /// Sets the function behind [`Feed::started`].
    #[doc(hidden)]
    pub fn with_start(
        self,
        start: impl Fn() -> BoxFuture<'static, Option<Position>> + Send + Sync + 'static,
    ) -> Self {
        Self { start: Some(Box::new(start)), ..self }
    }

    /// Waits until a feed of events has fixed its start. Returns a position from which to resume, if the feed has
    /// no stored event to begin with. Other feeds return `None` at once.
    pub fn started(&self) -> BoxFuture<'static, Option<Position>> {
        match &self.start {
            Some(start) => start(),
            None => Box::pin(future::ready(None)),
        }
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
        let Self { state, start } = self.get_mut();
        let source = state.get_mut();
        let item = match source {
            State::Open(items) => ready!(items.poll_next_unpin(cx)),
            State::Sent(_) => Some(Err(FeedError::failed("it was sent to another node"))),
            State::Ended => None,
        };
        let goes_on = match &item {
            Some(Ok(_)) => true,
            // Only a feed of events has a start.
            Some(Err(why)) => start.is_some() && Progress::report_error(why),
            None => false,
        };
        if !goes_on {
            *source = State::Ended;
        }
        Poll::Ready(item)
    }
}

impl<T> fmt::Debug for Feed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed").finish_non_exhaustive()
    }
}
