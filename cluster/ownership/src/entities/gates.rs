//! The back-pressure for single entities, on the sending node.
//!
//! A worker never stops reading its mailbox, so a sender must wait before it sends. An answer for each
//! message would double the traffic. Instead, a few random messages open a *gate* for their key. The
//! gate lets a window of messages pass, and sends a *probe* after them, which the holder answers when
//! the entity's queue has room. A gate that few messages have passed meanwhile is removed.
//!
//! Among many keys, most random ones get no further message, and their probes would be wasted. So three
//! of four only become *suspects*, whose next message opens the gate.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, Semaphore, TryAcquireError};
use tokio::time::{Instant, sleep, sleep_until};
use umbel_actors::__private::after;
use umbel_actors::__private::owned::FencingScope;
use umbel_actors::__private::{deadlock, rendezvous};
use umbel_actors::MAILBOX_CAPACITY;

use crate::grants::Name;

/// Number of groups of keys for which a sender can see without a lock that they have no gate.
const GROUPS: usize = 64;

/// Time without progress after which an entity stops waiting for another one, which may wait for it.
const STALL_MAX: Duration = Duration::from_secs(10);

/// The holder's answer to a probe: the entity's queue has room.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Room {
    /// The capacity of a queue.
    pub(super) capacity: u64,
    /// The time for which tells should pause, because all queues of the worker together are too long.
    pub(super) pause_millis: u64,
}

/// The gates of one type of entities.
pub(crate) struct Gates {
    /// The hash of the name of the entities.
    name: u64,
    /// By the hashes of their keys.
    gates: Mutex<BTreeMap<u64, Arc<Gate>>>,
    /// The number of gates in each group.
    counts: [AtomicU32; GROUPS],
    /// The hash of the last suspect in each group.
    suspects: [AtomicU64; GROUPS],
    /// The number of messages so far, from a random start.
    sent: AtomicU64,
    /// The capacity of a queue, as far as this node knows it.
    capacity: AtomicUsize,
    paused_until: Mutex<Option<Instant>>,
}

/// The window of messages that may still be sent to one entity.
pub(super) struct Gate {
    window: Semaphore,
    size: usize,
    /// Number of messages that have passed since the last probe.
    passed: AtomicUsize,
    has_passed: Notify,
    /// Number of probes that were answered, or dropped as a sign of progress.
    rounds: AtomicU64,
}

/// The number by which all nodes know an entity: gates to find a cycle, and links to keep the
/// order of its messages.
#[derive(Clone, Copy)]
pub(super) struct Identity(pub(super) u64);

/// The kind of a wait at a gate. A deadline ends a cycle by itself, so no tell must fail for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Unlimited,
    UntilDeadline,
}

/// The step that a sender takes before it sends.
pub(super) enum Entry {
    Free,
    /// The message was chosen to [open](Gates::watch) a gate.
    Sampled,
    Gated(Arc<Gate>),
}

/// A function that sends a probe. It returns `None` if no holder can answer.
type Probe = Box<dyn Fn(Arc<Gate>) -> BoxFuture<'static, Option<Room>> + Send>;

impl Gates {
    pub(crate) fn new(name: &str, random: u64) -> Arc<Self> {
        Arc::new(Self {
            name: rendezvous::place(name.as_bytes()),
            gates: Mutex::default(),
            counts: std::array::from_fn(|_| AtomicU32::new(0)),
            suspects: std::array::from_fn(|_| AtomicU64::new(0)),
            sent: AtomicU64::new(random),
            capacity: AtomicUsize::new(MAILBOX_CAPACITY),
            paused_until: Mutex::default(),
        })
    }

    /// Returns the identity of the entity whose key has this hash.
    #[inline]
    pub(super) fn identity(&self, hash: u64) -> Identity {
        Identity(hash ^ self.name)
    }

    pub(super) fn set_capacity(&self, capacity: usize) {
        // Larger windows gain nothing, and must fit into the overflow of a queue.
        self.capacity.store(capacity.clamp(1, 2 * MAILBOX_CAPACITY), Relaxed);
    }

    /// Decides on a message for the key with this hash. One in a quarter of the capacity is drawn.
    #[inline]
    pub(super) fn enter(&self, hash: u64) -> Entry {
        if self.count(hash).load(Relaxed) > 0
            && let Some(gate) = self.gates.lock().get(&hash)
        {
            return Entry::Gated(gate.clone());
        }
        let suspect = &self.suspects[hash as usize % GROUPS];
        if suspect.load(Relaxed) == hash {
            suspect.store(!hash, Relaxed);
            return Entry::Sampled;
        }
        let random = rendezvous::mixed(self.sent.fetch_add(1, Relaxed)) >> 32;
        match (random * self.capacity.load(Relaxed) as u64) >> 32 {
            0 => return Entry::Sampled,
            1..4 => suspect.store(hash, Relaxed),
            _ => {}
        }
        Entry::Free
    }

    /// Opens a gate for a key. The returned future keeps it until it is no longer needed.
    pub(super) fn watch(self: Arc<Self>, hash: u64, probe: Probe) -> BoxFuture<'static, ()> {
        let size = self.capacity.load(Relaxed).div_ceil(2);
        let gate = Arc::new(Gate {
            window: Semaphore::new(size),
            size,
            passed: AtomicUsize::new(0),
            has_passed: Notify::new(),
            rounds: AtomicU64::new(0),
        });
        let mut gates = self.gates.lock();
        if gates.contains_key(&hash) {
            return Box::pin(async {});
        }
        gates.insert(hash, gate.clone());
        self.count(hash).fetch_add(1, Relaxed);
        drop(gates);
        Box::pin(async move {
            loop {
                let passed = gate.passed.swap(0, Relaxed);
                let Some(room) = probe(gate.clone()).await else {
                    self.gates.lock().remove(&hash);
                    break;
                };
                self.set_capacity(room.capacity.try_into().unwrap_or(usize::MAX));
                if room.pause_millis > 0 {
                    *self.paused_until.lock() =
                        Some(after(Duration::from_millis(room.pause_millis)));
                }
                gate.record_progress();
                gate.window.add_permits(passed);
                if self.remove_if_calm(hash, &gate) {
                    break;
                }
                // The senders that got the permits have yet to run. One that is cancelled never does.
                if gate.passed.load(Relaxed) == 0 {
                    let _ = tokio::time::timeout(STALL_MAX, gate.has_passed.notified()).await;
                }
            }
            self.count(hash).fetch_sub(1, Relaxed);
            gate.window.close();
        })
    }

    /// Removes a gate whose window is almost unused. The lock keeps a burst of senders from queueing up
    /// at it meanwhile, all of which its end would let through.
    fn remove_if_calm(&self, hash: u64, gate: &Gate) -> bool {
        let mut gates = self.gates.lock();
        gate.size - gate.window.available_permits() <= gate.size / 4
            && gates.remove(&hash).is_some()
    }

    /// Returns the end of the pause that the holders have asked for, if it is still ahead.
    pub(super) fn pause(&self) -> Option<Instant> {
        self.paused_until.lock().filter(|until| *until > Instant::now())
    }

    /// Waits for the end of a pause.
    pub(super) async fn resumed(&self) {
        if let Some(until) = self.pause() {
            sleep_until(until).await;
        }
    }

    fn count(&self, hash: u64) -> &AtomicU32 {
        &self.counts[hash as usize % GROUPS]
    }
}

impl Gate {
    /// Records that the receiver works on its queue.
    pub(super) fn record_progress(&self) {
        self.rounds.fetch_add(1, Relaxed);
    }

    /// Lets a message pass if the window has room.
    pub(super) fn try_pass(&self) -> bool {
        match self.window.try_acquire() {
            Ok(permit) => permit.forget(),
            Err(TryAcquireError::Closed) => {}
            Err(TryAcquireError::NoPermits) => return false,
        }
        self.count_one();
        true
    }

    /// Waits for room in the window. Returns `false` if the sender could wait for ever.
    pub(super) async fn pass(&self, receiver: Identity, name: &Name, wait: Wait) -> bool {
        let closes_cycle = async { deadlock::at_entity(receiver.0, name).await };
        tokio::select! {
            biased;
            permit = self.window.acquire() => {
                if let Ok(permit) = permit {
                    permit.forget();
                }
            }
            () = closes_cycle, if wait == Wait::Unlimited => return false,
            () = self.stalled(receiver) => return false,
        }
        self.count_one();
        true
    }

    /// Returns if the sender is the receiver itself, or another entity that sees no progress.
    async fn stalled(&self, receiver: Identity) {
        if FencingScope::running().is_none() {
            return pending().await;
        }
        // A window can also be used up while the queue has room. Its probe then returns soon.
        let timeout = if receiver.is_running() { STALL_MAX / 100 } else { STALL_MAX };
        loop {
            let rounds = self.rounds.load(Relaxed);
            sleep(timeout).await;
            if self.rounds.load(Relaxed) == rounds {
                return;
            }
        }
    }

    fn count_one(&self) {
        if self.passed.fetch_add(1, Relaxed) == 0 {
            self.has_passed.notify_one();
        }
    }
}

impl Identity {
    /// Returns whether the entity's code is running on this thread.
    pub(super) fn is_running(self) -> bool {
        FencingScope::running() == Some(self.0)
    }
}
