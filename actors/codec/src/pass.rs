//! The purpose of the running pass over a message. Replies and addresses must know it, and serde's traits
//! have no argument for it.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use umbel_supervision::__private::contained;

use super::sites::Known;

/// Maximum use of the stack by attempts at untagged variants: half of that of a tokio thread.
const STACK_BYTES_MAX: usize = 1 << 20;

thread_local! {
    static PASS: Pass = const { Pass::new() };
    static TABLES: Tables = Tables { known: Known::new(), replies: RefCell::default() };
}

/// The state of the running pass. It has no destructor, which would make each access slower.
struct Pass {
    is_trial: Cell<bool>,
    has_names: Cell<bool>,
    /// The number of errors that the decoder may still make, and the address of its stack.
    mismatches_left: Cell<Option<(usize, usize)>>,
    /// The number of replies in the message that is being encoded, if there is one.
    reply_count: Cell<Option<usize>>,
}

impl Pass {
    const fn new() -> Self {
        Self {
            is_trial: Cell::new(false),
            has_names: Cell::new(false),
            mismatches_left: Cell::new(None),
            reply_count: Cell::new(None),
        }
    }
}

/// The results that one pass of the encoder leaves to later ones.
struct Tables {
    known: Known,
    /// The address and the correlation id of each reply. Entries beyond the count are from earlier messages.
    replies: RefCell<Vec<(usize, u64)>>,
}

/// The payload by which [`count_mismatch`] unwinds.
struct TooManyMismatches;

/// A guard that gives a cell its previous value.
struct Restore<'a, T: Copy>(&'a Cell<T>, T);

impl<T: Copy> Drop for Restore<'_, T> {
    #[inline]
    fn drop(&mut self) {
        self.0.set(self.1);
    }
}

/// Runs `work` while a cell has this value.
fn while_set<T: Copy, R>(cell: &Cell<T>, value: T, work: impl FnOnce() -> R) -> R {
    let _restore = Restore(cell, cell.replace(value));
    work()
}

/// Returns whether the result of this pass is discarded. It must then have no effect on a link.
#[inline]
pub fn is_trial() -> bool {
    PASS.with(|pass| pass.is_trial.get())
}

/// Runs a pass whose result is discarded. Returns `None` if it panics.
pub fn trial<R>(work: impl FnOnce() -> R) -> Option<R> {
    PASS.with(|pass| while_set(&pass.is_trial, true, || contained::run(work).ok()))
}

/// Ends the running trial early, so that a message which the `Drop` of its copy sends is a real one.
pub(super) fn end_trial() {
    PASS.with(|pass| pass.is_trial.set(false));
}

/// Returns whether this pass writes or reads the named form.
#[inline]
pub fn has_names() -> bool {
    PASS.with(|pass| pass.has_names.get())
}

pub(super) fn with_names<R>(work: impl FnOnce() -> R) -> R {
    PASS.with(|pass| while_set(&pass.has_names, true, work))
}

/// Runs all passes that encode one message. A message that is nested in another shares its replies.
#[inline]
pub(super) fn one_message<R>(mut encode: impl FnMut(&Known) -> R) -> R {
    PASS.with(|Pass { reply_count, .. }| {
        let is_outermost = reply_count.get().is_none();
        let _restore = is_outermost.then(|| Restore(reply_count, reply_count.replace(Some(0))));
        // A thread that is ending has no tables.
        TABLES.try_with(|tables| encode(&tables.known)).unwrap_or_else(|_| encode(&Known::new()))
    })
}

/// Notes that the link has registered the reply at this address.
#[inline]
pub fn register(reply: usize, correlation: u64) {
    let Some(count) = PASS.with(|pass| pass.reply_count.get()) else { return };
    PASS.with(|pass| pass.reply_count.set(Some(count + 1)));
    // Without the tables, only a second pass fails.
    let _ = TABLES.try_with(|tables| {
        let mut replies = tables.replies.borrow_mut();
        replies.truncate(count);
        replies.push((reply, correlation));
    });
}

/// Returns the correlation id that a reply has got while this message was written by position.
pub fn registered(reply: usize) -> Option<u64> {
    let count = PASS.with(|pass| pass.reply_count.get()).filter(|_| has_names())?;
    let find = |tables: &Tables| {
        tables.replies.borrow()[..count].iter().find(|it| it.0 == reply).map(|it| it.1)
    };
    TABLES.try_with(find).ok()?
}

/// Runs a decoder, and returns `None` as soon as it has made more than `max` errors.
///
/// serde tries each variant of an untagged enum on a buffer of its own. If the enum is recursive, a short
/// input can take exponential time, or recurse without end. The codec sees only the errors of those
/// attempts, and cannot return from there, so it unwinds.
pub(super) fn within_mismatches<R>(max: usize, decode: impl FnOnce() -> R) -> Option<R> {
    let left = Some((max, (&raw const max).addr()));
    let decode = || catch_unwind(AssertUnwindSafe(decode));
    match PASS.with(|pass| while_set(&pass.mismatches_left, left, decode)) {
        Ok(decoded) => Some(decoded),
        Err(payload) if payload.is::<TooManyMismatches>() => None,
        Err(panic) => resume_unwind(panic),
    }
}

pub(super) fn count_mismatch() {
    let Some((left, stack)) = PASS.with(|pass| pass.mismatches_left.get()) else { return };
    let is_over = left == 0 || stack.abs_diff((&raw const left).addr()) > STACK_BYTES_MAX;
    PASS.with(|pass| pass.mismatches_left.set((!is_over).then(|| (left - 1, stack))));
    if is_over && cfg!(panic = "unwind") {
        resume_unwind(Box::new(TooManyMismatches));
    }
}
