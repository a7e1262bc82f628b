//! The facts that a feed of events reports to its reader beside its items.

use std::cell::RefCell;

use super::position::Position;

tokio::task_local! {
    /// The report of the current poll. It is no argument, because it has to pass through the
    /// user's adapters, such as `map` and `filter`.
    static PROGRESS: RefCell<Progress>;
}

/// The facts that a feed of events has reported during one poll.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Progress {
    /// The position before the feed's first event.
    pub start: Option<Position>,
    /// The number of yielded events that were already stored when the feed began.
    pub history: usize,
}

impl Progress {
    /// Runs a poll, and returns its result and the reports during it.
    pub fn during<T>(poll: impl FnOnce() -> T) -> (T, Self) {
        PROGRESS.sync_scope(RefCell::default(), || (poll(), PROGRESS.with(RefCell::take)))
    }

    /// Reports the position after which a feed begins. Call it before the first event.
    pub fn report_start(position: Position) {
        let _ = PROGRESS.try_with(|it| it.borrow_mut().start = Some(position));
    }

    /// Reports that the feed now yields an event of its history.
    pub fn report_history() {
        let _ = PROGRESS.try_with(|it| it.borrow_mut().history += 1);
    }
}
