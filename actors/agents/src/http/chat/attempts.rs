//! The attempts whose clients have hung up, kept for the repetitions that OpenAI's SDKs send by themselves.
//!
//! A repetition has the same body as its first attempt and a number, but no id. So a repetition never begins a turn:
//! it takes over an equal attempt that has lost its client, or it is refused. Each attempt has at most one client, so
//! two equal calls never share an answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::BoxFuture;

/// Time for which an attempt waits for its repetition. The SDKs pause for at most 8 s.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// Time for which a repetition waits for its attempt, because a hang-up can arrive late.
const HANG_UP_WITHIN: Duration = Duration::from_secs(1);

/// Maximum number of kept attempts. A further one is cancelled at once.
const KEPT_MAX: usize = 1024;

/// The work of an attempt. A drop cancels its turn.
type Work = BoxFuture<'static, Response>;

#[derive(Default)]
pub(super) struct Attempts {
    kept: Mutex<Kept>,
    added: Notify,
}

#[derive(Default)]
struct Kept {
    /// The attempts, by the digest of their body and the order of their hang-ups.
    works: BTreeMap<(String, u64), Work>,
    hang_ups: u64,
}

impl Attempts {
    /// Runs an attempt, and keeps it for a while if this future is dropped.
    pub(super) async fn run(self: Arc<Self>, digest: String, work: Work) -> Response {
        let mut guard =
            Guard { attempts: self, digest, work: Some(work), runtime: Handle::current() };
        let response = guard.work.as_mut().expect("it was just set").await;
        guard.work = None;
        response
    }

    /// Takes over the attempt with this digest that has waited longest.
    pub(super) async fn take(&self, digest: &str) -> Option<Work> {
        let found = async {
            loop {
                let added = self.added.notified();
                if let found @ Some(_) = self.remove_first(digest) {
                    return found;
                }
                added.await;
            }
        };
        timeout(HANG_UP_WITHIN, found).await.ok().flatten()
    }

    fn remove_first(&self, digest: &str) -> Option<Work> {
        let equals = (digest.to_owned(), 0)..=(digest.to_owned(), u64::MAX);
        self.kept.lock().works.extract_if(equals, |_, _| true).next().map(|it| it.1)
    }
}

struct Guard {
    attempts: Arc<Attempts>,
    digest: String,
    work: Option<Work>,
    runtime: Handle,
}

impl Drop for Guard {
    fn drop(&mut self) {
        let Some(work) = self.work.take().filter(|_| !std::thread::panicking()) else { return };
        let mut kept = self.attempts.kept.lock();
        if kept.works.len() >= KEPT_MAX {
            return;
        }
        kept.hang_ups += 1;
        let (key, attempts) = ((self.digest.clone(), kept.hang_ups), self.attempts.clone());
        kept.works.insert(key.clone(), work);
        drop(kept);
        attempts.added.notify_waiters();
        self.runtime.spawn(async move {
            sleep(KEPT_FOR).await;
            let expired = attempts.kept.lock().works.remove(&key);
            drop(expired);
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Starts an attempt that holds a clone of `turn`, and hangs up.
    fn hang_up(attempts: &Arc<Attempts>, turn: &Arc<()>) {
        let turn = turn.clone();
        let work = async move {
            let _turn = turn;
            std::future::pending().await
        };
        assert!(attempts.clone().run("a".into(), work.boxed()).now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_without_a_repetition_is_cancelled_after_its_time() {
        let (attempts, turn) = (Arc::default(), Arc::new(()));
        hang_up(&attempts, &turn);
        assert!(attempts.take("b").await.is_none());
        assert_eq!(Arc::strong_count(&turn), 2);
        sleep(KEPT_FOR).await;
        assert_eq!(Arc::strong_count(&turn), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_over_the_limit_is_cancelled_at_once() {
        let (attempts, turn) = (Arc::default(), Arc::new(()));
        (0..=KEPT_MAX).for_each(|_| hang_up(&attempts, &turn));
        assert_eq!(Arc::strong_count(&turn), 1 + KEPT_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_repetition_that_overtakes_the_hang_up_waits_for_it() {
        let attempts = Arc::<Attempts>::default();
        let late = async {
            sleep(HANG_UP_WITHIN / 2).await;
            hang_up(&attempts, &Arc::new(()));
        };
        assert!(tokio::join!(attempts.take("a"), late).0.is_some());
    }
}
