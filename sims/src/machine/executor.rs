//! A runtime of a simulated process, whose clock follows that of its machine.

use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::{Instant, advance, sleep_until};

use crate::ambient::{read_monotonic_clock, real};
use crate::kernel::Kernel;

/// A paused runtime. Times count from the start of its process, so the runtimes of one process agree.
pub(super) struct Executor {
    /// The kernel, and the result of [`hold_clock`]. This field comes first, because a plain drop of the runtime
    /// waits for that hold.
    kernel: Option<(Arc<Kernel>, Sender<()>)>,
    pub(super) runtime: Runtime,
    origin: Instant,
    reached: Duration,
    /// The time until which it has nothing to do, unless a task or a thread is woken.
    idle_until: Duration,
}

impl Executor {
    pub(super) fn new(runtime: Runtime, kernel: Option<Arc<Kernel>>) -> Self {
        let origin = runtime.block_on(async { Instant::now() });
        let kernel = kernel.map(|it| (it, hold_clock(&runtime)));
        Self { runtime, origin, reached: Duration::ZERO, idle_until: Duration::ZERO, kernel }
    }

    /// Returns the time for which it has nothing to do, from `now` on.
    pub(super) fn idle_for(&self, now: Duration) -> Duration {
        let is_idle = now < self.idle_until
            && self.runtime.metrics().global_queue_depth() == 0
            && self.kernel.as_ref().is_some_and(|(it, _)| !it.has_woken_thread());
        if is_idle { self.idle_until - now } else { Duration::ZERO }
    }

    /// Runs the tasks during one step of the world. Returns for how long they have blocked their thread.
    pub(super) fn run(&mut self, times: &Range<Duration>, step: Duration) -> Duration {
        let behind = times.start.saturating_sub(std::mem::replace(&mut self.reached, times.end));
        let began = read_monotonic_clock().unwrap_or_default();
        self.idle_until = self.runtime.block_on(async {
            if let Some((kernel, _)) = &self.kernel {
                advance((self.origin + times.start).duration_since(Instant::now())).await;
                return times.start + kernel.run().await;
            }
            // A runtime that was stopped finds that its clock has advanced.
            if behind > step {
                advance(behind).await;
            }
            sleep_until(self.origin + times.end).await;
            Duration::ZERO
        });
        read_monotonic_clock().unwrap_or_default().saturating_sub(began)
    }

    /// Drops the tasks, and does not wait for threads. Returns the result of [`hold_clock`].
    pub(super) fn shut_down(self) -> Option<Sender<()>> {
        self.runtime.shutdown_background();
        self.kernel.map(|(_, hold)| hold)
    }
}

/// Keeps the clock of a paused runtime from advancing by itself, until the result is dropped.
///
/// tokio does so while a blocking task runs. The thread of this one is no part of the world. Once released, it
/// runs any blocking task that is still queued.
fn hold_clock(runtime: &Runtime) -> Sender<()> {
    let ((hold, held), (begin, begun)) = (channel(), channel());
    real(|| {
        runtime.spawn_blocking(move || begin.send(()).is_ok() && held.recv().is_ok());
        // Otherwise that thread could take a task of the program.
        begun.recv().expect("the system has a thread to give");
    });
    hold
}
