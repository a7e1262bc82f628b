//! The order in which changes of the modules run.

use std::sync::Arc;

use tokio::sync::MutexGuard;
use umbel_actors::__private::task;

use super::shared::Shared;

impl Shared {
    /// Runs a change of one module when it is its turn. It is completed even if its caller stops waiting.
    /// Returns `None` without running the change if the runtime is stopping, or if it stops during the change.
    pub(super) async fn change<T: Send + 'static>(
        self: &Arc<Self>,
        module: &str,
        change: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (shared, module) = (self.clone(), module.to_owned());
        let work = async move {
            let _turn = shared.begin_change(|| vec![module.clone()]).await?;
            Some(change.await)
        };
        self.complete(work).await.flatten()
    }

    /// Completes `work` even if the caller stops waiting. Returns `None` if the system stops first.
    pub(super) async fn complete<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let shared = self.clone();
        let work = task::spawn(Box::pin(async move {
            tokio::select! {
                done = work => Some(done),
                // Everything that the change works on has stopped.
                () = shared.resources.system.stopped() => None,
            }
        }));
        match work.await {
            Ok(done) => done,
            Err(why) => match why.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The tokio runtime is shutting down.
                Err(_) => std::future::pending().await,
            },
        }
    }

    /// Waits for the turn of a change that concerns `modules`: until no other change holds the lock,
    /// and none of these modules is being unloaded. Returns `None` if the runtime is stopping.
    pub(super) async fn begin_change(
        &self,
        modules: impl Fn() -> Vec<String>,
    ) -> Option<MutexGuard<'_, ()>> {
        let turn = async {
            let mut unloading = self.unloading.subscribe();
            loop {
                let guard = self.changing.lock().await;
                let modules = modules();
                if !modules.iter().any(|module| unloading.borrow_and_update().contains(module)) {
                    return guard;
                }
                drop(guard);
                // The sender is in `self`, so the channel is open.
                let _ = unloading.changed().await;
            }
        };
        tokio::select! {
            biased;
            () = self.stopping() => None,
            guard = turn => Some(guard),
        }
    }
}
