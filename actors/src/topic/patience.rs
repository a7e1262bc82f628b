//! The time for which publishers wait for a full subscriber before its policy drops a message.

use std::time::Duration;

/// The time after which a waiting publisher tries again. Waits are counted in ticks, so that a pause
/// of the process does not count against a subscriber.
pub(super) const TICK: Duration = Duration::from_millis(1);

const PUBLICATIONS_PER_TICK: u32 = 10;
const TICKS_MAX: u32 = 250;

/// The budget of a topic for such waits. Each publication adds to it, so any number of slow
/// subscribers cannot delay a topic by more than a tick for [`PUBLICATIONS_PER_TICK`] publications.
#[derive(Default)]
pub(super) struct Patience {
    publications: u32,
    /// The number of the current tick. Publishers that wait together pay for it once.
    tick: u32,
}

impl Patience {
    pub(super) fn earn(&mut self, publications: u32) {
        self.publications =
            (self.publications + publications).min(TICKS_MAX * PUBLICATIONS_PER_TICK);
    }

    /// Returns the number of the current tick, unless the budget is used up.
    pub(super) fn begin_tick(&self) -> Option<u32> {
        (self.publications >= PUBLICATIONS_PER_TICK).then_some(self.tick)
    }

    pub(super) fn end_tick(&mut self, tick: u32) {
        if tick == self.tick {
            self.tick = tick.wrapping_add(1);
            self.publications = self.publications.saturating_sub(PUBLICATIONS_PER_TICK);
        }
    }
}
