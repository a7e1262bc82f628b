//! The processor time that the observer itself uses, and the work that it leaves to the application.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use tokio::task::JoinSet;

use crate::observe::observer::Observer;
use crate::observe::process::thread_ns;

impl Observer {
    /// Runs `work`, and adds its processor time to the observer's cost.
    pub(crate) async fn metered<T>(&self, mut work: BoxFuture<'_, T>) -> T {
        let clock = || if self.options.is_without_socket { 0 } else { thread_ns() };
        poll_fn(|context| {
            let (before, poll) = (clock(), work.as_mut().poll(context));
            self.cost_ns.fetch_add(clock().saturating_sub(before), Ordering::Relaxed);
            poll
        })
        .await
    }

    /// Runs work that can reach the user's code or database.
    pub(crate) async fn on_application<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, Result<T, String>>,
    ) -> Result<T, String> {
        let mut task = JoinSet::new();
        task.spawn_on(work, self.node.application());
        task.join_next().await.and_then(Result::ok).ok_or("the program has not answered")?
    }

    /// Returns `work` as a metered task. All tasks have one type, so tokio's part is compiled once.
    pub(crate) fn task(self: &Arc<Self>, work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let observer = self.clone();
        Box::pin(async move { observer.metered(work).await })
    }
}
