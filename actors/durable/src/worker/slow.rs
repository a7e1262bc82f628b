//! The pure actors whose turns compute for so long that they run on threads of their own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;

use crate::engine::Ending;
use crate::runner::Attempt;

/// The length from which a turn is slow. Under a paused clock, none is.
const SLOW: Duration = Duration::from_millis(10);

/// Maximum number of a kind's turns on other threads. Further ones run on the worker's.
const THREADS_MAX: usize = 16;

const KEYS_MAX: usize = 1024;

/// The keys of a kind whose last turn was slow. Each turn on another thread has a clone.
#[derive(Clone, Default)]
pub(super) struct SlowKeys(Arc<Mutex<BTreeSet<Arc<str>>>>);

/// The part of a turn that its task waits for.
pub(super) enum Rest {
    Here(Attempt),
    Thread(JoinHandle<Result<Ending, Attempt>>),
}

impl Rest {
    /// Finishes the turn. As on the worker's thread, the deadline cannot end a computation.
    pub(super) async fn finish(self, within: Duration) -> Ending {
        let turn = match self {
            Self::Here(turn) => turn,
            Self::Thread(thread) => match thread.await {
                Ok(Ok(ending)) => return ending,
                Ok(Err(turn)) => turn,
                // A turn catches its panic, so the runtime stops.
                Err(_) => std::future::pending().await,
            },
        };
        turn.finish(within).await
    }
}

impl SlowKeys {
    /// Runs a pure turn as far as it needs no waiting, or returns it as a turn that waits for another thread.
    pub(super) fn run(&self, key: &Arc<str>, mut turn: Attempt) -> Result<Ending, Rest> {
        if !self.0.lock().remove(key) || Arc::strong_count(&self.0) > THREADS_MAX {
            return self.timed(key, &mut turn).ok_or(Rest::Here(turn));
        }
        let (keys, key) = (self.clone(), key.clone());
        Err(Rest::Thread(spawn_blocking(move || keys.timed(&key, &mut turn).ok_or(turn))))
    }

    fn timed(&self, key: &Arc<str>, turn: &mut Attempt) -> Option<Ending> {
        let began = Instant::now();
        let ending = turn.try_finish();
        if began.elapsed() >= SLOW {
            let mut keys = self.0.lock();
            if keys.len() >= KEYS_MAX {
                keys.clear();
            }
            keys.insert(key.clone());
        }
        ending
    }
}
