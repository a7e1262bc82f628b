//! The distance between fields that different cores write.

use std::mem::MaybeUninit;

/// Unused memory in a `#[repr(C)]` struct. The words before and after it never share a cache line of 64 bytes.
pub(crate) type Gap = MaybeUninit<[u64; 7]>;
