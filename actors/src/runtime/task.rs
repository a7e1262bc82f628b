//! The start of tasks without new machine code for each.
//!
//! tokio compiles its task again for each type of future, which is about 3,000 lines of LLVM. These
//! functions are compiled once for each type of result, so a new future only pays for a box.

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Runs `work` on the current runtime.
///
/// # Panics
/// Panics outside a tokio runtime.
#[inline(never)]
pub fn spawn<T: Send + 'static>(work: BoxFuture<'static, T>) -> JoinHandle<T> {
    tokio::spawn(work)
}

/// Runs `work` on `runtime`.
#[inline(never)]
pub fn spawn_on<T: Send + 'static>(runtime: &Handle, work: BoxFuture<'static, T>) -> JoinHandle<T> {
    runtime.spawn(work)
}
