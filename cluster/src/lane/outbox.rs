//! The queue of frames to be written to a lane.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;

use parking_lot::Mutex;
use tokio::sync::Notify;
pub(crate) use umbel_actors::wire::MESSAGE_COSTS_BYTES;

use super::signals::Signals;

/// The queue of frames to be written to a lane. Callers append whole frames, and the lane's task
/// takes all of them at once.
///
/// Messages are charged to the receiver's credit. Frames that respond to the peer's own messages
/// (answers, refusals, credit) are exempt from credit and limited by `backlog_max` instead. Above
/// this limit, callers must refuse to answer. Above twice the limit, the outbox overflows and
/// closes.
#[derive(Debug)]
pub(crate) struct Outbox {
    state: Mutex<State>,
    /// Written under the lock.
    closed: AtomicBool,
    overflowed: AtomicBool,
    /// Bytes charged since the lane opened. Written under the lock.
    charged: AtomicU64,
    /// Bytes that the receiver has granted since the lane opened.
    granted: AtomicU64,
    /// The value of `charged` up to which messages for actors need no credit.
    reserve: AtomicU64,
    room: Notify,
    /// Notified when the lane's task takes a long queue.
    shortened: Notify,
    backlog_max: usize,
    signals: Arc<Signals>,
}

/// A place in a buffer. The frames from there on wait until the peer has confirmed a number of signals.
#[derive(Debug)]
pub(super) struct Barrier {
    pub(super) offset: usize,
    pub(super) signals: u64,
}

#[derive(Debug, Default)]
struct State {
    buffer: Vec<u8>,
    barriers: VecDeque<Barrier>,
    /// The number of signals before the latest frame.
    signals: u64,
    /// Wakes the lane's task while it has nothing to write.
    waker: Option<Waker>,
    /// Wakes the lane's task while it is blocked in a write.
    blocked: Option<Waker>,
    /// The charged bytes that the lane's task has taken, and those that it has written.
    taken: u64,
    written: u64,
}

/// The lane is closed, and nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LaneClosed;

/// The maximum capacity that the buffer keeps between bursts.
const KEPT_BYTES: usize = 256 * 1024;

/// Half of a grant, so that each grant has room for publications again.
const RESERVE_BYTES: usize = 256 * 1024;

impl Outbox {
    pub(crate) fn new(backlog_max: usize) -> Self {
        Self {
            state: Mutex::default(),
            closed: AtomicBool::new(false),
            overflowed: AtomicBool::new(false),
            charged: AtomicU64::new(0),
            granted: AtomicU64::new(0),
            reserve: AtomicU64::new(0),
            room: Notify::new(),
            shortened: Notify::new(),
            backlog_max,
            signals: Arc::default(),
        }
    }

    /// Puts a [`Barrier`] before each frame that follows new signals.
    pub(super) fn behind(self, signals: Arc<Signals>) -> Self {
        Self { signals, ..self }
    }

    /// Returns the number of bytes charged since the lane opened.
    pub(crate) fn charged(&self) -> u64 {
        self.charged.load(Ordering::Acquire)
    }

    /// Returns the number of bytes that the receiver has granted since the lane opened.
    pub(crate) fn granted(&self) -> u64 {
        self.granted.load(Ordering::Acquire)
    }

    /// Returns whether the receiver's credit allows another message.
    pub(crate) fn has_room(&self) -> bool {
        self.charged.load(Ordering::Relaxed) < self.granted.load(Ordering::Acquire)
    }

    /// Lets some messages pass if a publication has used up the credit. Receivers of all versions
    /// accept 64 frames beyond it.
    pub(crate) fn keep_reserve(&self, frame_bytes_max: usize) {
        if !self.has_room() {
            let bytes = RESERVE_BYTES.min(16 * frame_bytes_max) as u64;
            self.reserve.store(self.granted() + bytes, Ordering::Relaxed);
        }
    }

    /// Returns whether the credit or the reserve allows another message for an actor.
    #[inline]
    pub(crate) fn has_room_for_message(&self) -> bool {
        self.has_room() || self.charged() < self.reserve.load(Ordering::Relaxed)
    }

    /// Appends the output of `write` and charges it to the receiver's credit. The caller must have
    /// checked [`Self::has_room`]. If several threads check at the same time, all of them may send,
    /// so the credit is exceeded by at most one frame per thread.
    pub(crate) fn send(&self, write: impl FnOnce(&mut Vec<u8>)) -> Result<(), LaneClosed> {
        self.append(true, write).map(|_| ())
    }

    /// Appends the output of `write` without using credit. Returns the number of queued bytes.
    pub(crate) fn send_exempt(
        &self,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<usize, LaneClosed> {
        self.append(false, write)
    }

    fn append(&self, charge: bool, write: impl FnOnce(&mut Vec<u8>)) -> Result<usize, LaneClosed> {
        let mut state = self.state.lock();
        if self.is_closed() {
            return Err(LaneClosed);
        }
        let before = state.buffer.len();
        let signals = self.signals.sent();
        if signals != state.signals {
            state.signals = signals;
            state.barriers.push_back(Barrier { offset: before, signals });
        }
        write(&mut state.buffer);
        let bytes = state.buffer.len();
        if charge {
            let cost = (bytes - before) as u64 + MESSAGE_COSTS_BYTES;
            self.charged.store(self.charged.load(Ordering::Relaxed) + cost, Ordering::Relaxed);
        }
        let mut waker = state.waker.take();
        // With the credit that a peer may grant, messages take up to one and a half times the
        // limit. Only a peer that keeps granting credit but reads nothing exceeds the limit below.
        let most = if charge { 4 * self.backlog_max } else { 2 * self.backlog_max };
        if bytes > most {
            self.closed.store(true, Ordering::Release);
            self.overflowed.store(true, Ordering::Release);
            waker = waker.or_else(|| state.blocked.take());
            self.room.notify_waiters();
            self.room.notify_one();
        }
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(bytes)
    }

    /// Returns whether the peer has left so much unread that the lane must end.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.overflowed.load(Ordering::Acquire)
    }

    /// Registers `waker` to be woken on an overflow, while the lane's task is blocked in a write.
    /// The caller must check for an overflow afterwards.
    pub(crate) fn set_blocked(&self, waker: &Waker) {
        match &mut self.state.lock().blocked {
            Some(kept) => kept.clone_from(waker),
            none => *none = Some(waker.clone()),
        }
    }

    /// Returns whether so much is queued that exempt frames must be refused.
    pub(crate) fn is_overfull(&self) -> bool {
        self.state.lock().buffer.len() > self.backlog_max
    }

    /// Waits until the queue is at most half of its limit. Exempt frames that come in bursts and
    /// cannot be refused wait here, so that they neither overflow the queue nor displace answers.
    pub(crate) async fn wait_for_short_queue(&self) {
        loop {
            let shortened = self.shortened.notified();
            if !self.is_long(self.bytes()) {
                return;
            }
            shortened.await;
        }
    }

    fn is_long(&self, bytes: usize) -> bool {
        bytes > self.backlog_max / 2
    }

    /// Swaps the queued frames with `empty` and returns `true`. If there are none, registers
    /// `waker` and returns `false`.
    pub(crate) fn take(&self, empty: &mut Vec<u8>, waker: &Waker) -> bool {
        self.take_with_barriers(empty, &mut VecDeque::new(), waker)
    }

    /// Works like [`Self::take`], and also takes the barriers between the frames.
    pub(super) fn take_with_barriers(
        &self,
        empty: &mut Vec<u8>,
        barriers: &mut VecDeque<Barrier>,
        waker: &Waker,
    ) -> bool {
        debug_assert!(empty.is_empty() && barriers.is_empty());
        let mut state = self.state.lock();
        // The task takes more only after it has written the rest.
        state.written = std::mem::replace(&mut state.taken, self.charged());
        if state.buffer.is_empty() {
            match &mut state.waker {
                Some(kept) => kept.clone_from(waker),
                none => *none = Some(waker.clone()),
            }
            return false;
        }
        if empty.capacity() > KEPT_BYTES {
            *empty = Vec::new();
        }
        if self.is_long(state.buffer.len()) {
            self.shortened.notify_waiters();
        }
        std::mem::swap(&mut state.buffer, empty);
        *barriers = std::mem::take(&mut state.barriers);
        true
    }

    /// Returns whether a message was accepted and is not written.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.state.lock().written < self.charged()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.lock().buffer.is_empty()
    }

    /// Returns the number of queued bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().buffer.len()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Sets the number of bytes that the receiver has granted in total. A lower number than before
    /// is ignored. Grants beyond `backlog_max` do not count, so a peer that grants everything and
    /// reads nothing cannot exhaust memory.
    pub(crate) fn grant(&self, total: u64) {
        let most = self.charged.load(Ordering::Relaxed).saturating_add(self.backlog_max as u64);
        self.granted.fetch_max(total.min(most), Ordering::AcqRel);
        self.room.notify_one();
    }

    /// Waits until there may be room again or the lane is closed.
    pub(crate) async fn wait_for_room(&self) {
        let mut room = std::pin::pin!(self.room.notified());
        room.as_mut().enable();
        if !self.has_room() && !self.is_closed() {
            room.await;
        }
        // Waiting senders are woken one at a time: each wakes the next one while there is room.
        if self.has_room() || self.is_closed() {
            self.room.notify_one();
        }
    }

    pub(crate) fn close(&self) {
        let waker = {
            let mut state = self.state.lock();
            self.closed.store(true, Ordering::Release);
            state.waker.take()
        };
        self.room.notify_waiters();
        self.room.notify_one();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_charged_and_answers_are_not() {
        let outbox = Outbox::new(1 << 20);
        assert!(!outbox.has_room());
        outbox.grant(10);
        assert!(outbox.has_room());
        outbox.send_exempt(|buffer| buffer.extend([0; 100])).unwrap();
        assert!(outbox.has_room());
        outbox.send(|buffer| buffer.extend([0; 10])).unwrap();
        assert!(!outbox.has_room());
        outbox.grant(5);
        assert!(!outbox.has_room(), "a grant was taken back");
        outbox.grant(10 + MESSAGE_COSTS_BYTES);
        assert!(!outbox.has_room(), "a message costs more than its bytes");
        outbox.grant(11 + MESSAGE_COSTS_BYTES);
        assert!(outbox.has_room());
    }

    #[test]
    fn a_grant_above_the_limit_is_reduced_to_it() {
        let outbox = Outbox::new(1000);
        outbox.grant(u64::MAX);
        let mut sent = 0;
        while outbox.has_room() {
            outbox.send(|buffer| buffer.extend([0; 100])).unwrap();
            sent += 1;
        }
        assert_eq!(sent, 1000_u64.div_ceil(100 + MESSAGE_COSTS_BYTES));
    }

    #[test]
    fn an_outbox_above_twice_its_limit_overflows_and_wakes_a_blocked_task() {
        let outbox = Outbox::new(1000);
        let woken = Arc::new(Woken::default());
        outbox.set_blocked(&woken.clone().into());
        outbox.send_exempt(|buffer| buffer.extend([0; 2000])).unwrap();
        assert!(outbox.is_overfull() && !outbox.has_overflowed());
        outbox.send_exempt(|buffer| buffer.push(0)).unwrap();
        assert!(outbox.has_overflowed() && woken.0.load(Ordering::Relaxed));
        assert_eq!(outbox.send_exempt(|buffer| buffer.push(0)), Err(LaneClosed));
    }

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl std::task::Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_peer_that_keeps_granting_credit_and_reads_nothing_causes_an_overflow() {
        let outbox = Outbox::new(1000);
        let mut sent = 0;
        while !outbox.has_overflowed() {
            outbox.grant(u64::MAX);
            assert!(outbox.has_room() && sent < 100, "the queue is unbounded");
            outbox.send(|buffer| buffer.extend([0; 100])).unwrap();
            sent += 1;
        }
        assert!(outbox.bytes() <= 4 * 1000 + 100);
        assert_eq!(outbox.send(|_| ()), Err(LaneClosed));
    }

    #[test]
    fn take_returns_all_queued_frames_in_order() {
        let outbox = Outbox::new(1 << 20);
        for byte in 0..10 {
            outbox.send(|buffer| buffer.push(byte)).unwrap();
        }
        let mut taken = Vec::new();
        assert!(outbox.take(&mut taken, Waker::noop()));
        assert_eq!(taken, (0..10).collect::<Vec<_>>());
        taken.clear();
        assert!(!outbox.take(&mut taken, Waker::noop()));
    }

    #[tokio::test]
    async fn a_grant_wakes_all_waiting_senders() {
        let outbox = Arc::new(Outbox::new(1 << 20));
        let waiters: Vec<_> = (0..10)
            .map(|_| {
                let outbox = outbox.clone();
                tokio::spawn(async move { outbox.wait_for_room().await })
            })
            .collect();
        tokio::task::yield_now().await;
        outbox.grant(1);
        for waiter in waiters {
            waiter.await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_closed_outbox_rejects_frames_and_releases_waiting_senders() {
        let outbox = Arc::new(Outbox::new(1 << 20));
        let waiter = tokio::spawn({
            let outbox = outbox.clone();
            async move { outbox.wait_for_room().await }
        });
        tokio::task::yield_now().await;
        outbox.close();
        waiter.await.unwrap();
        assert_eq!(outbox.send(|_| ()), Err(LaneClosed));
        outbox.wait_for_room().await;
    }
}
