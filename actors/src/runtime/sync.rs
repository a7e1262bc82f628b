//! The primitives of the files whose races between threads are checked.
//!
//! Those files import this module as `super::sync`. The test module `races` compiles them a second
//! time, next to another `sync` that has the primitives of the checker.

pub(crate) use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

pub(crate) use parking_lot::{Mutex, MutexGuard};
pub(crate) use tokio::runtime::Handle;
pub(crate) use tokio::sync::Notify;
pub(crate) use tokio::time::sleep_until;

/// Declares the unit tests of such a file. The second compilation leaves them out.
#[cfg(test)]
macro_rules! unit_tests {
    ($tests:item) => {
        $tests
    };
}
#[cfg(test)]
pub(crate) use unit_tests;
