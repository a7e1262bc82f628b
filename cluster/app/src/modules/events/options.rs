//! Options of an event handler's queue.

use umbel_actors::SUBSCRIPTION_CAPACITY;

/// The queue of an event handler: its size, and what happens when it is full.
///
/// ```
/// use umbel::modules::{EventOptions, WhenFull};
///
/// let latest_only = EventOptions::new().capacity(1).when_full(WhenFull::DropOldest);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventOptions {
    /// Number of events that wait for the handler, at least 1. Default: [`SUBSCRIPTION_CAPACITY`].
    pub capacity: usize,
    /// The behavior when the queue is full. Default: [`WhenFull::Wait`].
    pub when_full: WhenFull,
}

/// The behavior of an event handler's queue when it is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhenFull {
    /// The publisher waits for room, also on another node. Each publishing node has the whole
    /// capacity for its own events.
    #[default]
    Wait,
    /// The event replaces the oldest one, which is lost and counted in
    /// [`ModuleView::events_lost`](crate::modules::ModuleView::events_lost). Use it if only the latest
    /// events matter.
    DropOldest,
}

impl EventOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self { capacity: SUBSCRIPTION_CAPACITY, when_full: WhenFull::default() }
    }

    /// Sets the number of events that wait for the handler.
    #[must_use]
    pub fn capacity(mut self, events: usize) -> Self {
        self.capacity = events;
        self
    }

    /// Sets the behavior when the queue is full.
    #[must_use]
    pub fn when_full(mut self, when_full: WhenFull) -> Self {
        self.when_full = when_full;
        self
    }
}

impl Default for EventOptions {
    fn default() -> Self {
        Self::new()
    }
}
