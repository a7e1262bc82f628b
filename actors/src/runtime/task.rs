//! The start of tasks from generic code.
//!
//! tokio compiles its task again for each type of future, which is about 3,000 lines of LLVM. These
//! functions are not generic, so each actor type of a program only pays for a box.

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Runs `work` on the current runtime.
///
/// # Panics
/// Panics outside a tokio runtime.
#[inline(never)]
pub fn spawn(work: BoxFuture<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(work)
}

/// Runs `work` on `runtime`.
#[inline(never)]
pub fn spawn_on(runtime: &Handle, work: BoxFuture<'static, ()>) -> JoinHandle<()> {
    runtime.spawn(work)
}
