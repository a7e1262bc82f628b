//! Tasks that are aborted when their owner is dropped.
//!
//! An actor that is killed runs no more code, but its state is dropped. Owned tasks therefore end
//! with it. If such a task kept its connection open, the peer would take the ended node for a
//! silent one.

use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::task;

/// Spawns a task on the current runtime.
pub(crate) fn spawn_owned(
    work: impl Future<Output = ()> + Send + 'static,
) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(task::spawn(Box::pin(work)))
}

/// Spawns a task on `runtime`.
pub(crate) fn spawn_owned_on(
    runtime: &Handle,
    work: impl Future<Output = ()> + Send + 'static,
) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(task::spawn_on(runtime, Box::pin(work)))
}
