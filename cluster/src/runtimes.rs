//! The runtimes of a node. `docs/internals/control-thread.md` says what runs where.

mod thread;

use std::panic::resume_unwind;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;
use umbel_actors::__private::task;
use umbel_actors::System;

pub(crate) use self::thread::RuntimeThread;
use crate::node::Node;
use crate::transport::Transport;

/// The runtimes of a node. They may all be the same one.
#[derive(Clone, Debug)]
pub struct Runtimes {
    /// The runtime of heartbeats, leases and votes. No actor or task of the user may run on it.
    pub control: Handle,
    /// The runtime on which the node was started.
    pub application: Handle,
}

/// The threads that a node has started. Dropping this stops them.
pub(crate) struct Threads(Vec<RuntimeThread>);

impl Threads {
    /// Starts the control thread, if the node should have one. `wanted` is the program's choice.
    pub(crate) fn start(transport: &dyn Transport, wanted: Option<bool>) -> (Self, Runtimes) {
        let (mut threads, application) = (Self(Vec::new()), Handle::current());
        let control = match (transport.simulation(), wanted) {
            (_, Some(false)) => None,
            (Some(machine), _) => machine.control_runtime(),
            (None, None) if !transport.bulk_on_thread() => None,
            (None, None) if !RuntimeThread::suits_caller() => {
                tracing::info!(
                    target: "umbel",
                    "this node has no control thread, because its `current_thread` runtime has tokio's `test-util` or \
                     a local recorder: outside tests, set `NodeBuilder::control_thread`"
                );
                None
            }
            (None, _) => threads.add("umbel-control"),
        };
        (threads, Runtimes { control: control.unwrap_or_else(|| application.clone()), application })
    }

    /// Starts a thread for the observer, if the node has a control thread. The observer takes locks under which
    /// code of the user runs, so it must not share that one.
    pub(crate) fn add_observer(&mut self) -> Option<Handle> {
        if self.0.is_empty() { None } else { self.add("umbel-observer") }
    }

    fn add(&mut self, name: &str) -> Option<Handle> {
        self.0.push(RuntimeThread::start(name)?);
        self.0.last().map(|thread| thread.handle().clone())
    }

    /// Keeps the threads until the system and their last tasks have stopped, or until the current runtime is dropped.
    pub(crate) fn end_with(self, system: System) {
        if !self.0.is_empty() {
            task::spawn(Box::pin(async move {
                system.stopped().await;
                for thread in self.0.into_iter().rev() {
                    thread.until_unused().await;
                }
            }));
        }
    }
}

/// Runs `work` on `runtime`, and passes its panic on. Dropping the future cancels the work. Returns `None` if the
/// runtime has stopped.
pub async fn run_on<T: Send + 'static>(runtime: &Handle, work: BoxFuture<'static, T>) -> Option<T> {
    if Handle::try_current().is_ok_and(|current| current.id() == runtime.id()) {
        return Some(work.await);
    }
    match AbortOnDropHandle::new(task::spawn_on(runtime, Box::pin(work.in_current_span()))).await {
        Err(why) if why.is_panic() => resume_unwind(why.into_panic()),
        outcome => outcome.ok(),
    }
}

impl Node {
    /// Returns the node's runtimes.
    #[doc(hidden)]
    #[must_use]
    pub fn runtimes(&self) -> &Runtimes {
        &self.context().runtimes
    }
}
