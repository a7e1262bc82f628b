//! An ask that takes a route. It is compiled for each type of answer, and not for each method.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::Error;
use super::route::Asking;
use crate::error::AskError;
use crate::message::ask::reply::{Reply, ReplyCell};
use crate::runtime::clock::time_out;

type Sending<'a> = BoxFuture<'a, Result<(), Error>>;

/// The caller's end of an ask. Dropping it notifies the actor that the caller no longer waits.
pub(super) struct RoutedAsk<'a, T> {
    /// The future of the route, until it has ended.
    pub(super) sending: Option<Sending<'a>>,
    /// The timer for an answer that comes only after that.
    timer: Option<BoxFuture<'static, ()>>,
    cell: Arc<ReplyCell<T>>,
}

impl<T: Send + 'static> RoutedAsk<'_, T> {
    pub(super) fn new(within: Duration) -> Self {
        let cell = ReplyCell::new(within, &Context::from_waker(Waker::noop()));
        Self { sending: None, timer: None, cell }
    }

    pub(super) fn reply(&self) -> Reply<T> {
        Reply::local(self.cell.clone())
    }

    pub(super) fn asking(&self) -> Asking {
        Asking { within: self.cell.within(), ask: self.cell.clone() }
    }
}

impl<T: Send + 'static> Future for RoutedAsk<'_, T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(match ready!(finish(&mut self.sending, cx)) {
            Ok(()) => match self.cell.poll(cx) {
                Poll::Ready(Ok(answer)) => Ok(answer),
                Poll::Ready(Err(why)) => Err(Error::from(*why)),
                Poll::Pending => Err(ready!(poll_timeout(&self.asking(), &mut self.timer, cx))),
            },
            Err(why) => Err(why),
        })
    }
}

impl<T> Drop for RoutedAsk<'_, T> {
    fn drop(&mut self) {
        self.cell.abandon();
    }
}

/// Polls a future, and drops it at its end.
fn finish(sending: &mut Option<Sending<'_>>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
    let Some(future) = sending else { return Poll::Ready(Ok(())) };
    let outcome = ready!(future.as_mut().poll(cx));
    *sending = None;
    Poll::Ready(outcome)
}

fn poll_timeout(
    asking: &Asking,
    timer: &mut Option<BoxFuture<'static, ()>>,
    cx: &mut Context<'_>,
) -> Poll<Error> {
    let timer = timer.get_or_insert_with(|| Box::pin(time_out(Some(asking.ask.deadline()), None)));
    timer.as_mut().poll(cx).map(|()| AskError::TimedOut(asking.within).into())
}
