//! The pure actors whose turns compute for so long that they run on threads of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use umbel_actors::__private::rendezvous::place;

use crate::engine::{Ending, Start};
use crate::runtime::runner::Attempt;

/// The length from which a turn is slow. Under a paused clock, none is.
const SLOW: Duration = Duration::from_millis(10);

/// Maximum number of a kind's slow turns on other threads. Further ones run on the worker's.
const THREADS_MAX: usize = 16;

/// The time for which a key then counts as slow. Quick turns may come between its slow ones.
const SLOW_FOR: Duration = Duration::from_secs(1);

/// Maximum number of slow keys, and of slow methods.
const KEYS_MAX: usize = 1024;

/// The length from which a turn on a large state costs more than its way to another thread.
const COSTLY: Duration = Duration::from_micros(200);

/// The slow turns of a kind.
pub(super) struct SlowTurns {
    seen: Arc<Mutex<Seen>>,
    threads: Arc<Semaphore>,
    /// The permits for costly turns. Those only compute, so more threads than the runtime has would gain nothing.
    cores: Arc<Semaphore>,
}

#[derive(Default)]
struct Seen {
    /// The end of the last slow turn of each key.
    keys: BTreeMap<Arc<str>, Instant>,
    /// The hashes of the methods whose last turn was slow.
    methods: BTreeSet<u64>,
    /// The hashes of the methods whose last turn on a large state was costly.
    costly: BTreeSet<u64>,
}

/// The facts from which the length of a turn is predicted.
pub(super) struct Subject {
    key: Arc<str>,
    method: u64,
    is_large: bool,
}

/// The part of a turn that its task waits for.
pub(super) enum Rest {
    Here(Attempt),
    Thread(BoxFuture<'static, Result<Ending, Attempt>>),
}

impl Subject {
    pub(super) fn of(start: &Start) -> Self {
        Self {
            key: start.key.clone(),
            method: method_of(&start.message),
            is_large: start.large_bytes().is_some(),
        }
    }
}

impl Rest {
    /// Finishes the turn. As on the worker's thread, the deadline cannot end a computation.
    pub(super) async fn finish(self, within: Duration) -> Ending {
        let turn = match self {
            Self::Here(turn) => turn,
            Self::Thread(thread) => match thread.await {
                Ok(ending) => return ending,
                Err(turn) => turn,
            },
        };
        turn.finish(within).await
    }
}

impl SlowTurns {
    pub(super) fn new() -> Self {
        let cores = Handle::current().metrics().num_workers().clamp(2, THREADS_MAX);
        Self {
            seen: Arc::default(),
            threads: Semaphore::new(THREADS_MAX).into(),
            cores: Semaphore::new(cores).into(),
        }
    }

    /// Runs a pure turn as far as it needs no waiting, or returns it as a turn that waits for another thread.
    pub(super) fn run(&self, subject: Subject, turn: Attempt) -> Result<Ending, Rest> {
        let seen = self.seen.lock();
        let is_slow = seen.methods.contains(&subject.method)
            || seen.keys.get(&subject.key).is_some_and(|it| it.elapsed() < SLOW_FOR);
        let is_costly = subject.is_large && seen.costly.contains(&subject.method);
        drop(seen);
        let permit = if is_slow { self.threads.clone().try_acquire_owned().ok() } else { None };
        if permit.is_none() && !is_costly {
            return timed(&self.seen, subject, turn).map_err(Rest::Here);
        }
        let (seen, cores) = (self.seen.clone(), self.cores.clone());
        Err(Rest::Thread(Box::pin(async move {
            let permit = match permit {
                Some(permit) => permit,
                None => cores.acquire_owned().await.expect("the semaphore is never closed"),
            };
            let thread = spawn_blocking(move || {
                let _permit = permit;
                timed(&seen, subject, turn)
            });
            match thread.await {
                Ok(result) => result,
                // A turn catches its panic, so the runtime stops.
                Err(_) => std::future::pending().await,
            }
        })))
    }
}

/// Runs a turn as far as it needs no waiting, and notes its length.
fn timed(seen: &Mutex<Seen>, subject: Subject, mut turn: Attempt) -> Result<Ending, Attempt> {
    let began = Instant::now();
    let ending = turn.try_finish();
    let took = began.elapsed();
    seen.lock().note(subject, took);
    ending.ok_or(turn)
}

impl Seen {
    fn note(&mut self, Subject { key, method, is_large }: Subject, took: Duration) {
        if self.keys.len().max(self.methods.len()) >= KEYS_MAX {
            self.keys.clear();
            self.methods.clear();
        }
        if self.costly.len() >= KEYS_MAX {
            self.costly.clear();
        }
        if is_large && took >= COSTLY {
            self.costly.insert(method);
        } else if is_large {
            self.costly.remove(&method);
        }
        if took >= SLOW {
            self.keys.insert(key, Instant::now());
            self.methods.insert(method);
        } else {
            self.methods.remove(&method);
        }
    }
}

/// Returns a hash of the first string of a message. For an actor with methods, that is the method's name.
fn method_of(message: &str) -> u64 {
    place(message.split('"').nth(1).unwrap_or_default().as_bytes())
}
