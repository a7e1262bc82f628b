//! The pure actors whose turns compute for so long that they run on threads of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;
use umbel_actors::__private::rendezvous::place;

use crate::engine::Ending;
use crate::runner::Attempt;

/// The length from which a turn is slow. Under a paused clock, none is.
const SLOW: Duration = Duration::from_millis(10);

/// Maximum number of a kind's turns on other threads. Further ones run on the worker's.
const THREADS_MAX: usize = 16;

/// The time for which a key then counts as slow. Quick turns may come between its slow ones.
const SLOW_FOR: Duration = Duration::from_secs(1);

/// Maximum number of slow keys, and of slow methods.
const KEYS_MAX: usize = 1024;

/// The slow turns of a kind. Each turn on another thread has a clone.
#[derive(Clone, Default)]
pub(super) struct SlowTurns(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    /// The end of the last slow turn of each key.
    keys: BTreeMap<Arc<str>, Instant>,
    /// The hashes of the methods whose last turn was slow.
    methods: BTreeSet<u64>,
}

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

impl SlowTurns {
    /// Runs a pure turn as far as it needs no waiting, or returns it as a turn that waits for another thread.
    pub(super) fn run(
        &self,
        key: &Arc<str>,
        method: u64,
        mut turn: Attempt,
    ) -> Result<Ending, Rest> {
        let seen = self.0.lock();
        let is_slow = seen.methods.contains(&method)
            || seen.keys.get(key).is_some_and(|it| it.elapsed() < SLOW_FOR);
        drop(seen);
        if !is_slow || Arc::strong_count(&self.0) > THREADS_MAX {
            return self.timed(key, method, &mut turn).ok_or(Rest::Here(turn));
        }
        let (slow, key) = (self.clone(), key.clone());
        Err(Rest::Thread(spawn_blocking(move || slow.timed(&key, method, &mut turn).ok_or(turn))))
    }

    fn timed(&self, key: &Arc<str>, method: u64, turn: &mut Attempt) -> Option<Ending> {
        let began = Instant::now();
        let ending = turn.try_finish();
        let mut seen = self.0.lock();
        if began.elapsed() < SLOW {
            seen.methods.remove(&method);
            return ending;
        }
        if seen.keys.len().max(seen.methods.len()) >= KEYS_MAX {
            *seen = Seen::default();
        }
        seen.keys.insert(key.clone(), Instant::now());
        seen.methods.insert(method);
        ending
    }
}

/// Returns a hash of the first string of a message. For an actor with methods, that is the method's name.
pub(super) fn method_of(message: &str) -> u64 {
    place(message.split('"').nth(1).unwrap_or_default().as_bytes())
}
