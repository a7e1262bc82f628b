//! Tasks, time and locks on top of tokio. Nothing here knows actors.

pub(crate) mod clock;
pub(crate) mod erased;
pub(crate) mod foreign_text;
#[cfg(feature = "log")]
pub(crate) mod log;
pub(crate) mod log_throttle;
pub(crate) mod sync;
pub(crate) mod task;
pub(crate) mod time_slice;
