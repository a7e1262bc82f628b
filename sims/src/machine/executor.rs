//! A runtime of a simulated process, whose clock follows that of its machine.

use std::ops::Range;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::ambient::read_monotonic_clock;
use crate::kernel::Kernel;

/// A paused runtime. Times count from the start of its process, so the runtimes of one process agree.
pub(super) struct Executor {
    pub(super) runtime: Runtime,
    origin: Instant,
    reached: Duration,
}

impl Executor {
    pub(super) fn new(runtime: Runtime) -> Self {
        let origin = runtime.block_on(async { Instant::now() });
        Self { runtime, origin, reached: Duration::ZERO }
    }

    /// Runs the tasks during one step of the world. Returns for how long they have blocked their thread.
    pub(super) fn run(
        &mut self,
        kernel: Option<&Kernel>,
        times: &Range<Duration>,
        step: Duration,
    ) -> Duration {
        let behind = times.start.saturating_sub(std::mem::replace(&mut self.reached, times.end));
        let until = self.origin + times.end;
        let began = read_monotonic_clock().unwrap_or_default();
        self.runtime.block_on(async {
            // A runtime that was stopped finds that its clock has advanced.
            if behind > step {
                tokio::time::advance(behind).await;
            }
            match kernel {
                Some(kernel) => kernel.run_until(until).await,
                None => tokio::time::sleep_until(until).await,
            }
        });
        read_monotonic_clock().unwrap_or_default().saturating_sub(began)
    }
}
