//! Flow control for the messages that a peer sends.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;

use futures_util::task::AtomicWaker;
use parking_lot::{Mutex, MutexGuard};
use umbel_actors::__private::deadlock::Holders;
use umbel_actors::wire::{Charge, Credit};

use super::data::DataLane;
use super::frame;

/// The maximum number of bytes of messages that a peer may have in the mailboxes of this node over
/// one lane.
///
/// This is more than a 10 Gbit/s link carries in 3 ms. Each message costs
/// [`MESSAGE_COSTS_BYTES`](super::outbox::MESSAGE_COSTS_BYTES) in addition to its own size, so the
/// window holds about 3,200 small messages, or 1,800 of 1 KiB. Larger windows were slower, because
/// small messages no longer fit the cache: 14,000 of them were a tenth slower. With smaller windows
/// (800 messages of 1 KiB), senders waited for credit that had just been released.
pub(super) const WINDOW_BYTES: u64 = 4 << 20;

/// The number of released bytes after which new credit is granted. Each grant costs a frame, and
/// until then the peer may send that much less.
const GRANT_BYTES: u64 = WINDOW_BYTES / 8;

/// The used part of the window above which it counts as [short](Inbound::is_short). A peer that may
/// send nothing more has used all of the window except for less than one grant, so it has always
/// passed this limit before.
const SHORT_BYTES: u64 = WINDOW_BYTES / 16 * 13;

/// The minimum that a mailbox must hold before senders to its actor are paused because the window
/// is short.
///
/// While the window is short, the actor whose mailbox holds the most is paused until half of that
/// is left. An actor whose mailbox holds more than [`SHORT_BYTES`] is paused in any case.
///
/// Pausing each actor that held half of the window was worse. It also affected actors that process
/// messages as fast as possible, and both ends then waited for each other in turn, which cost a
/// fifth of the rate.
pub(super) const SHARE_BYTES: u64 = WINDOW_BYTES / 8;

const _: () = assert!(SHORT_BYTES + GRANT_BYTES < WINDOW_BYTES);

/// The maximum number of bytes that the lane lends to the mailboxes of paused actors.
///
/// Messages in these mailboxes do not count against the window, so paused actors do not block
/// others. The limit is enough for four actors that process nothing at all. The mailboxes of this
/// node therefore hold at most [`WINDOW_BYTES`] plus this limit of one peer's messages.
///
/// The messages cannot be refused instead: up to one window of them can be on the way when a pause
/// is sent, and they were already accepted.
pub(super) const LENT_BYTES_MAX: u64 = 4 * WINDOW_BYTES;

/// The credit of the peer.
///
/// This is separate from the lane because every message in a mailbox is an owner of it. Otherwise
/// actors that release messages would constantly invalidate the cache lines of the lane's task.
pub(super) struct Inbound {
    lane: Weak<DataLane>,
    released: AtomicU64,
    granted: AtomicU64,
    lent: AtomicU64,
    /// Bytes of messages that were received and delivered.
    received: AtomicU64,
    /// True while the bulk lane waits for messages of this lane.
    awaited: AtomicBool,
    waiting: AtomicWaker,
    /// A copy of the list in [`Accounts`], which the lane's task reads without a lock.
    accounts: Mutex<Vec<Weak<Account>>>,
}

impl Inbound {
    pub(super) fn new(lane: Weak<DataLane>) -> Self {
        Self {
            lane,
            released: AtomicU64::new(0),
            granted: AtomicU64::new(WINDOW_BYTES),
            lent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            awaited: AtomicBool::new(false),
            waiting: AtomicWaker::new(),
            accounts: Mutex::default(),
        }
    }

    /// Returns the number of bytes granted to the peer since the lane opened.
    #[inline]
    pub(super) fn granted(&self) -> u64 {
        self.granted.load(Ordering::Acquire)
    }

    /// Grants all released bytes, however few. Returns the new total, which the caller must send.
    pub(super) fn grant_released(&self) -> u64 {
        let grant = self.released.load(Ordering::Acquire) + WINDOW_BYTES;
        self.granted.fetch_max(grant, Ordering::AcqRel);
        grant
    }

    /// Returns the number of bytes that actors released, or that were lent, since the lane opened.
    #[cfg(test)]
    pub(super) fn released(&self) -> u64 {
        self.released.load(Ordering::Relaxed)
    }

    /// Sets the number of bytes of messages that were received and delivered since the lane opened.
    #[inline]
    pub(super) fn has_received(&self, bytes: u64) {
        // SeqCst here and in `must_wait_for`: each writes one variable and then reads the other.
        self.received.store(bytes, Ordering::SeqCst);
        if self.awaited.load(Ordering::SeqCst) && self.awaited.swap(false, Ordering::SeqCst) {
            self.waiting.wake();
        }
    }

    /// Returns whether fewer than `bytes` bytes have been delivered so far. If so, `waker` is woken
    /// when more arrive.
    pub(super) fn must_wait_for(&self, bytes: u64, waker: &Waker) -> bool {
        if self.received.load(Ordering::SeqCst) >= bytes {
            return false;
        }
        self.waiting.register(waker);
        self.awaited.store(true, Ordering::SeqCst);
        self.received.load(Ordering::SeqCst) < bytes
    }

    /// Returns the actors that are paused, and those that hold the whole window together.
    pub(super) fn holders(&self) -> Holders {
        let mut holders = Holders::default();
        let mut used = 0;
        for account in self.accounts.lock().iter().filter_map(Weak::upgrade) {
            let held = account.held.lock();
            holders.paused.extend(held.paused_until.map(|_| account.actor));
            if held.bytes > held.lent {
                holders.data.push(account.actor);
                used += held.bytes - held.lent;
            }
        }
        if used < WINDOW_BYTES {
            holders.data.clear();
        }
        holders
    }

    /// Returns whether a peer that has sent `received` bytes since the lane opened has little
    /// credit left.
    fn is_short(&self, received: u64) -> bool {
        received.saturating_sub(self.released.load(Ordering::Relaxed)) > SHORT_BYTES
    }

    /// Lends up to `bytes`, as far as the limit allows. Returns the amount.
    fn lend(&self, bytes: u64) -> u64 {
        let lent = self.lent.load(Ordering::Relaxed);
        // Only the lane's own task lends, so the limit cannot be exceeded between this read and the
        // update.
        let lent = bytes.min(LENT_BYTES_MAX.saturating_sub(lent));
        self.lent.fetch_add(lent, Ordering::Relaxed);
        lent
    }

    fn release_all(&self, bytes: u64) {
        let released = self.released.fetch_add(bytes, Ordering::AcqRel) + bytes;
        let grant = released + WINDOW_BYTES;
        let granted = self.granted.load(Ordering::Acquire);
        // Several threads may get here at once. Only the one with the largest grant sends it.
        if grant >= granted + GRANT_BYTES
            && self.granted.fetch_max(grant, Ordering::AcqRel) < grant
            && let Some(lane) = self.lane.upgrade()
        {
            lane.exempt(|buffer| {
                frame::credit(buffer, grant);
            });
        }
    }

    fn send(&self, write: impl FnOnce(&mut Vec<u8>)) {
        if let Some(lane) = self.lane.upgrade() {
            lane.exempt(write);
        }
    }
}

impl Credit for Inbound {
    fn release(&self, bytes: u32) {
        self.release_all(u64::from(bytes));
    }
}

/// The messages of this lane in one actor's mailbox.
pub(super) struct Account {
    actor: u64,
    inbound: Arc<Inbound>,
    /// Pause and resume frames are sent under this lock, so that the peer receives them in order.
    held: Mutex<Held>,
}

#[derive(Debug, Default)]
struct Held {
    bytes: u64,
    /// The part of `bytes` that is lent.
    lent: u64,
    /// Set while senders are paused: the number of bytes at which they resume.
    paused_until: Option<u64>,
}

impl Account {
    /// Returns a charge for `bytes` that are about to enter the actor's mailbox.
    fn charge(self: &Arc<Self>, bytes: u32) -> Charge {
        let mut held = self.held.lock();
        held.bytes += u64::from(bytes);
        if held.paused_until.is_some() {
            self.lend(held);
        }
        Charge::new(self.clone(), bytes)
    }

    /// Returns the number of bytes in the actor's mailbox, or 0 if the actor is paused.
    fn unpaused_bytes(&self) -> u64 {
        let held = self.held.lock();
        if held.paused_until.is_some() { 0 } else { held.bytes }
    }

    fn pause(&self) {
        let mut held = self.held.lock();
        held.paused_until = Some(held.bytes.min(SHORT_BYTES) / 2);
        self.inbound.send(|buffer| {
            frame::pause(buffer, self.actor);
        });
        self.lend(held);
    }

    /// Lends the window for the messages in this mailbox, as far as the limit allows. The rest is
    /// lent only when the next message for this actor arrives.
    fn lend(&self, mut held: MutexGuard<'_, Held>) {
        let lent = self.inbound.lend(held.bytes - held.lent);
        held.lent += lent;
        drop(held);
        if lent > 0 {
            self.inbound.release_all(lent);
        }
    }
}

impl Credit for Account {
    fn release(&self, bytes: u32) {
        let bytes = u64::from(bytes);
        let mut held = self.held.lock();
        held.bytes -= bytes;
        let left = held.bytes;
        let repaid = bytes.min(held.lent);
        held.lent -= repaid;
        if held.paused_until.take_if(|until| left <= *until).is_some() {
            self.inbound.send(|buffer| {
                frame::resume(buffer, self.actor);
            });
        }
        drop(held);
        if repaid > 0 {
            self.inbound.lent.fetch_sub(repaid, Ordering::Relaxed);
        }
        if bytes > repaid {
            self.inbound.release_all(bytes - repaid);
        }
    }
}

/// The accounts of the actors that received messages over this lane.
pub(super) struct Accounts {
    inbound: Arc<Inbound>,
    by_actor: BTreeMap<u64, Arc<Account>>,
    /// The number of accounts at which unused ones are removed.
    sweep_at: usize,
    /// All actors whose mailboxes hold more than a share, and some that did before. The window and
    /// the lending limit bound their number to about forty.
    large: Vec<Arc<Account>>,
    /// Bytes of messages received since the lane opened.
    received: u64,
    /// The account of the last message. Consecutive messages often have the same receiver.
    last: Option<Arc<Account>>,
}

impl Accounts {
    pub(super) fn new(inbound: Arc<Inbound>) -> Self {
        Self {
            inbound,
            by_actor: BTreeMap::new(),
            sweep_at: 0,
            large: Vec::new(),
            received: 0,
            last: None,
        }
    }

    /// Counts `bytes` of a received message.
    pub(super) fn receive(&mut self, bytes: u64) {
        self.received += bytes;
    }

    /// Returns the number of bytes of messages received since the lane opened.
    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// Returns a charge for `bytes` that are about to enter this actor's mailbox.
    pub(super) fn charge(&mut self, actor: u64, bytes: u32) -> Charge {
        let account = match &self.last {
            Some(account) if account.actor == actor => account,
            _ => {
                let account = self.account(actor);
                self.last.insert(account)
            }
        };
        let charge = account.charge(bytes);
        let held = account.unpaused_bytes();
        if held > SHARE_BYTES && !self.large.iter().any(|large| large.actor == actor) {
            self.large.retain(|large| large.held.lock().bytes > SHARE_BYTES);
            self.large.push(account.clone());
        }
        if held > SHORT_BYTES {
            account.pause();
        } else {
            self.make_room();
        }
        charge
    }

    /// If the window is short, pauses the actor whose mailbox holds the most of it.
    ///
    /// Eight or more actors that process nothing can use up the window with less than a share each.
    /// None of them is paused then, and the whole lane waits.
    pub(super) fn make_room(&self) {
        if !self.inbound.is_short(self.received) {
            return;
        }
        let held = self.large.iter().map(|account| (account.unpaused_bytes(), account));
        let largest = held.max_by_key(|(held, _)| *held);
        if let Some((_, largest)) = largest.filter(|(held, _)| *held > SHARE_BYTES) {
            largest.pause();
        }
    }

    fn account(&mut self, actor: u64) -> Arc<Account> {
        if let Some(account) = self.by_actor.get(&actor) {
            return account.clone();
        }
        if self.by_actor.len() >= self.sweep_at.max(64) {
            // An account in use is also owned by its charges. The window bounds the number of these
            // accounts.
            self.by_actor.retain(|_, account| Arc::strong_count(account) > 1);
            self.inbound.accounts.lock().retain(|account| account.strong_count() > 0);
            self.sweep_at = 2 * self.by_actor.len();
        }
        let (inbound, held) = (self.inbound.clone(), Mutex::default());
        let account = Arc::new(Account { actor, inbound, held });
        self.inbound.accounts.lock().push(Arc::downgrade(&account));
        self.by_actor.insert(actor, account.clone());
        account
    }
}

#[cfg(test)]
mod tests;
