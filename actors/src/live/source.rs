//! A user's stream as the source of a feed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, select};
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::task::unconstrained;
use umbel_supervision::__private::contained::{self, Contained};

use super::error::FeedError;
use super::origin::{OpenFeed, Origin};
use crate::lifecycle::current::Current;

/// Maximum number of ready items that are read after the end of their actor.
const ITEMS_AFTER_END_MAX: usize = 1 << 16;

/// A stream that yields an error at a panic, and at the end of its origin. It is not polled after an error.
pub(super) struct Source<T> {
    /// `None` after its last item.
    items: Option<Contained<BoxStream<'static, T>>>,
    /// The number of items to come, if the stream has known its length from the start.
    left: Option<usize>,
    dependence: Option<Dependence>,
}

/// The part of a source that follows its origin.
struct Dependence {
    _open: OpenFeed,
    origin: Arc<Origin>,
    /// The origin of the watched method that has created the feed.
    evaluation: Option<Arc<Origin>>,
    /// Resolves to whether the feed is complete.
    outcome: BoxFuture<'static, bool>,
    items_after_end: usize,
}

impl<T> Source<T> {
    pub(super) fn new(items: BoxStream<'static, T>, origin: Option<Arc<Origin>>) -> Self {
        let (min, max) = items.size_hint();
        Self {
            items: Some(Contained::new(items)),
            left: max.filter(|max| *max == min),
            dependence: origin.map(Dependence::new),
        }
    }
}

impl<T> Stream for Source<T> {
    type Item = Result<T, FeedError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { items, left, dependence } = self.get_mut();
        while let Some(stream) = items {
            let has_ended = dependence.as_ref().is_some_and(Dependence::has_ended);
            let polled = contained::run(|| match has_ended {
                // A channel must not seem empty only because the task has used up tokio's budget.
                true => unconstrained(stream.next()).poll_unpin(cx),
                false => stream.poll_next_unpin(cx),
            });
            match (polled.map_err(FeedError::panicked)?, &mut *dependence) {
                (Poll::Ready(Some(item)), dependence) => {
                    *left = left.and_then(|left| left.checked_sub(1));
                    if let Some(dependence) = dependence.as_mut().filter(|_| has_ended) {
                        dependence.count_late_item()?;
                    }
                    return Poll::Ready(Some(Ok(item)));
                }
                (Poll::Ready(None), Some(dependence)) if *left != Some(0) => {
                    *items = None;
                    dependence.confirm();
                }
                (Poll::Ready(None), _) => return Poll::Ready(None),
                (Poll::Pending, _) if has_ended => return Poll::Ready(Some(Err(ended()))),
                (Poll::Pending, dependence) => {
                    // After the end, look once more for the last items.
                    if dependence.as_mut().is_none_or(|it| it.outcome.poll_unpin(cx).is_pending()) {
                        return Poll::Pending;
                    }
                }
            }
        }
        let Some(dependence) = dependence else { return Poll::Ready(None) };
        dependence.outcome.poll_unpin(cx).map(|is_complete| (!is_complete).then(|| Err(ended())))
    }
}

impl Dependence {
    fn new(origin: Arc<Origin>) -> Self {
        let evaluation = Current::evaluation().map(|it| it.origin());
        let outcome = match evaluation.clone() {
            Some(evaluation) => select(interruption(origin.clone()), interruption(evaluation))
                .map(|_| false)
                .boxed(),
            None => interruption(origin.clone()),
        };
        Self {
            _open: OpenFeed::new(origin.clone()),
            origin,
            evaluation,
            outcome,
            items_after_end: 0,
        }
    }

    fn has_ended(&self) -> bool {
        self.origin.has_ended() || self.evaluation.as_deref().is_some_and(Origin::has_ended)
    }

    /// Begins to find out whether the stream has ended by itself.
    fn confirm(&mut self) {
        let origin = self.origin.clone();
        let evaluation = self.evaluation.clone();
        self.outcome = Box::pin(async move {
            origin.goes_on().await && evaluation.is_none_or(|it| !it.has_ended())
        });
    }

    fn count_late_item(&mut self) -> Result<(), FeedError> {
        self.items_after_end += 1;
        if self.items_after_end > ITEMS_AFTER_END_MAX { Err(ended()) } else { Ok(()) }
    }
}

/// Returns the outcome of a feed that is open at the end of its origin.
fn interruption(origin: Arc<Origin>) -> BoxFuture<'static, bool> {
    Box::pin(async move {
        origin.ended().await;
        false
    })
}

fn ended() -> FeedError {
    FeedError::interrupted("its actor has stopped, failed or moved")
}
