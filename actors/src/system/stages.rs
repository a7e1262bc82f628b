//! The one order in which the parts of a process end.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::runtime::clock::after;

/// A step in the end of a process. The node leaves, and all actors stop, between `Hooks` and `Flush`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Servers turn unready, and wait for load balancers. Only SIGTERM and an operator's leave cause this stage.
    Unready,
    /// Servers end their streams, and finish their requests.
    Requests,
    /// Running jobs finish, and no stored work begins. Skipped unless a part has `Work` or `Hooks`.
    StoredWork,
    /// Calls finish, with the events that they cause.
    Work,
    /// Modules run their last hooks, and stop.
    Hooks,
    /// Traces are exported.
    Flush,
    /// Databases close.
    Close,
}

/// The deadline of an end, and the earlier times that leave room for its later stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    /// The time at which requests, jobs, calls and events are cut off.
    pub work: Instant,
    /// The time at which hooks are cut off.
    pub hooks: Instant,
    /// The deadline itself.
    pub end: Instant,
}

impl Deadline {
    /// Returns the deadline of a process that has this much time.
    #[must_use]
    pub fn after(within: Duration) -> Self {
        Self { work: after(within / 20 * 14), hooks: after(within / 20 * 17), end: after(within) }
    }

    /// Returns the earlier one of each time.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        Self {
            work: self.work.min(other.work),
            hooks: self.hooks.min(other.hooks),
            end: self.end.min(other.end),
        }
    }

    /// Returns the time until the deadline.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now())
    }
}

/// A part of a process that ends in stages. The parts of one stage run concurrently.
pub trait Staged: Send + Sync + 'static {
    /// Returns the stages in which the part has something to do.
    fn stages(&self) -> &'static [Stage];

    /// Runs a stage, and returns one line for each loss. The call may be repeated or cancelled.
    fn stop(self: Arc<Self>, stage: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>>;

    /// Takes stored work again, because only a runtime has stopped, and its system goes on.
    fn resume(&self) {}

    /// Returns whether a stage would wait for the calling task.
    fn is_caller(&self) -> bool {
        false
    }
}
