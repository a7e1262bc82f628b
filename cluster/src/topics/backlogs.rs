//! The delivery of the publications that the reader of a link has left for later.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::__private::TimeSlice;

/// The futures that deliver the backlogs of topics. They share one task, so that a thousand busy
/// topics delay other tasks no more than one does. Each holds credit of a link, which bounds their number.
#[derive(Default)]
pub(crate) struct Backlogs {
    new: Mutex<VecDeque<BoxFuture<'static, ()>>>,
    task: AtomicWaker,
    /// Each future has a receiver.
    running: watch::Sender<()>,
}

impl Backlogs {
    pub(super) fn add(&self, delivery: BoxFuture<'static, ()>) {
        let running = self.running.subscribe();
        self.new.lock().push_back(Box::pin(async move {
            delivery.await;
            drop(running);
        }));
        self.task.wake();
    }

    /// Waits until no topic has a backlog. Returns an entry for the report if `deadline` expires first.
    pub(crate) async fn finish(&self, deadline: Duration) -> Option<String> {
        tokio::time::timeout(deadline, self.running.closed()).await.err()?;
        Some("topics (received publications were not delivered)".to_owned())
    }

    /// Runs the deliveries. Never returns.
    pub(super) async fn run(&self) {
        let (mut deliveries, mut slice) = (FuturesUnordered::new(), TimeSlice::default());
        poll_fn(|cx| {
            self.task.register(cx.waker());
            loop {
                ready!(slice.poll_yield(cx));
                slice.begin_turn();
                let new = self.new.lock().pop_front();
                let has_added = new.is_some();
                deliveries.extend(new);
                if deliveries.poll_next_unpin(cx) != Poll::Ready(Some(())) && !has_added {
                    slice.reset();
                    return Poll::<()>::Pending;
                }
            }
        })
        .await;
    }
}
