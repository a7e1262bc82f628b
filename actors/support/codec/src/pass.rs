//! The purpose of the running pass over a message. Replies and addresses must know it, and serde's traits
//! have no argument for it.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread::LocalKey;

use umbel_supervision::__private::contained;

/// Maximum use of the stack by attempts at untagged variants: half of that of a tokio thread.
const STACK_BYTES_MAX: usize = 1 << 20;

thread_local! {
    static IS_TRIAL: Cell<bool> = const { Cell::new(false) };
    static HAS_NAMES: Cell<bool> = const { Cell::new(false) };
    /// The number of errors that the decoder may still make, and the address of its stack.
    static MISMATCHES_LEFT: Cell<Option<(usize, usize)>> = const { Cell::new(None) };
    /// The number of replies in the message that is being encoded, if there is one.
    static REPLY_COUNT: Cell<Option<usize>> = const { Cell::new(None) };
    /// The address and the correlation id of each. Further entries are left from earlier messages.
    static REPLIES: RefCell<Vec<(usize, u64)>> = const { RefCell::new(Vec::new()) };
}

/// The payload by which [`count_mismatch`] unwinds.
struct TooManyMismatches;

/// A guard that gives a thread-local its previous value.
struct Restore<T: Copy + 'static>(&'static LocalKey<Cell<T>>, T);

impl<T: Copy> Drop for Restore<T> {
    fn drop(&mut self) {
        self.0.set(self.1);
    }
}

/// Returns whether the result of this pass is discarded. It must then have no effect on a link.
#[inline]
pub fn is_trial() -> bool {
    IS_TRIAL.get()
}

/// Runs a pass whose result is discarded. Returns `None` if it panics.
pub fn trial<R>(work: impl FnOnce() -> R) -> Option<R> {
    let _restore = Restore(&IS_TRIAL, IS_TRIAL.replace(true));
    contained::run(work).ok()
}

/// Ends the running trial early, so that a message which the `Drop` of its copy sends is a real one.
pub(super) fn end_trial() {
    IS_TRIAL.set(false);
}

/// Returns whether this pass writes or reads the named form.
#[inline]
pub fn has_names() -> bool {
    HAS_NAMES.get()
}

pub(super) fn with_names<R>(work: impl FnOnce() -> R) -> R {
    let _restore = Restore(&HAS_NAMES, HAS_NAMES.replace(true));
    work()
}

/// A guard around all passes that encode one message, including the messages that are nested in it.
pub(super) struct OneMessage;

impl OneMessage {
    /// Returns `None` within another message.
    #[inline]
    pub(super) fn begin() -> Option<Self> {
        REPLY_COUNT.get().is_none().then(|| {
            REPLY_COUNT.set(Some(0));
            Self
        })
    }
}

impl Drop for OneMessage {
    #[inline]
    fn drop(&mut self) {
        REPLY_COUNT.set(None);
    }
}

/// Notes that the link has registered the reply at this address.
pub fn register(reply: usize, correlation: u64) {
    let Some(count) = REPLY_COUNT.get() else { return };
    REPLY_COUNT.set(Some(count + 1));
    REPLIES.with_borrow_mut(|replies| {
        replies.truncate(count);
        replies.push((reply, correlation));
    });
}

/// Returns the correlation id that a reply has got while this message was written by position.
pub fn registered(reply: usize) -> Option<u64> {
    let count = REPLY_COUNT.get().filter(|_| has_names())?;
    REPLIES.with_borrow(|replies| replies[..count].iter().find(|it| it.0 == reply).map(|it| it.1))
}

/// Runs a decoder, and returns `None` as soon as it has made more than `max` errors.
///
/// serde tries each variant of an untagged enum on a buffer of its own. If the enum is recursive, a short
/// input can take exponential time, or recurse without end. The codec sees only the errors of those
/// attempts, and cannot return from there, so it unwinds.
pub(super) fn within_mismatches<R>(max: usize, decode: impl FnOnce() -> R) -> Option<R> {
    let _restore =
        Restore(&MISMATCHES_LEFT, MISMATCHES_LEFT.replace(Some((max, (&raw const max).addr()))));
    match catch_unwind(AssertUnwindSafe(decode)) {
        Ok(decoded) => Some(decoded),
        Err(payload) if payload.is::<TooManyMismatches>() => None,
        Err(panic) => resume_unwind(panic),
    }
}

pub(super) fn count_mismatch() {
    let Some((left, stack)) = MISMATCHES_LEFT.get() else { return };
    let is_over = left == 0 || stack.abs_diff((&raw const left).addr()) > STACK_BYTES_MAX;
    MISMATCHES_LEFT.set((!is_over).then(|| (left - 1, stack)));
    if is_over && cfg!(panic = "unwind") {
        resume_unwind(Box::new(TooManyMismatches));
    }
}
