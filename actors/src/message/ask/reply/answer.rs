use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::{Repeatable, Reply, ReplyCell};
use crate::error::AskError;

/// The timeout of a standing ask. Links recognize such an ask by it, because no other has more than 30 years.
const STANDING: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// The caller's end of an ask that has a timer of its own. Dropping it notifies the actor that the
/// caller no longer waits.
pub(crate) struct Answer<T>(Arc<ReplyCell<T>>);

impl<T: Send + 'static> Answer<T> {
    /// Creates both ends of an ask.
    pub(crate) fn within(within: Duration) -> (Reply<T>, Self) {
        let cell = ReplyCell::new(within, &Context::from_waker(Waker::noop()));
        (Reply::local(cell.clone()), Self(cell))
    }

    /// Creates both ends of an ask that waits for an event. It is no work, so no node waits for it when it leaves.
    pub(crate) fn standing() -> (Reply<T>, Self) {
        let cx = Context::from_waker(Waker::noop());
        let cell = ReplyCell::with_deadline(Instant::now() + STANDING, STANDING, &cx);
        (Reply::local(cell.clone()), Self(cell))
    }

    /// Waits for the outcome without a timer, and takes it.
    pub(crate) async fn outcome(&self) -> Result<T, AskError> {
        poll_fn(|cx| self.0.poll(cx)).await.map_err(|why| *why)
    }

    pub(crate) fn ask(&self) -> Arc<dyn Repeatable> {
        self.0.clone()
    }

    /// Waits for the outcome. On a thread without a runtime, uses the timer of `runtime`.
    pub(crate) async fn wait(self, runtime: Option<&Handle>) -> Result<T, AskError> {
        loop {
            if let Poll::Ready(outcome) = self.0.poll(&Context::from_waker(Waker::noop())) {
                return outcome.map_err(|why| *why);
            }
            <dyn Repeatable>::outcome(&*self.0, Some(self.0.until()), runtime).await?;
        }
    }
}

impl<T> Drop for Answer<T> {
    fn drop(&mut self) {
        self.0.abandon();
    }
}
