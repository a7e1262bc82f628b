//! Replaced instances that still finish their work.

use std::collections::VecDeque;

use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use umbel_actors::__private::task;

/// Maximum number of a module's old instances that finish their work at the same time. A further
/// replacement waits for the oldest one.
const RETIRING_MAX: usize = 8;

/// The replaced instances of one module that still finish their work.
#[derive(Default)]
pub(super) struct Retiring(Mutex<VecDeque<JoinHandle<()>>>);

impl Retiring {
    /// Waits until there is room for one more instance.
    pub(super) async fn wait_for_room(&self) {
        let mut instances = self.0.lock().await;
        instances.retain(|instance| !instance.is_finished());
        while instances.len() >= RETIRING_MAX
            && let Some(oldest) = instances.front_mut()
        {
            let _ = oldest.await;
            instances.pop_front();
        }
    }

    /// Spawns the task in which an instance finishes its work.
    pub(super) async fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.0.lock().await.push_back(task::spawn(Box::pin(work)));
    }

    /// Waits until all instances have finished, and cuts off those that have not by `until`.
    /// Returns `true` if none was cut off. This method may be called again after it was cancelled.
    pub(super) async fn finish(&self, until: Instant) -> bool {
        let mut instances = self.0.lock().await;
        let mut have_finished = true;
        while let Some(oldest) = instances.front_mut() {
            if timeout_at(until, &mut *oldest).await.is_err() {
                oldest.abort();
                have_finished = false;
            }
            instances.pop_front();
        }
        have_finished
    }
}
