//! The queue of one subscriber.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::{LossCount, Overflow};
use crate::mailbox::envelope::Charge;
use crate::runtime::task;

/// Maximum time that a subscriber with [`Overflow::Wait`] may read nothing while it holds credit of
/// a link. It is shorter than [`ASK_DEADLINE`](crate::ASK_DEADLINE), so that asks over the same
/// link survive the stall.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(2);

/// The number of checks in a row at which a subscriber holds credit before it is logged as slow.
const SLOW_CHECKS: u64 = 5;

/// The unread messages of one subscriber, and its overflow policy.
pub(super) struct Queue<T> {
    topic: Arc<str>,
    state: Mutex<State<T>>,
    arrived: AtomicWaker,
    pub(super) lost: Arc<LossCount>,
    pub(super) capacity: usize,
    overflow: Overflow,
    /// Permits for the queue's capacity, for which publishers wait in FIFO order.
    room: Semaphore,
}

struct State<T> {
    messages: VecDeque<Item<T>>,
    closed: bool,
    /// The number of messages that were read.
    read: u64,
    /// The number of messages that hold credit of a link.
    charged: usize,
    /// True while a task checks whether the subscriber has stalled.
    is_watched: bool,
    /// True once the subscriber was logged as slow.
    is_logged: bool,
    /// The time at which a publisher first found the queue full since the last read.
    full_since: Option<Instant>,
}

struct Item<T> {
    message: T,
    held: Held,
}

/// The resource that a message releases when it is read.
enum Held {
    /// None: the length of the queue limits the messages.
    Nothing,
    /// A permit, for which other publishers may be waiting.
    Permit,
    /// Credit of the message's link. The message exceeds the queue's capacity.
    Credit { _charge: Arc<Charge> },
}

/// The outcome of a push.
pub(super) enum Pushed<T> {
    Taken,
    /// The message is in the queue. The oldest message was removed to make room, and is returned.
    Replaced(T),
    /// The queue was full. The message was dropped and counted as lost.
    Lost(T),
    /// The queue is full, and the publisher has to wait for room.
    Full(T),
    /// The queue is full, and the publisher will try again before the policy applies.
    Deferred(T),
    /// The subscriber is disconnected.
    Closed(T),
}

impl<T> Queue<T> {
    pub(super) fn new(topic: Arc<str>, capacity: usize, overflow: Overflow) -> Arc<Self> {
        let capacity = capacity.clamp(1, Semaphore::MAX_PERMITS);
        Arc::new(Self {
            topic,
            state: Mutex::new(State {
                messages: VecDeque::new(),
                closed: false,
                read: 0,
                charged: 0,
                is_watched: false,
                is_logged: false,
                full_since: None,
            }),
            arrived: AtomicWaker::new(),
            lost: Arc::default(),
            capacity,
            overflow,
            room: Semaphore::new(capacity),
        })
    }

    /// Pushes a message without waiting. A patient push drops nothing.
    pub(super) fn push(&self, message: T, is_patient: bool) -> Pushed<T> {
        if self.overflow == Overflow::Wait {
            return match self.room.try_acquire() {
                Ok(permit) => {
                    permit.forget();
                    self.put(message, Held::Permit)
                }
                Err(_) if self.is_closed() => Pushed::Closed(message),
                Err(_) => Pushed::Full(message),
            };
        }
        let mut state = self.state.lock();
        if state.closed {
            return Pushed::Closed(message);
        }
        let mut oldest = None;
        if state.messages.len() >= self.capacity {
            if is_patient {
                return Pushed::Deferred(message);
            }
            self.lost.add(1);
            match self.overflow {
                Overflow::DropOldest => oldest = state.messages.pop_front(),
                Overflow::DropNewest | Overflow::Wait => return Pushed::Lost(message),
                Overflow::Disconnect => {
                    drop(state);
                    self.close();
                    return Pushed::Closed(message);
                }
            }
        }
        state.messages.push_back(Item { message, held: Held::Nothing });
        drop(state);
        self.arrived.wake();
        oldest.map_or(Pushed::Taken, |oldest| Pushed::Replaced(oldest.message))
    }

    fn put(&self, message: T, held: Held) -> Pushed<T> {
        let mut state = self.state.lock();
        if state.closed {
            return Pushed::Closed(message);
        }
        state.charged += usize::from(matches!(held, Held::Credit { .. }));
        state.messages.push_back(Item { message, held });
        drop(state);
        self.arrived.wake();
        Pushed::Taken
    }

    /// Waits for room and pushes the message. Returns `false` if the subscriber is disconnected.
    ///
    /// If the call is cancelled, the message is counted as lost.
    pub(super) async fn push_waiting(self: Arc<Self>, message: T) -> bool {
        let cancelled = CountLostOnDrop(&self.lost);
        let permit = self.room.acquire().await;
        std::mem::forget(cancelled);
        let Ok(permit) = permit else { return false };
        permit.forget();
        matches!(self.put(message, Held::Permit), Pushed::Taken)
    }

    /// Does the same as [`Self::push_waiting`], but gives up once the subscriber has read nothing for
    /// `idle_max`. Later calls then give up at once, until it reads again.
    pub(super) async fn push_while_read(self: Arc<Self>, message: T, idle_max: Duration) -> bool {
        let mut pushing = pin!(self.clone().push_waiting(message));
        loop {
            let idle = self.state.lock().full_since.get_or_insert_with(Instant::now).elapsed();
            if idle >= idle_max {
                return pushing.now_or_never().unwrap_or(false);
            }
            if let Ok(pushed) = timeout(idle_max - idle, &mut pushing).await {
                return pushed;
            }
        }
    }

    /// Removes the next message. If there is none, returns `Err(true)` if the queue is closed.
    pub(super) fn pop(&self) -> Result<T, bool> {
        let mut state = self.state.lock();
        let Some(Item { message, held }) = state.messages.pop_front() else {
            return Err(state.closed);
        };
        state.read += 1;
        state.full_since = None;
        state.charged -= usize::from(matches!(held, Held::Credit { .. }));
        drop(state);
        if matches!(held, Held::Permit) {
            self.room.add_permits(1);
        }
        Ok(message)
    }

    pub(super) fn poll_recv(&self, cx: &Context<'_>) -> Poll<Option<T>> {
        let next = self.pop().or_else(|_| {
            self.arrived.register(cx.waker());
            self.pop()
        });
        match next {
            Err(false) => Poll::Pending,
            next => Poll::Ready(next.ok()),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Closes the queue. Publishers stop waiting for room, and all credit of links is released.
    pub(super) fn close(&self) {
        let mut given_back = Vec::new();
        let mut state = self.state.lock();
        state.closed = true;
        state.charged = 0;
        for item in &mut state.messages {
            given_back.push(std::mem::replace(&mut item.held, Held::Nothing));
        }
        drop(state);
        drop(given_back);
        self.room.close();
        self.arrived.wake();
    }
}

impl<T: Send + 'static> Queue<T> {
    /// Adds a message that came over a link to a full queue, where it holds the link's credit.
    pub(super) fn push_charged(self: &Arc<Self>, message: T, charge: &Arc<Charge>) -> Pushed<T> {
        let pushed = self.put(message, Held::Credit { _charge: charge.clone() });
        self.watch();
        pushed
    }

    /// Starts a task, if necessary, that disconnects the subscriber if it stalls while it holds a
    /// link's credit.
    fn watch(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.charged == 0 || state.is_watched {
            return;
        }
        // Without a runtime there is no link whose credit could be held.
        let Ok(runtime) = Handle::try_current() else { return };
        state.is_watched = true;
        task::spawn_on(&runtime, Box::pin(Self::end_if_stalled(Arc::downgrade(self), state.read)));
    }

    async fn end_if_stalled(queue: Weak<Self>, mut read: u64) {
        for checks in 1_u64.. {
            sleep(STALLED_AFTER).await;
            let Some(queue) = queue.upgrade() else { return };
            let mut state = queue.state.lock();
            if state.charged == 0 {
                state.is_watched = false;
                return;
            }
            if state.read == read {
                drop(state);
                return queue.close();
            }
            read = state.read;
            let logs = checks == SLOW_CHECKS && !std::mem::replace(&mut state.is_logged, true);
            drop(state);
            if logs {
                tracing::warn!(
                    target: "umbel", topic = &*queue.topic,
                    "a slow subscriber with `Overflow::Wait` holds credit of a link, which can delay all \
                     messages from the publisher's node; if the link has other work, choose another policy"
                );
            }
        }
    }
}

struct CountLostOnDrop<'a>(&'a LossCount);

impl Drop for CountLostOnDrop<'_> {
    fn drop(&mut self) {
        self.0.add(1);
    }
}
