//! The distance between fields that different cores write.

use std::mem::MaybeUninit;

/// Unused memory in a `#[repr(C)]` struct. The words before and after it never share a cache line of 64 bytes.
///
/// It replaces an alignment. Aligned memory would make the start of an actor a tenth slower, and an ask with 64
/// callers only 1 % faster.
pub(crate) type Gap = MaybeUninit<[u64; 7]>;
