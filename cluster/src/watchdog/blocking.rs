//! The decision that one call blocks its thread, while the runtime may have others.

use std::thread::ThreadId;
use std::time::Duration;

use umbel_actors::__private::inspect::ThreadsReading;

use super::lag::{INTERVAL, LATE_AFTER};
use crate::observe::observed::Lateness;

/// Time in one poll from which a call is reported.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// The polls of the last sample, each with the time for which it has run.
pub(super) struct Blocking {
    limit: Duration,
    polls: Vec<((ThreadId, u64), Duration)>,
}

impl Blocking {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit: limit.max(LATE_AFTER), polls: Vec::new() }
    }

    /// Takes a sample, `elapsed` after the last one. Returns the state that the longest poll causes.
    pub(super) fn step(&mut self, elapsed: Duration, threads: &ThreadsReading) -> Option<Lateness> {
        // A pause of the whole process does not count.
        let elapsed = elapsed.min(2 * INTERVAL);
        let before = std::mem::take(&mut self.polls);
        for poll in &threads.polls {
            let known = before.iter().find(|(it, _)| it == poll);
            self.polls.push((*poll, known.map_or(Duration::ZERO, |(_, time)| *time + elapsed)));
        }
        let (blocked, occupant) = self.polls.iter().map(|it| it.1).zip(&threads.occupants).max()?;
        let is_hung = blocked >= self.limit;
        (is_hung || blocked >= REPORT_AFTER).then(|| Lateness {
            lag: Duration::ZERO,
            stalled: if is_hung { blocked } else { Duration::ZERO },
            blocked: Some(blocked),
            is_hung,
            occupants: vec![occupant.clone()],
        })
    }
}
