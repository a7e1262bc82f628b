//! The decision whether an actor takes a request.

use std::sync::atomic::Ordering;

use super::sync::AtomicUsize;
use crate::mailbox::envelope::Taker;

/// The fate of a request: it waits, an incarnation has taken it, or none ever will. One atomic step
/// decides that, so a caller is never told that a request was not handled if it was.
#[derive(Default)]
pub(crate) struct Claim(AtomicUsize);

impl Claim {
    const WAITING: usize = 0;
    const REFUSED: usize = 1;

    /// Takes the request. Returns `false` if it was refused.
    #[inline]
    pub(crate) fn take(&self, Taker(taker): Taker) -> bool {
        self.0.compare_exchange(Self::WAITING, taker, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Refuses the request. Returns `false` if it was taken or refused before.
    pub(crate) fn refuse(&self) -> bool {
        self.take(Taker(Self::REFUSED))
    }

    /// Returns the incarnation that has taken the request.
    pub(crate) fn taker(&self) -> Option<Taker> {
        Some(self.0.load(Ordering::Acquire)).filter(|it| *it > Self::REFUSED).map(Taker)
    }
}
