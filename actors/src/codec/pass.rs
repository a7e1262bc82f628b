//! The purpose of the running pass over a message. Replies and addresses must know it, and serde's traits
//! have no argument for it.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread::LocalKey;

use umbel_supervision::__private::contained;

thread_local! {
    static IS_TRIAL: Cell<bool> = const { Cell::new(false) };
    static HAS_NAMES: Cell<bool> = const { Cell::new(false) };
    static MISMATCHES_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

scoped_tls::scoped_thread_local!(static REGISTERED: Registered);

/// The address and the correlation id of each reply in a message. The first needs no allocation.
#[derive(Default)]
struct Registered {
    first: Cell<Option<(usize, u64)>>,
    others: RefCell<Vec<(usize, u64)>>,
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
pub(crate) fn is_trial() -> bool {
    IS_TRIAL.get()
}

/// Runs a pass whose result is discarded. Returns `None` if it panics.
pub(crate) fn trial<R>(work: impl FnOnce() -> R) -> Option<R> {
    let _restore = Restore(&IS_TRIAL, IS_TRIAL.replace(true));
    contained::run(work).ok()
}

/// Returns whether this pass writes or reads the named form.
#[inline]
pub(crate) fn has_names() -> bool {
    HAS_NAMES.get()
}

pub(super) fn with_names<R>(work: impl FnOnce() -> R) -> R {
    let _restore = Restore(&HAS_NAMES, HAS_NAMES.replace(true));
    work()
}

/// Runs all passes that encode one message, including the messages that are nested in it.
#[inline]
pub(super) fn of_one_message<R>(work: impl FnOnce() -> R) -> R {
    if REGISTERED.is_set() { work() } else { REGISTERED.set(&Registered::default(), work) }
}

/// Notes that the link has registered the reply at this address.
pub(crate) fn register(reply: usize, correlation: u64) {
    if REGISTERED.is_set() {
        REGISTERED.with(|it| match it.first.get() {
            None => it.first.set(Some((reply, correlation))),
            Some(_) => it.others.borrow_mut().push((reply, correlation)),
        });
    }
}

/// Returns the correlation id that a reply has got while this message was written by position.
pub(crate) fn registered(reply: usize) -> Option<u64> {
    if !has_names() || !REGISTERED.is_set() {
        return None;
    }
    REGISTERED.with(|it| {
        let (first, others) = (it.first.get(), it.others.borrow());
        first.iter().chain(&*others).find(|it| it.0 == reply).map(|it| it.1)
    })
}

/// Runs a decoder, and returns `None` as soon as it has made more than `max` errors.
///
/// serde tries each variant of an untagged enum on a buffer of its own. If the enum is recursive, a short
/// input can take exponential time. The codec sees only the errors of those attempts, and cannot return
/// from there, so it unwinds.
pub(super) fn within_mismatches<R>(max: usize, decode: impl FnOnce() -> R) -> Option<R> {
    let _restore = Restore(&MISMATCHES_LEFT, MISMATCHES_LEFT.replace(Some(max)));
    match catch_unwind(AssertUnwindSafe(decode)) {
        Ok(decoded) => Some(decoded),
        Err(payload) if payload.is::<TooManyMismatches>() => None,
        Err(panic) => resume_unwind(panic),
    }
}

pub(super) fn count_mismatch() {
    let Some(left) = MISMATCHES_LEFT.get() else { return };
    MISMATCHES_LEFT.set(left.checked_sub(1));
    if left == 0 && cfg!(panic = "unwind") {
        resume_unwind(Box::new(TooManyMismatches));
    }
}
