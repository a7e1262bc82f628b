//! Memory that the actor fetches into its cache before it needs it.

/// The addresses that the answer to an ask writes: its cell, and its caller's task. None for other messages.
///
/// If the caller ran on another core, the actor would wait for one cache line after the other. Fetching them
/// two messages ahead makes asks of 64 callers 5 % faster. The addresses are never dereferenced.
///
/// They enlarge each message, which makes tells 6 to 9 % slower. In a list of their own, fetched when a batch begins,
/// they gain nothing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Prefetch {
    pub(crate) cell: usize,
    pub(crate) task: usize,
}

impl Prefetch {
    /// Number of messages that the actor handles between the prefetch and its message.
    pub(crate) const AHEAD: usize = 2;

    /// Starts fetching the memory, without waiting for it.
    #[inline]
    pub(crate) fn start(self) {
        if self.cell != 0 {
            // The part of a cell that is written mostly lies in two lines.
            [self.cell, self.cell + 48, self.task].into_iter().for_each(fetch);
        }
    }
}

#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "the safe prefetch of the standard library is not stable")]
#[inline(always)]
fn fetch(address: usize) {
    use std::arch::x86_64::{_MM_HINT_ET0, _mm_prefetch};
    // SAFETY: every x86-64 has SSE. A prefetch is only a hint, and does not fault at any address.
    unsafe { _mm_prefetch::<_MM_HINT_ET0>(std::ptr::without_provenance(address)) }
}

#[cfg(not(target_arch = "x86_64"))]
fn fetch(_: usize) {}
