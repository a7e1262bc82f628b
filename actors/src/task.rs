//! The start of tasks from generic code.
//!
//! tokio compiles its task again for each type of future, which is about 3,000 lines of LLVM. These
//! functions are not generic, so each actor type of a program only pays for a box.

use std::future::poll_fn;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::hooks;

/// Runs `work` on the current runtime.
///
/// # Panics
/// Panics outside a tokio runtime.
#[inline(never)]
pub fn spawn(work: BoxFuture<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(work)
}

/// Runs `work` as [`spawn`] does. If an owned actor calls this, the task is frozen whenever that actor is.
///
/// After the loss of the lease it waits for the end of the actors, which may cancel it.
#[inline(never)]
pub(crate) fn spawn_under_lease(mut work: BoxFuture<'static, ()>) -> JoinHandle<()> {
    let Some(lease) = hooks::with_grant(|grant| grant.lease.clone()) else { return spawn(work) };
    spawn(Box::pin(async move {
        if poll_fn(|cx| lease.poll_under(work.as_mut(), cx)).await.is_none() {
            lease.unused().await;
            work.await;
        }
    }))
}

/// Runs `work` on `runtime`.
#[inline(never)]
pub fn spawn_on(runtime: &Handle, work: BoxFuture<'static, ()>) -> JoinHandle<()> {
    runtime.spawn(work)
}
